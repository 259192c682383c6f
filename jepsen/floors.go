package main

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
	"flashkv/jepsen/nemesis"
	"flashkv/jepsen/workload"
)

// A run in which too little happened proves nothing, so it is invalid, not good.
const (
	okSecondMin       = 50 // acknowledged operations in a second
	happenedPercent   = 80 // of the faults that were tried
	faultSeconds      = 10 // at least one fault in so many seconds
	leaderSeconds     = 30 // likewise changes of leader
	kindOperationsMin = 20 // acknowledged ones of each kind
	reshardsMin       = 4  // completed operations of KV.SHARD
	largeMin          = 3  // acknowledged large transactions, each of which takes a second on a busy machine
)

// movesLeaders are faults that take a leader its place sooner or later.
var movesLeaders = map[string]bool{
	"kill": true, "partition": true, "pause": true, "kill-all": true, "transfer": true, "stop": true, "power-cut": true,
}

// figures are what happened in a run.
type figures struct {
	operations, ok, unknown, leaders, intended, happened int
	kinds                                                map[string]int // acknowledged operations
}

func (t *trial) count() figures {
	f := figures{kinds: map[string]int{}}
	for _, op := range t.history.Ops {
		f.operations++
		if at, _ := op.Input.(check.Opening); op.Kind == check.FeedRange && at.Revision >= 0 {
			op.Kind += " at an old revision"
		}
		f.kinds[op.Kind] += 0
		switch op.Outcome {
		case history.OK:
			f.ok++
			f.kinds[op.Kind]++
		case history.Unknown:
			f.unknown++
		}
	}
	for _, event := range t.history.Events {
		if event.Kind == "leader" {
			f.leaders++
		}
	}
	f.leaders = max(0, f.leaders-1) // The first one is no change.
	for name, intended := range t.nemesis.Intended {
		f.intended += intended
		f.happened += t.nemesis.Happened[name]
	}
	return f
}

// tooLittle names what a valid run has and this one lacks.
func (t *trial) tooLittle() []string {
	var missing []string
	want := func(what string, have, least int) {
		if have < least {
			missing = append(missing, fmt.Sprintf("%s: %d, at least %d make a valid run", what, have, least))
		}
	}
	f := t.count()
	seconds := int(t.length.Seconds())
	if t.gray == nil { // A gray run is light on purpose, and its checker counts the samples.
		want("acknowledged operations", f.ok-f.kinds[check.ProbeWrite], okSecondMin*seconds)
	}
	if t.leases {
		want("lease reads", int(t.leaseReads.Load()), kindOperationsMin)
	}
	for kind, count := range f.kinds {
		if kind == check.LargeAdd {
			want("acknowledged large transactions", count, largeMin)
		} else if !strings.HasSuffix(kind, " open") { // These only happen when something begins.
			want("acknowledged operations of the kind "+kind, count, kindOperationsMin)
		}
	}
	possible := len(t.faults) - len(t.impossible)
	if t.history.Sharded {
		possible--
		if slices.ContainsFunc(t.workloads, workload.CrossesShards) {
			want("cross-shard prepares", int(t.prepares.Load()), kindOperationsMin)
		}
	}
	if t.isAttrition() {
		want("nodes that died for good", t.nemesis.Happened[nemesis.Attrition], t.nodes-nemesis.Replicas)
		want("rebuilt replicas", t.nemesis.Rebuilt, t.nodes-nemesis.Replicas)
	} else if t.history.Sharded && t.gray == nil {
		want("resharding operations", t.nemesis.Reshards, max(reshardsMin, seconds/leaderSeconds))
	}
	if possible > 0 && t.gray == nil {
		want("faults", f.happened, seconds/faultSeconds)
		want("faults that really happened, in percent", 100*f.happened/max(1, f.intended), happenedPercent)
	}
	for name, intended := range t.nemesis.Intended {
		want("faults of the kind "+name, t.nemesis.Happened[name], min(1, intended))
		if movesLeaders[name] {
			want("changes of leader", f.leaders, max(1, seconds/leaderSeconds))
		}
	}
	sort.Strings(missing)
	return slices.Compact(missing)
}

func words(list []string) string { return strings.Join(list, ",") }

// String says in one line what was done.
func (t *trial) String() string {
	f := t.count()
	var faults []string
	for name, count := range t.nemesis.Happened {
		faults = append(faults, fmt.Sprintf("%s %d", name, count))
	}
	sort.Strings(faults)
	if t.isAttrition() {
		faults = append(faults, fmt.Sprintf("%d replicas rebuilt", t.nemesis.Rebuilt))
	} else if t.history.Sharded && t.gray == nil {
		faults = append(faults, fmt.Sprintf("during %d resharding operations and %d cross-shard prepares",
			t.nemesis.Reshards, t.prepares.Load()))
	}
	return fmt.Sprintf("%d nodes, %v, %d operations (%d unknown), %d faults (%s), %d changes of leader, seed %d",
		t.nodes, t.length, f.operations, f.unknown, f.happened, strings.Join(faults, ", "), f.leaders, t.seed)
}
