// Package check judges histories: it finds answers that no correct cluster could have given.
//
// record.go says what a workload records. Histories come from a run or, with Read, from a file. An operation that is
// Unknown is looked up in the log. Where that doesn't tell, it may have happened at any time after it began, or never;
// nobody is accused for what such an operation explains.
package check

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"sort"
	"time"

	"flashkv/jepsen/history"
)

// Verdict is what the checkers say about a run.
type Verdict struct {
	// Anomalies has the first shownOfKind of each kind; Counts has how many there are.
	Anomalies []history.Anomaly `json:"anomalies"`
	Counts    map[string]int    `json:"counts"`
	// Invalid has the reasons why the run proves nothing, although nothing may be wrong: a checker gave up, an operation is
	// recorded wrongly. Whoever runs it adds its own, such as too few faults.
	Invalid []string `json:"invalid"`
	// Judged counts operations by checker.
	Judged map[string]int `json:"judged"`
	// Lookups is empty for a history without its log.
	Lookups Lookups `json:"lookups"`
	// WriteGap is the longest time for which a probe got no write acknowledged.
	WriteGap time.Duration `json:"write_gap,omitempty"`
	// Slowdown is the largest one of a gray run.
	Slowdown *Slowdown `json:"slowdown,omitempty"`
}

// Good tells whether the run is a proof that nothing went wrong.
func (v Verdict) Good() bool { return len(v.Anomalies) == 0 && len(v.Invalid) == 0 }

const (
	shownOfKind = 10 // anomalies; more of them teach nothing
	forever     = math.MaxInt64
	millisecond = int64(time.Millisecond)
)

// checkers by the names that records gives them. Each gets the places of its operations, by Begin.
var checkers = []struct {
	name  string
	check func(*judge, []int)
}{
	{"registers", checkRegisters},
	{"counters", checkCounters},
	{"exactly once", checkOnce},
	{"large", checkLarge},
	{"sets", checkSets},
	{"queues", checkQueues},
	{"transactions", checkTransactions},
	{"bank", checkBank},
	{"locks", checkLocks},
	{"feeds", checkFeeds},
	{"expiry", checkExpiry},
	{"availability", checkAvailability},
}

// History judges a whole run. The limit is for each key whose order has to be searched for.
func History(h *history.History, limit time.Duration) Verdict {
	j := &judge{ops: slices.Clone(h.Ops), limit: limit, sharded: h.Sharded}
	j.verdict.Counts, j.verdict.Judged = map[string]int{}, map[string]int{}
	places := map[string][]int{}
	for place := range h.Ops {
		if checker, ok := j.admit(place); ok {
			places[checker] = append(places[checker], place)
		}
	}
	if h.Log != nil {
		j.checkLog(h.Log)
	}
	for _, checker := range checkers {
		mine := places[checker.name]
		if len(mine) == 0 {
			continue
		}
		sort.SliceStable(mine, func(a, b int) bool { return h.Ops[mine[a]].Begin < h.Ops[mine[b]].Begin })
		j.verdict.Judged[checker.name] = len(mine)
		checker.check(j, mine)
	}
	if h.Gray != nil { // Unlike the other checkers, it must also run if its operations are missing.
		j.verdict.Judged["gray"] = len(places["gray"])
		checkGray(j, h, places["gray"])
	}
	if len(places) == 0 {
		j.doubt("the history has no operation that could be judged")
	}
	return j.verdict
}

// judge collects what the checkers find in one history.
type judge struct {
	ops     []history.Op
	limit   time.Duration
	sharded bool
	verdict Verdict
	// pipelines has the place of the pipeline for each read that splitPipelines has added to ops.
	pipelines map[int]int
}

// admit names the checker of an operation, if that is recorded as record.go says.
func (j *judge) admit(place int) (string, bool) {
	op := &j.ops[place]
	kind, known := records[op.Kind]
	wrong := ""
	switch {
	case !known:
		wrong = "there is no such kind"
	case op.End < op.Begin:
		wrong = "it ends before it begins"
	case op.Outcome != history.OK && op.Outcome != history.Fail && op.Outcome != history.Unknown:
		wrong = fmt.Sprintf("%q is no outcome", op.Outcome)
	case kind.input != nil && reflect.TypeOf(op.Input) != reflect.TypeOf(kind.input):
		wrong = fmt.Sprintf("its input is %T instead of %T", op.Input, kind.input)
	case kind.result != nil && op.Outcome == history.OK && reflect.TypeOf(op.Result) != reflect.TypeOf(kind.result):
		wrong = fmt.Sprintf("its result is %T instead of %T", op.Result, kind.result)
	}
	if wrong != "" {
		j.doubt("operation %d (%s) is recorded wrongly: %s", place, op.Kind, wrong)
		return "", false
	}
	return kind.checker, true
}

// accuse reports an anomaly, with the places of the operations that prove it.
func (j *judge) accuse(kind string, places []int, format string, args ...any) {
	j.verdict.Counts[kind]++
	if j.verdict.Counts[kind] > shownOfKind {
		return
	}
	places = slices.Clone(places)
	for i, place := range places {
		if pipeline, isRead := j.pipelines[place]; isRead {
			places[i] = pipeline
		}
	}
	slices.Sort(places)
	j.verdict.Anomalies = append(j.verdict.Anomalies,
		history.Anomaly{Kind: kind, Text: fmt.Sprintf(format, args...), Ops: slices.Compact(places)})
}

// doubt says why the run proves nothing; the first reasons are enough.
func (j *judge) doubt(format string, args ...any) {
	if len(j.verdict.Invalid) < shownOfKind {
		j.verdict.Invalid = append(j.verdict.Invalid, fmt.Sprintf(format, args...))
	}
}

// latest is the last moment at which an operation may have happened.
func latest(op *history.Op) int64 {
	if op.Outcome == history.Unknown {
		return forever
	}
	return op.End
}

// byKey groups places by Op.Key; the keys come in order, so that reports are the same each time.
func (j *judge) byKey(places []int) ([]string, map[string][]int) {
	groups := map[string][]int{}
	var keys []string
	for _, place := range places {
		key := j.ops[place].Key
		if groups[key] == nil {
			keys = append(keys, key)
		}
		groups[key] = append(groups[key], place)
	}
	sort.Strings(keys)
	return keys, groups
}
