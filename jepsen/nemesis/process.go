package nemesis

import (
	"time"

	"flashkv/jepsen/cluster"
)

func startAgain(node *cluster.Node) error {
	if node.Runs() {
		return nil
	}
	return node.Start()
}

func (n *Nemesis) kill() (*trouble, error) { return killThese(n.victims()), nil }

func (n *Nemesis) killAll() (*trouble, error) { return killThese(n.running()), nil }

// killThese does not wait for their ends, which take a tenth of a second each: they die together, and when the history says.
func killThese(nodes []*cluster.Node) *trouble {
	killed := 0
	for _, node := range nodes {
		if node.Crash() {
			killed++
		}
	}
	return &trouble{nodes: nodes, end: func() (bool, error) {
		for _, node := range nodes {
			if _, err := node.WaitEnd(serveLimit); err != nil {
				return true, err
			}
		}
		return killed > 0, each(nodes, startAgain)
	}}
}

func (n *Nemesis) pause() (*trouble, error) {
	nodes := n.victims()
	err := each(nodes, (*cluster.Node).Pause)
	return &trouble{nodes: nodes, end: func() (bool, error) {
		return len(nodes) > 0, each(nodes, (*cluster.Node).Resume)
	}}, err
}

// stop ends nodes as an operator does, one after the other.
func (n *Nemesis) stop() (*trouble, error) {
	nodes := n.victims()
	err := each(nodes, (*cluster.Node).Stop)
	return &trouble{nodes: nodes, end: func() (bool, error) { return len(nodes) > 0, each(nodes, startAgain) }}, err
}

// serveLimit is for a node that was started while others are there.
const serveLimit = 20 * time.Second

// upgrade restarts node after node with another build while clients go on, and in the end with the one that is tested.
func (n *Nemesis) upgrade() (*trouble, error) {
	nodes := n.running()
	restart := func(programs string) func(*cluster.Node) error {
		return func(node *cluster.Node) error {
			if err := node.Stop(); err != nil {
				return err
			}
			node.Programs = programs
			if err := node.Start(); err != nil {
				return err
			}
			return n.cluster.WaitServing(serveLimit)
		}
	}
	if len(nodes) == 0 {
		return nil, nil
	}
	tested := nodes[0].Programs
	err := each(nodes, restart(n.other))
	return &trouble{nodes: nodes, text: "all to the other build", end: func() (bool, error) {
		return true, each(nodes, restart(tested))
	}}, err
}
