package nemesis

import (
	"slices"
	"time"

	"flashkv/jepsen/cluster"
)

// leaderLimit is for an election.
const leaderLimit = 3 * time.Second

// transfer lets the leader hand over to another node.
func (n *Nemesis) transfer() (*trouble, error) {
	leader := n.cluster.Leader()
	for deadline := time.Now().Add(leaderLimit); leader == nil && time.Now().Before(deadline); {
		leader = n.cluster.Leader()
	}
	nodes := n.running()
	if leader == nil || len(nodes) < 2 {
		return nil, nil
	}
	next := nodes[0]
	if next == leader {
		next = nodes[1]
	}
	if n.reshards {
		for _, shard := range n.cluster.Shards().Shards {
			if shard.ID != 0 && n.Intn(2) == 0 {
				_, _ = next.AskShard(leaderLimit, shard.ID, "KV.TRANSFER") // It may be refused, as below.
			}
		}
	}
	// A refusal is no fault of the cluster: the next one may be behind, or be gone.
	_, err := leader.Ask(serveLimit, "KV.TRANSFER", next.Name)
	text := "the first hands over to the second"
	if err != nil {
		text = err.Error()
	}
	return &trouble{nodes: []*cluster.Node{leader, next}, text: text, end: func() (bool, error) { return err == nil, nil }}, nil
}

// twoLeaders cuts off a leader whose election timeout is ten times that of the others, as if its clock ran slow. Any
// other leader steps down about when the next one is elected, which leaves no time to see it answer what is old.
func (n *Nemesis) twoLeaders() (*trouble, error) { return n.isolateSlowLeader(false) }

// leaseRestart is like twoLeaders, but the followers first grant a lease of five seconds. They then restart with their
// usual election timeout, so only their stored promises keep them from electing a leader during that lease.
func (n *Nemesis) leaseRestart() (*trouble, error) { return n.isolateSlowLeader(true) }

func restartWith(nodes []*cluster.Node, options ...string) error {
	return each(nodes, func(node *cluster.Node) error {
		node.Kill()
		return node.StartWith(options...)
	})
}

func (n *Nemesis) isolateSlowLeader(restartsFollowers bool) (*trouble, error) {
	nodes := n.running()
	if len(nodes) < 3 {
		return nil, nil
	}
	old := nodes[0]
	old.Kill()
	if err := old.StartWith("--election-timeout", "10000"); err != nil {
		return nil, err
	}
	if err := n.cluster.WaitServing(serveLimit); err != nil {
		return nil, err
	}
	happened := within(2*leaderLimit, func() bool {
		if leader := n.cluster.Leader(); leader != nil && leader != old {
			_, _ = leader.Ask(leaderLimit, "KV.TRANSFER", old.Name) // It is refused while that one lags.
		}
		return leads(old) && n.cluster.WaitServing(leaderLimit) == nil
	})
	var restarted []*cluster.Node
	electionLimit := 2 * leaderLimit
	if restartsFollowers && happened {
		restarted, electionLimit = nodes[1:], 3*leaderLimit
		if err := restartWith(restarted, "--election-timeout", "10000"); err != nil {
			return nil, err
		}
		happened = n.cluster.WaitServing(serveLimit) == nil
		time.Sleep(300 * time.Millisecond) // The leader renews its lease.
	}
	links := linkStates{}
	cutBetween(links, nodes[:1], nodes[1:])
	if err := n.cluster.SetLinks(links); err != nil {
		return nil, err
	}
	if err := restartWith(restarted); err != nil {
		return nil, err
	}
	happened = happened && within(electionLimit, func() bool { return slices.ContainsFunc(nodes[1:], leads) }) && leads(old)
	return &trouble{nodes: nodes[:1], text: "it is alone, and takes itself for the leader", end: func() (bool, error) {
		if err := n.cluster.SetLinks(nil); err != nil {
			return happened, err
		}
		within(leaderLimit, func() bool { return !leads(old) }) // Those who wait there are answered.
		old.Kill()
		return happened, old.Start()
	}}, nil
}

func leads(node *cluster.Node) bool {
	status, err := node.Status(time.Second)
	return err == nil && status.Leads
}

// within tells whether something comes true in so much time.
func within(limit time.Duration, isTrue func() bool) bool {
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if isTrue() {
			return true
		}
	}
	return false
}
