package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
)

// Gray is the name of the nemesis that leaves a node or a link half working. It injects one GrayFault into a new cluster,
// because nodes remember a failure: its findings and its effect on leaders would decide the outcome of the next one.
const Gray = "gray"

const (
	warmUp         = 3 * time.Second
	baselineLength = 10 * time.Second
)

// target is where a gray fault strikes.
type target struct {
	cluster *cluster.Cluster
	shard   int
	nodes   []*cluster.Node
}

// PrepareGray returns the shards of database 0, after splitting it if the run is sharded.
func (n *Nemesis) PrepareGray(ctx context.Context, sharded bool) ([]cluster.Shard, error) {
	if !sharded {
		return []cluster.Shard{{Slots: []cluster.Slots{{Last: 16383}}}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reshardLimit)
	defer cancel()
	err := n.newResharder().run(ctx, ctx, addShard, addShard, always("SPLIT", 0), always("REBALANCE"))
	return slices.DeleteFunc(n.cluster.Shards().Shards, func(s cluster.Shard) bool { return !s.Has(0) }), err
}

// RunGray leaves time for a baseline, and then injects the fault at the leader of a shard, or at a follower.
func (n *Nemesis) RunGray(ctx context.Context, f *GrayFault, sharded, atFollower bool) (*history.Gray, error) {
	wait(ctx, warmUp)
	record := &history.Gray{Expects: f.expects, Baseline: n.recorder.Now()}
	wait(ctx, baselineLength)
	shards := []cluster.Shard{{Replicas: names(n.cluster.Nodes())}}
	if sharded {
		shards = n.cluster.Shards().Shards
	} else if leader := n.cluster.Leader(); leader != nil {
		shards[0].Leader = leader.Name
	}
	if len(shards) == 0 || slices.ContainsFunc(shards, func(s cluster.Shard) bool { return n.cluster.Node(s.Leader) == nil }) {
		return nil, errors.New("a shard has no leader before the fault")
	}
	at := n.aim(f, shards, atFollower)
	if f.victims > 0 {
		record.Victims = names(at.nodes)
	}
	record.TermsBefore = n.cluster.Terms(shards)

	event := history.Event{Kind: f.Name, Nodes: names(at.nodes), Text: "leaders by shard:"}
	for _, shard := range shards {
		event.Text += " " + shard.Leader
	}
	n.recorder.Note(event)
	n.Intended[f.Name]++
	length := check.RecoveryLimit + f.judged
	record.Begin = n.recorder.Now()
	record.End = record.Begin + int64(length)
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	happened, err := f.inject(ctx, at)
	record.TermsAfter = n.cluster.Terms(shards)
	event.Ends, event.Text = true, ""
	n.recorder.Note(event)
	if happened {
		n.Happened[f.Name]++
	}
	if f.mayExit {
		err = errors.Join(err, each(at.nodes, func(node *cluster.Node) error {
			_, _ = node.WaitEnd(2 * endLimit) // Its watchdog may be ending it just now, or not at all.
			return startAgain(node)
		}))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	return record, nil
}

// aim chooses a shard, and the victims among its replicas.
func (n *Nemesis) aim(f *GrayFault, shards []cluster.Shard, atFollower bool) target {
	shard := shards[n.Intn(len(shards))]
	if f.avoidsShard0 && len(shards) > 1 {
		shard = shards[1+n.Intn(len(shards)-1)]
	}
	if f.victims == 0 {
		return target{n.cluster, shard.ID, n.cluster.Nodes()}
	}
	spared := ""
	if f.NeedsSpares {
		spared = shards[0].Leader // An election in shard 0 may make nodes unready.
	} else if atFollower {
		spared = shard.Leader
	}
	var nodes []*cluster.Node
	for _, node := range append([]*cluster.Node{n.cluster.Node(shard.Leader)}, n.shuffled()...) {
		if node.Name != spared && slices.Contains(shard.Replicas, node.Name) && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return target{n.cluster, shard.ID, nodes[:f.victims]}
}
