package nemesis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
)

// Attrition is the name of the nemesis that kills the nodes of a sharded cluster for good, one after another, and leaves
// the repair to the autopilot. It runs without other faults.
const Attrition = "attrition"

const (
	// Replicas is the number of replicas of a shard, and so of the nodes that survive Attrition.
	Replicas = 3
	// DeadAfter is the nodes' dead-after. It is not below the limit, so writes that wait for a rebuild are an anomaly.
	DeadAfter    = check.WriteGapMax
	rebuildLimit = 90 * time.Second
	rebuildPoll  = 500 * time.Millisecond
)

// runAttrition spreads the deaths over the length of the run, and takes longer if the rebuilds do.
func (n *Nemesis) runAttrition(ctx context.Context) error {
	end, _ := ctx.Deadline()
	list, err := n.waitTolerant(ctx)
	for spares := len(n.cluster.Nodes()) - Replicas; spares > 0 && err == nil; spares-- {
		wait(ctx, time.Until(end)/time.Duration(spares+1))
		if list, err = n.waitTolerant(ctx); err == nil {
			err = n.killForGood(ctx, list)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", Attrition, err)
	}
	time.Sleep(holdMin) // Clients use the last replicas that were rebuilt.
	<-ctx.Done()
	return nil
}

func (n *Nemesis) killForGood(ctx context.Context, before cluster.ShardList) error {
	victim, role := n.chooseVictim(before)
	n.Intended[Attrition]++
	event := history.Event{Kind: Attrition, Nodes: []string{victim.Name}, Text: role}
	n.recorder.Note(event)
	n.cluster.SetOutside(victim, true)
	if !victim.Kill() {
		return fmt.Errorf("%s had already exited; its log is %s", victim.Name, victim.LogPath())
	}
	n.Happened[Attrition]++
	n.Dead = append(n.Dead, victim.Name)
	after, err := n.waitTolerant(ctx)
	if err != nil {
		return fmt.Errorf("after the death of %s: %w", victim.Name, err)
	}
	rebuilt := countRebuilt(before, after, victim.Name)
	n.Rebuilt += rebuilt
	event.Ends, event.Text = true, fmt.Sprintf("replicas rebuilt: %d", rebuilt)
	n.recorder.Note(event)
	return nil
}

// chooseVictim alternates between the leader of a data shard and the leader of shard 0, which runs the autopilot. The
// latter is chosen only if it has a replica to rebuild.
func (n *Nemesis) chooseVictim(list cluster.ShardList) (*cluster.Node, string) {
	controller, data := list.Shards[0], list.Shards[1:]
	target := data[n.Intn(len(data))]
	hasReplica := func(shard cluster.Shard) bool { return slices.Contains(shard.Replicas, controller.Leader) }
	if n.turns[Attrition]++; n.turns[Attrition]%2 == 0 && slices.ContainsFunc(data, hasReplica) {
		target = controller
	}
	return n.cluster.Node(target.Leader), fmt.Sprintf("the leader of shard %d", target.ID)
}

// countRebuilt counts the data shards that had a replica on the dead node, and now have a new one instead.
func countRebuilt(before, after cluster.ShardList, dead string) int {
	count := 0
	for at, old := range before.Shards {
		now := after.Shards[at].Replicas
		isNew := func(name string) bool { return !slices.Contains(old.Replicas, name) }
		if slices.Contains(old.Replicas, dead) && !slices.Contains(now, dead) && slices.ContainsFunc(now, isNew) && old.ID != 0 {
			count++
		}
	}
	return count
}

// waitTolerant waits until the cluster can lose another node. Only an interrupt ends it early, not the run's deadline.
func (n *Nemesis) waitTolerant(ctx context.Context) (cluster.ShardList, error) {
	for deadline := time.Now().Add(rebuildLimit); ; time.Sleep(rebuildPoll) {
		list := n.cluster.Shards()
		err := n.checkTolerant(list)
		if err == nil {
			return list, nil
		}
		if time.Now().After(deadline) || ctx.Err() == context.Canceled {
			return list, fmt.Errorf("fault tolerance was not restored within %v: %w (autopilot: %s)", rebuildLimit, err,
				list.Autopilot.Status)
		}
	}
}

// checkTolerant does not trust the list alone: each replica must confirm that it votes and is healthy.
func (n *Nemesis) checkTolerant(list cluster.ShardList) error {
	for _, shard := range list.Shards {
		if n.cluster.Node(shard.Leader) == nil {
			return fmt.Errorf("shard %d has no live leader", shard.ID)
		}
		if shard.ID == 0 { // Dead nodes remain its members.
			continue
		}
		if len(shard.Replicas) != Replicas {
			return fmt.Errorf("shard %d has the replicas %v", shard.ID, shard.Replicas)
		}
		for _, name := range shard.Replicas {
			if node := n.cluster.Node(name); node == nil || !hasHealthyVoter(node, shard.ID) {
				return fmt.Errorf("the replica of shard %d on %s is not a healthy voter", shard.ID, name)
			}
		}
	}
	if list.FaultTolerance < 1 {
		return fmt.Errorf("fault_tolerance is %d", list.FaultTolerance)
	}
	return nil
}
