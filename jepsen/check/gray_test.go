package check

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"flashkv/jepsen/history"
)

// grayRun is a good run. The fault of node a lasts from 10 s to 35 s, so clients must have recovered at 25 s. Requests take
// 1 ms through a, and 2 ms through b.
func grayRun() *history.History {
	h := &history.History{Nodes: []string{"a", "b"}, Gray: &history.Gray{
		Victims: []string{"a"}, Begin: 10000 * millisecond, End: 35000 * millisecond,
		TermsBefore: []int64{2, 2}, TermsAfter: []int64{2, 2},
		Expects: history.Expectations{Recovery: true, Findings: []string{"cpu_starved"}},
	}}
	for ms := int64(0); ms < 40000; ms += 100 {
		findings := []Finding{{"insecure", "a"}}
		if ms >= 20000 {
			findings = append(findings, Finding{"cpu_starved", "a"})
		}
		for at, node := range h.Nodes {
			for _, op := range []history.Op{
				done(1, ms, ms+1, GrayReady, "", nil, nil),
				done(2, ms, ms+1, GrayDoctor, "", nil, findings),
				done(3, ms, ms+1+int64(at), GraySample, "GET", nil, nil),
			} {
				op.Node = node
				h.Ops = append(h.Ops, op)
			}
		}
	}
	return h
}

type grayEdit func(*history.History)

// editOps changes the operations of a kind that begin on some nodes between two times in milliseconds.
func editOps(kind, nodes string, from, to int64, change func(*history.Op)) grayEdit {
	return func(h *history.History) {
		for at, op := range h.Ops {
			if op.Kind == kind && strings.Contains(nodes, op.Node) && from*millisecond <= op.Begin && op.Begin < to*millisecond {
				change(&h.Ops[at])
			}
		}
		h.Ops = slices.DeleteFunc(h.Ops, func(op history.Op) bool { return op.Kind == "" })
	}
}

func TestGrayRunsAreJudged(t *testing.T) {
	const end = 40000
	const errs, slow, unready, unnamed = "errors on a ready node", "slow on a ready node", "needlessly unready", "cause not named"
	fail := func(op *history.Op) { *op = refused(*op) }
	timeOut := func(op *history.Op) { *op = unknown(*op) }
	drop := func(op *history.Op) { op.Kind = "" }
	take := func(us int64) func(*history.Op) { return func(op *history.Op) { op.End = op.Begin + us*1000 } }
	report := func(f Finding) func(*history.Op) { return func(op *history.Op) { op.Result = []Finding{f} } }
	control := func(h *history.History) {
		h.Gray.Victims, h.Gray.Expects = nil, history.Expectations{Ready: true, Leaders: true}
	}
	elect := func(h *history.History) { h.Gray.TermsAfter[1]++ }

	expect := func(name, want string, edits ...grayEdit) {
		t.Run(name, func(t *testing.T) {
			h := grayRun()
			for _, edit := range edits {
				edit(h)
			}
			verdict := History(h, searchLimit)
			var got []string
			for _, anomaly := range verdict.Anomalies {
				got = append(got, anomaly.Kind)
			}
			if len(verdict.Invalid) > 0 {
				got = append(got, "invalid")
			}
			if strings.Join(got, ",") != want {
				t.Errorf("want %q, got %+v", want, verdict)
			}
		})
	}
	expect("an outage until the limit", "", elect, editOps(GraySample, "ab", 10000, 25000, fail),
		editOps(GrayReady, "ab", 10000, 25000, fail))
	expect("one error at the limit", errs, editOps(GraySample, "b", 25000, 25100, fail))
	expect("one timeout on a ready victim", errs, editOps(GraySample, "a", 30000, 30100, timeOut))
	expect("errors after the fault", "", editOps(GraySample, "b", 35000, end, fail))
	expect("errors on an unready victim", "", editOps(GraySample, "a", 10000, end, fail), editOps(GrayReady, "a", 20000, end, fail))
	expect("a crash between two polls", "", editOps(GraySample, "a", 30000, end, fail), editOps(GrayReady, "a", 30100, end, fail))
	expect("unready too late", errs, editOps(GraySample, "a", 30000, end, fail), editOps(GrayReady, "a", 30200, end, fail))
	expect("ready too early", errs, editOps(GraySample, "a", 10000, end, fail), editOps(GrayReady, "a", 10000, 34000, fail))
	expect("a healthy node is unready", unready, editOps(GrayReady, "b", 30000, 30100, fail))
	expect("no node is ready", unready+",invalid", editOps(GrayReady, "ab", 10000, end, fail))

	expect("twice the usual latency", "", editOps(GraySample, "ab", 10000, end, take(4000)))
	expect("just over twice", slow, editOps(GraySample, "b", 10000, end, take(4001)))
	expect("a slow ready victim", slow, editOps(GraySample, "a", 10000, end, take(4001)))
	expect("only the median is slow", slow, editOps(GraySample, "b", 0, 2000, take(9000)), editOps(GraySample, "b", 10000, end, take(5000)))
	expect("a slow tail", slow, editOps(GraySample, "b", 30000, 31100, take(5000)))
	expect("a few outliers", "", editOps(GraySample, "b", 30000, 30900, take(5000)))
	expect("an election", "stall on a ready node", editOps(GraySample, "b", 30000, 30100, take(500001)))
	expect("few requests that hold up many", slow, editOps(GraySample, "b", 30000, 30300, take(500000)))

	expect("only one doctor knows", "", editOps(GrayDoctor, "a", 0, end, fail))
	expect("another cause", unnamed, editOps(GrayDoctor, "ab", 20000, end, report(Finding{"disk_slow", "a"})))
	expect("another node", unnamed, editOps(GrayDoctor, "ab", 20000, end, report(Finding{"cpu_starved", "b"})))
	expect("named after the fault", unnamed, editOps(GrayDoctor, "ab", 0, 35000, drop))
	expect("named before the fault", "invalid", editOps(GrayDoctor, "b", 0, end, report(Finding{"cpu_starved", "a"})))

	expect("all are slow", "", control, editOps(GraySample, "ab", 10000, end, take(90000)))
	expect("an election in a control", "needless election", control, elect)
	expect("briefly unready in a control", unready, control, editOps(GrayReady, "a", 11000, 11100, fail))
	expect("unknown terms", "invalid", control, func(h *history.History) { h.Gray.TermsBefore, h.Gray.TermsAfter = nil, nil })

	expect("no baseline", "invalid", editOps(GraySample, "b", 0, 9000, drop))
	expect("an error in the baseline", "invalid", editOps(GraySample, "b", 0, 100, fail))
	expect("a sampler has stopped", "invalid", editOps(GraySample, "b", 26000, end, drop))
	expect("no samples", "invalid", editOps(GraySample, "ab", 0, end, drop))
	expect("no polls", "invalid", editOps(GrayReady, "a", 0, end, drop))
}

func TestASavedGrayRunKeepsItsVerdict(t *testing.T) {
	text, err := json.Marshal(grayRun())
	if err != nil {
		t.Fatal(err)
	}
	h, err := Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	if verdict := History(h, searchLimit); !verdict.Good() || verdict.Slowdown == nil || verdict.Slowdown.factor() != 1 {
		t.Errorf("got %+v", verdict)
	}
}
