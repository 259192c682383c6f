package nemesis

import (
	"fmt"
	"time"

	"flashkv/jepsen/cluster"
)

// clock lets wall clocks jump, each to another time, and back.
func (n *Nemesis) clock() (*trouble, error) {
	nodes := n.running()
	if len(nodes) == 0 {
		return nil, nil
	}
	nodes = nodes[:1+n.Intn(len(nodes))]
	jumps := []time.Duration{time.Second, time.Minute, time.Hour, 24 * time.Hour, 10 * 365 * 24 * time.Hour}
	var looks int64
	err := each(nodes, func(node *cluster.Node) error {
		jump := jumps[n.Intn(len(jumps))]
		if n.Intn(2) == 0 {
			jump = -jump
		}
		seen, err := node.ClockLooks()
		looks -= seen
		if err != nil {
			return err
		}
		return node.SetClock(jump)
	})
	return &trouble{nodes: nodes, end: func() (bool, error) {
		err := each(nodes, func(node *cluster.Node) error {
			seen, err := node.ClockLooks()
			looks += seen
			if err != nil {
				return err
			}
			return node.SetClock(0)
		})
		return looks > 0, err
	}}, err
}

// orderDisks gives the disks of some nodes an order until the end. It happened when a call of theirs was hit.
func (n *Nemesis) orderDisks(text string, order func(*cluster.Node) error) (*trouble, error) {
	nodes := n.victims()
	err := each(nodes, order)
	return &trouble{nodes: nodes, text: text, end: func() (bool, error) {
		var hits int64
		err := each(nodes, func(node *cluster.Node) error {
			hit, err := node.DiskHits()
			hits += hit
			if err != nil {
				return err
			}
			if err := node.DiskIsGood(); err != nil {
				return err
			}
			return startAgain(node)
		})
		return hits > 0, err
	}}, err
}

// diskFails: a node ends at once when a write or a sync of its log fails.
func (n *Nemesis) diskFails() (*trouble, error) {
	return n.orderDisks("the next write or sync fails", func(node *cluster.Node) error {
		return node.DiskFails([]cluster.DiskCall{cluster.DiskWrite, cluster.DiskSync}[n.Intn(2)])
	})
}

func (n *Nemesis) diskSlow() (*trouble, error) {
	delay := time.Duration(5+n.Intn(240)) * time.Millisecond
	return n.orderDisks(fmt.Sprintf("every sync takes %v longer", delay), func(node *cluster.Node) error {
		return node.DiskIsSlow(delay)
	})
}

func (n *Nemesis) diskFull() (*trouble, error) {
	return n.orderDisks("no space is left", (*cluster.Node).DiskIsFull)
}
