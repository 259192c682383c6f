package report

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
)

const second = int64(1e9)

// steady is a run in which a client writes every 10 ms, but for the second after the leader was killed.
func steady() *history.History {
	h := &history.History{Workload: "register,set", Nemesis: "kill", Nodes: []string{"n1", "n2", "n3"}, Seed: 7}
	for time := int64(0); time < 10*second; time += second / 100 {
		if time > 4*second && time < 5*second {
			continue
		}
		h.Ops = append(h.Ops, history.Op{Client: 1, Node: "n1", Kind: check.RegisterWrite, Key: "k", Input: check.Write{Value: fmt.Sprint(time)},
			Begin: time, End: time + second/1000, Outcome: history.OK})
	}
	h.Events = []history.Event{
		{Time: 1000, Kind: "leader", Nodes: []string{"n1"}, Text: "term 1"},
		{Time: 4 * second, Kind: "kill", Nodes: []string{"n1"}},
		{Time: 5 * second, Kind: "leader", Nodes: []string{"n2"}, Text: "term 2"},
		{Time: 6 * second, Kind: "kill", Nodes: []string{"n1"}, Ends: true},
		{Time: 9 * second, Kind: "pause", Nodes: []string{"n3"}},
	}
	return h
}

func write(t *testing.T, h *history.History, verdict check.Verdict) string {
	t.Helper()
	var page strings.Builder
	if err := Write(&page, h, verdict); err != nil {
		t.Fatal(err)
	}
	return page.String()
}

func want(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing", part)
		}
	}
}

func TestAPageShowsTheRun(t *testing.T) {
	page := write(t, steady(), check.Verdict{})
	want(t, page, "No anomaly", "register, set", "n2 leads from 5.00 s on (term 2)", "kill: n1, 4.00 s to 6.00 s", "pause: n3, 9.00 s to 9.99 s",
		"Changes of leader</dt><dd>1<")
}

func TestAPageNeedsNothingButItself(t *testing.T) {
	page := write(t, steady(), check.Verdict{Anomalies: []history.Anomaly{{Kind: "lost", Ops: []int{1, 2}}}})
	if found := regexp.MustCompile(`<script|<link|<img|<iframe|@import|url\(|src=|href=|https?:`).FindString(page); found != "" {
		t.Errorf("the page has %q", found)
	}
}

func TestTheVerdictIsTheHeadline(t *testing.T) {
	one := history.Anomaly{Kind: "lost", Text: "a is gone"}
	for headline, verdict := range map[string]check.Verdict{
		"<h1>One anomaly</h1>":             {Anomalies: []history.Anomaly{one}, Invalid: []string{"too few faults"}},
		"<h1>12 anomalies</h1>":            {Anomalies: []history.Anomaly{one, one}, Counts: map[string]int{"lost": 12}},
		"<h1>This run proves nothing</h1>": {Invalid: []string{"too few faults"}},
		"<h1>No anomaly</h1>":              {},
	} {
		want(t, write(t, steady(), verdict), headline)
	}
}

func TestAnAnomalyIsDrawnWithItsOperations(t *testing.T) {
	h := steady()
	h.Ops[8].Client, h.Ops[8].Outcome, h.Ops[8].Error = 2, history.Unknown, "EOF"
	page := write(t, h, check.Verdict{Anomalies: []history.Anomaly{{Kind: "stale read", Text: "what happened", Ops: []int{2, 8}}}})
	want(t, page, "stale read", "what happened", ">client 1</text>", ">client 2</text>", ">A</text>", ">B</text>", `class="op unknown"`, "unknown: EOF")
}

func TestTextStaysText(t *testing.T) {
	const evil = `</title></svg><script>alert("1")</script><img src=x onerror='1'>`
	h := steady()
	h.Workload, h.Nemesis, h.Nodes, h.Facts = evil, evil, []string{evil}, map[string]string{evil: evil}
	h.Ops[0] = history.Op{Node: evil, Kind: evil, Key: evil, Input: check.Write{Value: evil}, Outcome: history.Outcome(evil), Error: evil}
	for i := range h.Events {
		h.Events[i].Nodes, h.Events[i].Text = []string{evil, fmt.Sprint(i)}, evil
	}
	h.Events = append(h.Events, history.Event{Time: 1, Kind: evil, Nodes: []string{evil}})
	page := write(t, h, check.Verdict{Anomalies: []history.Anomaly{{Kind: evil, Text: evil, Ops: []int{0}}}, Invalid: []string{evil}})
	if strings.Contains(page, "<script") || strings.Contains(page, "<img") {
		t.Error("text of the run became a part of the page")
	}
	want(t, page, "&lt;script&gt;")
}

func TestOddHistoriesHaveAPage(t *testing.T) {
	instant := history.Op{Kind: check.RegisterRead, Outcome: history.OK, Result: check.Register{}}
	for name, h := range map[string]*history.History{
		"empty":     {},
		"no time":   {Ops: []history.Op{instant, instant}},
		"no begin":  {Events: []history.Event{{Time: 5, Kind: "kill", Ends: true}}},
		"no leader": {Events: []history.Event{{Time: 5, Kind: "leader"}}},
	} {
		page := write(t, h, check.Verdict{Anomalies: []history.Anomaly{{Kind: "a", Ops: []int{0, 1, 99, -1}}}})
		if strings.Contains(page, "NaN") || strings.Contains(page, "Inf") {
			t.Errorf("%s: the page has figures that are none", name)
		}
	}
}

func TestAFailoverIsDrawn(t *testing.T) {
	var picture strings.Builder
	h := steady()
	without := h.Events[1].Time + second/3 // a leader
	h.Ops = append(h.Ops, history.Op{Kind: check.FeedOpen, Begin: without, End: without, Outcome: history.OK})
	if err := Failover(&picture, h); err != nil {
		t.Fatal(err)
	}
	want(t, picture.String(), "n1: kill", "n2 leads 1.00 s later", "nothing is acknowledged for 1.00 s")
	for decoder := xml.NewDecoder(strings.NewReader(picture.String())); ; {
		if _, err := decoder.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal("the picture is no XML: ", err)
		}
	}
}

func TestAFailoverWithNothingAroundItIsPreferred(t *testing.T) {
	h := steady()
	h.Events = append([]history.Event{
		{Time: 1000, Kind: "leader", Nodes: []string{"n2"}},
		{Time: 2 * second, Kind: "kill", Nodes: []string{"n2"}},
		{Time: 2*second + 1000, Kind: "leader", Nodes: []string{"n1"}},
	}, h.Events[1:]...)
	h.Events[3].Time, h.Events[4].Time = 5*second, 6*second
	if found, any := findFailover(h); !any || found.fault.Time != 5*second {
		t.Errorf("found is %+v", found)
	}
}

func TestWithoutAFailoverThereIsNoPicture(t *testing.T) {
	h := steady()
	h.Events[1].Nodes = []string{"n3"} // not the leader
	if err := Failover(io.Discard, h); !errors.Is(err, ErrNoFailover) {
		t.Errorf("the error is %v", err)
	}
}
