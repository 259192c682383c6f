package nemesis

import (
	"fmt"

	"flashkv/jepsen/cluster"
)

type linkStates = map[[2]*cluster.Node]cluster.Link

// shape is a way to divide nodes, given in any order.
type shape struct {
	name   string
	divide func(nodes []*cluster.Node) linkStates
}

func cutBetween(links linkStates, some, others []*cluster.Node) {
	for _, one := range some {
		for _, other := range others {
			links[[2]*cluster.Node{one, other}] = cluster.Cut
			links[[2]*cluster.Node{other, one}] = cluster.Cut
		}
	}
}

var shapes = []shape{
	{"the first is alone", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		cutBetween(links, nodes[:1], nodes[1:])
		return links
	}},
	{"nothing of the first arrives", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		for _, node := range nodes[1:] {
			links[[2]*cluster.Node{nodes[0], node}] = cluster.Link{Loss: 100, Silent: true}
		}
		return links
	}},
	{"a bridge: only the first reaches both halves", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		half := 1 + len(nodes)/2
		cutBetween(links, nodes[1:half], nodes[half:])
		return links
	}},
	{"nothing arrives at the first", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		for _, node := range nodes[1:] {
			links[[2]*cluster.Node{node, nodes[0]}] = cluster.Link{Loss: 100, Silent: true}
		}
		return links
	}},
	{"halves", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		half := len(nodes) / 2
		cutBetween(links, nodes[:half], nodes[half:])
		return links
	}},
	{"a ring: each reaches its neighbours", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		for i := range nodes {
			for j := i + 2; j < len(nodes); j++ {
				if i != 0 || j != len(nodes)-1 {
					cutBetween(links, nodes[i:i+1], nodes[j:j+1])
				}
			}
		}
		return links
	}},
	{"everybody is alone", func(nodes []*cluster.Node) linkStates {
		links := linkStates{}
		for i := range nodes {
			cutBetween(links, nodes[i:i+1], nodes[i+1:])
		}
		return links
	}},
}

// partition tries one shape after the other. The first node is the leader more often than not.
func (n *Nemesis) partition() (*trouble, error) {
	nodes := n.shuffled()
	if leader := n.cluster.Leader(); n.Intn(3) != 0 {
		for i, node := range nodes {
			if node == leader {
				nodes[0], nodes[i] = nodes[i], nodes[0]
			}
		}
	}
	var shape shape
	var links linkStates
	// Three nodes in a ring all reach each other: that is no partition.
	for len(links) == 0 && len(nodes) > 1 {
		shape = shapes[n.turns["partition"]%len(shapes)]
		n.turns["partition"]++
		links = shape.divide(nodes)
	}
	return n.worsen(nodes, shape.name, links)
}

// lossy loses some packets between all nodes.
func (n *Nemesis) lossy() (*trouble, error) {
	loss := 2 + n.Intn(25)
	return n.worsenAll(cluster.Link{Loss: loss}, fmt.Sprintf("%d %% of the packets are lost", loss))
}

func (n *Nemesis) duplicate() (*trouble, error) {
	twice := 10 + n.Intn(41)
	return n.worsenAll(cluster.Link{Twice: twice}, fmt.Sprintf("%d %% of the packets arrive twice", twice))
}

// corrupt changes bytes in the headers of frames, or in the entries behind them.
func (n *Nemesis) corrupt() (*trouble, error) {
	link := cluster.Link{Corrupt: 1 + n.Intn(10), CorruptAt: n.Intn([]int{24, 160}[n.Intn(2)])}
	return n.worsenAll(link, fmt.Sprintf("byte %d is changed in %d %% of the packets", link.CorruptAt, link.Corrupt))
}

func (n *Nemesis) worsenAll(link cluster.Link, text string) (*trouble, error) {
	nodes := n.shuffled()
	links := linkStates{}
	for _, from := range nodes {
		for _, to := range nodes {
			if from != to {
				links[[2]*cluster.Node{from, to}] = link
			}
		}
	}
	return n.worsen(nodes, text, links)
}

func (n *Nemesis) worsen(nodes []*cluster.Node, text string, links linkStates) (*trouble, error) {
	err := n.cluster.SetLinks(links)
	return &trouble{nodes: nodes, text: text, end: func() (bool, error) {
		hit, err := n.cluster.PacketsHit()
		if healing := n.cluster.SetLinks(nil); err == nil {
			err = healing
		}
		return hit > 0, err
	}}, err
}

// slow makes the cable of some nodes slow, to clients too.
func (n *Nemesis) slow() (*trouble, error) {
	nodes := n.victims()
	kilobits := 500 + n.Intn(4000)
	err := each(nodes, func(node *cluster.Node) error { return node.Slow(kilobits) })
	return &trouble{nodes: nodes, text: fmt.Sprintf("%d kbit/s", kilobits), end: func() (bool, error) {
		return len(nodes) > 0, each(nodes, func(node *cluster.Node) error { return node.Slow(0) })
	}}, err
}
