package check

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"flashkv/jepsen/history"
)

const (
	// RecoveryLimit is the time from the beginning of a gray failure until clients of ready nodes must have recovered.
	RecoveryLimit = 15 * time.Second
	// SamplePause is the mean time between two requests of a sampler.
	SamplePause = 100 * time.Millisecond

	slowdownMax = 2
	// stallMax limits single requests, because one election is too short to move a p90. It is half the election timeout.
	stallMax = 500 * time.Millisecond
	// samplesMin is the fewest latencies of which a p90 means something.
	samplesMin = 20
)

var percentiles = []int{50, 90}

// Slowdown compares a percentile of a sampler's latency after the recovery limit with its usual value.
type Slowdown struct {
	Sampler    string        `json:"sampler"`
	Percentile int           `json:"percentile"`
	Usual      time.Duration `json:"usual"`
	Measured   time.Duration `json:"measured"`
}

func (s Slowdown) factor() float64 { return float64(s.Measured) / float64(max(1, s.Usual)) }

func (s Slowdown) String() string {
	return fmt.Sprintf("%.2f times the usual p%d, %v instead of %v (%s)", s.factor(), s.Percentile,
		s.Measured.Round(time.Microsecond), s.Usual.Round(time.Microsecond), s.Sampler)
}

// grayJudge has the places of the operations of a gray run, each list by Begin.
type grayJudge struct {
	*judge
	*history.Gray
	nodes     []string
	recovered int64
	readiness map[string][]int // by node
	doctor    []int
	samples   []int
}

func checkGray(j *judge, h *history.History, places []int) {
	g := grayJudge{judge: j, Gray: h.Gray, nodes: h.Nodes, readiness: map[string][]int{}}
	g.recovered = g.Begin + int64(RecoveryLimit)
	for _, place := range places {
		switch op := &j.ops[place]; op.Kind {
		case GrayReady:
			g.readiness[op.Node] = append(g.readiness[op.Node], place)
		case GrayDoctor:
			g.doctor = append(g.doctor, place)
		default:
			g.samples = append(g.samples, place)
		}
	}
	if g.Expects.Ready {
		g.checkReady(g.Begin)
	} else {
		g.checkReady(g.recovered)
	}
	if g.Expects.Leaders {
		g.checkTerms()
	}
	if g.Expects.Recovery {
		g.checkRecovery()
	}
	if len(g.Expects.Findings) > 0 {
		g.checkFindings()
	}
}

func (g *grayJudge) filter(places []int, keep func(*history.Op) bool) []int {
	return slices.DeleteFunc(slices.Clone(places), func(place int) bool { return !keep(&g.ops[place]) })
}

// during keeps the operations that began in an interval.
func (g *grayJudge) during(places []int, from, to int64) []int {
	return g.filter(places, func(op *history.Op) bool { return from <= op.Begin && op.Begin < to })
}

func hasFailed(op *history.Op) bool { return op.Outcome != history.OK }

func (g *grayJudge) isVictim(node string) bool { return slices.Contains(g.Victims, node) }

// accuseFailures reports the failed ones of some operations as one anomaly.
func (g *grayJudge) accuseFailures(kind, subject string, places []int) {
	if failed := g.filter(places, hasFailed); len(failed) > 0 {
		first := &g.ops[failed[0]]
		g.accuse(kind, failed[:1], "%s: %d of %d requests failed, the first %v into the fault: %s", subject, len(failed),
			len(places), time.Duration(first.Begin-g.Begin).Round(time.Millisecond), first.Error)
	}
}

// checkReady also keeps a cluster from passing checkRecovery by having no ready node.
func (g *grayJudge) checkReady(from int64) {
	for _, node := range g.nodes {
		polls := g.during(g.readiness[node], from, g.End)
		if len(polls) == 0 {
			g.doubt("the readiness of %s was not polled", node)
		} else if !g.isVictim(node) {
			g.accuseFailures("needlessly unready", "/readyz of "+node, polls)
		}
	}
}

// checkTerms compares terms instead of names, because a leadership may have moved and returned.
func (g *grayJudge) checkTerms() {
	if len(g.TermsBefore) == 0 || len(g.TermsBefore) != len(g.TermsAfter) {
		g.doubt("the terms of the shards are unknown")
	} else if !slices.Equal(g.TermsBefore, g.TermsAfter) {
		g.accuse("needless election", nil, "the terms of the shards went from %v to %v", g.TermsBefore, g.TermsAfter)
	}
}

