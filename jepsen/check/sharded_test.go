package check

import (
	"slices"
	"testing"

	"flashkv/jepsen/history"
)

func TestShardedHistories(t *testing.T) {
	type ops = []history.Op
	take := func(key string, at, token int64) history.Op {
		return done(1, at, at+1, LockTake, key, Take{"owner", 1}, Taken{token})
	}
	write := done(1, 0, 1, RegisterWrite, "k", Write{"v"}, nil)
	read := func(at, revision int64) history.Op {
		return done(1, at, at+1, RegisterRead, "k", nil, Register{"v", revision})
	}
	late := ops{
		done(1, 0, 1, ExpirySet, "e", Expiring{"v", 100}, nil), done(1, 5000, 5001, ExpiryRead, "e", nil, Register{Value: "v"}),
	}
	for at := int64(0); at < 5000; at += 100 {
		late = append(late, done(2, at, at+1, CounterRead, "c", nil, Count{}))
	}
	stalled := append(slices.Clone(late), refused(done(3, 50, 4900, ExpiryRead, "e", nil, nil)))
	for name, test := range map[string]struct{ onlySharded, never ops }{
		"tokens":    {ops{take("a", 0, 2), take("b", 10, 1)}, ops{take("a", 0, 2), take("a", 10, 1)}},
		"revisions": {ops{write, read(10, 7), read(20, 8)}, ops{write, read(10, 7), read(20, 6)}},
		"expiry":    {stalled, late},
	} {
		if len(judgeOps(test.onlySharded...).Anomalies) == 0 {
			t.Errorf("%s: accepted without shards", name)
		}
		if verdict := History(&history.History{Ops: test.onlySharded, Sharded: true}, searchLimit); !verdict.Good() {
			t.Errorf("%s: rejected with shards: %+v", name, verdict)
		}
		if len(History(&history.History{Ops: test.never, Sharded: true}, searchLimit).Anomalies) == 0 {
			t.Errorf("%s: the anomaly is accepted with shards", name)
		}
	}
}
