package check

import (
	"slices"
	"testing"
	"time"

	"flashkv/jepsen/history"
)

// probe makes one write per second, which takes 10 ms: acknowledged (+), refused (-), unknown (?) or not sent (blank).
func probe(key, seconds string) []history.Op {
	var ops []history.Op
	for second, outcome := range seconds {
		op := done(1, int64(second)*1000, int64(second)*1000+10, ProbeWrite, key, nil, nil)
		switch outcome {
		case '+':
			ops = append(ops, op)
		case '-':
			ops = append(ops, refused(op))
		case '?':
			ops = append(ops, unknown(op))
		}
	}
	return ops
}

func TestTheLongestWriteGapIsMeasuredAndBounded(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name, seconds string
		gap           time.Duration
		anomalies     int
	}{
		{"an election", "++?--++++++++", 4000 * ms, 0},
		{"two elections", "+-----+-----+", 6000 * ms, 0},
		{"exactly the limit", "+-------+++++", WriteGapMax, 0},
		{"refusals", "+--------++++", 9000 * ms, 1},
		{"timeouts", "+?  ?  ? ++++", 9000 * ms, 1},
		{"no connection", "+        ++++", 9000 * ms, 1},
		{"from the beginning", "---------++++", 9010 * ms, 1},
		{"until the end", "+++----------", 9990 * ms, 1},
		{"no connection until the end", "+++?", 9990 * ms, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			ops := append(probe("healthy", "+++++++++++++"), probe("tested", test.seconds)...)
			slices.Reverse(ops)
			verdict := History(&history.History{Ops: ops}, searchLimit)
			if verdict.WriteGap != test.gap || verdict.Counts["writes unavailable"] != test.anomalies || len(verdict.Invalid) > 0 {
				t.Errorf("want a gap of %v and %d anomalies, got %+v", test.gap, test.anomalies, verdict)
			}
		})
	}
}