// wasReady tells whether the polls just before and after the beginning of a request both succeeded. Later polls do not
// count, or a node could excuse a hung request by turning unready before it times out.
func (g *grayJudge) wasReady(op *history.Op) bool {
	polls := g.readiness[op.Node]
	next := sort.Search(len(polls), func(at int) bool { return g.ops[polls[at]].Begin > op.Begin })
	return len(g.filter(polls[max(0, next-1):min(len(polls), next+1)], hasFailed)) == 0
}

func (g *grayJudge) through(node string, places []int) []int {
	return g.filter(places, func(op *history.Op) bool { return op.Node == node })
}

func (g *grayJudge) checkRecovery() {
	requests, samples := g.byKey(g.samples)
	if len(requests) == 0 {
		g.doubt("no latency was sampled")
	}
	for _, request := range requests {
		usual, isKnown := g.usualLatency(request, samples[request])
		for _, node := range g.nodes {
			sampler := request + " through " + node
			judged := g.filter(g.during(g.through(node, samples[request]), g.recovered, g.End), g.wasReady)
			g.accuseFailures("errors on a ready node", sampler, judged)
			g.checkStalls(sampler, judged)
			latencies := g.latencies(judged)
			if len(latencies) >= samplesMin && isKnown {
				g.compare(sampler, judged, usual, latencies)
			} else if len(latencies) < samplesMin && !g.isVictim(node) {
				g.doubt("%s has only %d samples after the recovery limit", sampler, len(latencies))
			}
		}
	}
}

func (g *grayJudge) checkStalls(sampler string, places []int) {
	for _, place := range places {
		op := &g.ops[place]
		if took := time.Duration(op.End - op.Begin); took > stallMax && !hasFailed(op) {
			g.accuse("stall on a ready node", []int{place}, "%s took %v, %v into the fault", sampler, took.Round(time.Millisecond),
				time.Duration(op.Begin-g.Begin).Round(time.Millisecond))
			return
		}
	}
}

// usualLatency returns the percentiles of the baseline, each through the slowest node. The leader's own clients save a
// hop, which they also lose whenever a healthy cluster moves the leader.
func (g *grayJudge) usualLatency(request string, places []int) (map[int]time.Duration, bool) {
	baseline := g.filter(places, func(op *history.Op) bool { return g.Baseline <= op.Begin && op.End < g.Begin })
	usual := map[int]time.Duration{}
	for _, node := range g.nodes {
		mine := g.through(node, baseline)
		if failed := len(g.filter(mine, hasFailed)); failed > 0 || len(mine) < samplesMin {
			g.doubt("the baseline of %s through %s has %d samples, of which %d failed", request, node, len(mine), failed)
			return nil, false
		}
		for _, percent := range percentiles {
			usual[percent] = max(usual[percent], percentile(g.latencies(mine), percent))
		}
	}
	return usual, true
}

func (g *grayJudge) compare(sampler string, places []int, usual map[int]time.Duration, latencies []time.Duration) {
	for _, percent := range percentiles {
		slowdown := Slowdown{sampler, percent, usual[percent], percentile(latencies, percent)}
		if worst := g.verdict.Slowdown; worst == nil || slowdown.factor() > worst.factor() {
			g.verdict.Slowdown = &slowdown
		}
		if slowdown.Measured > slowdownMax*slowdown.Usual {
			slow := g.filter(places, func(op *history.Op) bool { return op.End-op.Begin >= int64(slowdown.Measured) })
			g.accuse("slow on a ready node", slow[:1], "%v", slowdown)
			return
		}
	}
}

// latencies are sorted, and corrected for coordinated omission: a slow request also stands for those that its sampler
// would have sent meanwhile.
func (g *grayJudge) latencies(places []int) []time.Duration {
	var all []time.Duration
	for _, place := range places {
		for left := time.Duration(g.ops[place].End - g.ops[place].Begin); left > 0; left -= SamplePause {
			all = append(all, left)
		}
	}
	slices.Sort(all)
	return all
}

func percentile(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)-1)*percent/100]
}

// checkFindings accepts the report of any node, because kvctl doctor asks all of them.
func (g *grayJudge) checkFindings() {
	isCause := func(f Finding) bool { return slices.Contains(g.Expects.Findings, f.Code) && g.isVictim(f.Member) }
	var others []Finding
	for _, place := range g.during(g.doctor, g.Baseline, g.End) {
		op := &g.ops[place]
		findings, _ := op.Result.([]Finding)
		for _, finding := range findings {
			if isCause(finding) {
				if op.End < g.Begin {
					g.doubt("doctor reported %v before the fault", finding)
				}
				return
			}
			if !slices.Contains(others, finding) {
				others = append(others, finding)
			}
		}
	}
	g.accuse("cause not named", nil, "doctor reported none of %v about %v, only %v", g.Expects.Findings, g.Victims, others)
}
