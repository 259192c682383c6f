package nemesis

import (
	"context"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"time"

	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// Reshard is the name of the nemesis that moves slots and replicas. It runs at the same time as all other faults.
const Reshard = "reshard"

const (
	shardsWanted = 3
	// reshardLimit is the time to finish resharding after the last other fault.
	reshardLimit    = 90 * time.Second
	reshardPauseMax = 800 * time.Millisecond
	splitMax        = 15 * time.Second // without a migration
	reshardPoll     = 100 * time.Millisecond
)

// resharder is an operator who runs one KV.SHARD operation after another.
type resharder struct {
	*rand.Rand
	cluster  *cluster.Cluster
	recorder *history.Recorder
	done     int // operations that changed something
}

// A plan returns the arguments of KV.SHARD for the current layout, or nil if there is nothing to do.
type plan func(cluster.ShardList) []any

func (n *Nemesis) newResharder() *resharder {
	return &resharder{Rand: rand.New(rand.NewSource(n.Int63())), cluster: n.cluster, recorder: n.recorder}
}

// Prepare splits the database if the run needs shards. Faults could otherwise delay that until they are over.
func (n *Nemesis) Prepare(ctx context.Context) error {
	if !n.reshards && !n.isAttrition {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reshardLimit)
	defer cancel()
	return n.newResharder().run(ctx, ctx, addShard, addShard, always("SPLIT", 0))
}

// startResharding returns a function that waits for the end of the first cycle and of the current operation.
func (n *Nemesis) startResharding(attacking context.Context) (finish func() error) {
	r := n.newResharder()
	attacking, stop := context.WithCancel(attacking)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error)
	go func() {
		err := r.cycle(ctx, ctx, attacking)
		for err == nil && attacking.Err() == nil {
			err = r.cycle(ctx, attacking, attacking)
		}
		result <- err
	}()
	return func() error {
		if attacking.Err() == context.Canceled { // The user has interrupted the run.
			cancel()
		}
		stop()
		defer cancel()
		defer time.AfterFunc(reshardLimit, cancel).Stop()
		err := <-result
		n.Reshards = r.done
		return err
	}
}

// cycle begins with a split database and leaves it so for a while, so that most faults hit cross-shard transactions.
// It stops between two operations once the context called until ends.
func (r *resharder) cycle(ctx, until, attacking context.Context) error {
	end, _ := attacking.Deadline()
	wait(attacking, min(splitMax, time.Until(end)/5))
	err := r.run(ctx, until, r.removeShard, r.relocate("MOVE", 1), addShard, always("REBALANCE"), r.relocate("MERGE", 0),
		r.relocate("MOVE", 0))
	if err != nil {
		return err
	}
	return r.run(ctx, attacking, always("SPLIT", 0))
}

func (r *resharder) run(ctx, until context.Context, plans ...plan) error {
	for at := 0; at < len(plans) && until.Err() == nil; at++ {
		if err := r.complete(ctx, plans[at]); err != nil {
			return fmt.Errorf("%s: %w", Reshard, err)
		}
		wait(ctx, time.Duration(r.Int63n(int64(reshardPauseMax))))
	}
	return nil
}

func always(words ...any) plan { return func(cluster.ShardList) []any { return words } }

func addShard(list cluster.ShardList) []any {
	if len(list.Shards) >= shardsWanted {
		return nil
	}
	return []any{"ADD"}
}

func (r *resharder) removeShard(list cluster.ShardList) []any {
	if len(list.Shards) < shardsWanted {
		return nil
	}
	return []any{"REMOVE", list.Shards[1+r.Intn(len(list.Shards)-1)].ID}
}

// relocate prefers a target that has no slot of the database.
func (r *resharder) relocate(verb string, database int) plan {
	return func(list cluster.ShardList) []any {
		var target cluster.Shard
		for _, at := range r.Perm(len(list.Shards)) {
			if target = list.Shards[at]; !target.Has(database) {
				break
			}
		}
		return []any{verb, database, target.ID}
	}
}

// isDiskFull recognizes the error of a migration that has hit a full disk, and of a capacity check that has foreseen it.
func isDiskFull(text string) bool {
	return strings.Contains(text, "NOSPACE") || strings.Contains(text, "MiB of disk space")
}

// complete retries until the operation has succeeded, also if it is rejected. Only a full disk may make it fail.
func (r *resharder) complete(ctx context.Context, next plan) error {
	var submitted struct{ Operation int64 }
	var words []any
	var problem error
	for ; ctx.Err() == nil; wait(ctx, reshardPoll) {
		list := r.cluster.Shards()
		switch last := list.Operation; {
		case len(list.Shards) == 0 || last.ID < submitted.Operation || last.State == "running":
			problem = fmt.Errorf("the operation is at %+v", last)
			continue
		case submitted.Operation != 0 && last.State == "done":
			r.done++
			r.recorder.Note(history.Event{Kind: Reshard, Ends: true})
			return nil
		case submitted.Operation != 0 && !isDiskFull(last.Error):
			return fmt.Errorf("%v failed: %s", words, last.Error)
		}
		if words = next(list); words == nil {
			return nil
		}
		nodes := r.cluster.Nodes()
		submitted.Operation = 0
		problem = nodes[r.Intn(len(nodes))].AskJSON(leaderLimit, &submitted, append([]any{"KV.SHARD"}, words...)...)
		if problem == nil && submitted.Operation == 0 {
			return nil
		}
		if problem == nil {
			r.recorder.Note(history.Event{Kind: Reshard, Text: strings.TrimSpace(fmt.Sprintln(words...))})
		}
	}
	return fmt.Errorf("%v did not finish within %v after the last fault: %w", words, reshardLimit, problem)
}

func hasHealthyVoter(node *cluster.Node, shard int) bool {
	reply, err := node.AskShard(time.Second, shard, "KV.STATUS")
	fields := resp.Fields(reply)
	return err == nil && fields["name"] == node.Name && fields["role"] != "learner" && fields["health"] == "ok"
}

// waitReplicas waits until a replaced node has rebuilt its replicas, so that the next fault does not destroy a quorum.
func (n *Nemesis) waitReplicas(node *cluster.Node) error {
	isMissing := func(shard cluster.Shard) bool {
		if !slices.Contains(shard.Replicas, node.Name) {
			return len(shard.Replicas) < Replicas
		}
		return !hasHealthyVoter(node, shard.ID)
	}
	if n.reshards && !within(memberLimit, func() bool { return !slices.ContainsFunc(n.cluster.Shards().Shards, isMissing) }) {
		return fmt.Errorf("%s has not rebuilt its replicas after %v", node.Name, memberLimit)
	}
	return nil
}
