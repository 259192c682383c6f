package nemesis

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"flashkv/jepsen/cluster"
)

const (
	endLimit    = time.Second      // for a process whose disk has failed
	repairLimit = 40 * time.Second // for damage, once all other faults are over
)

// orderDisks gives the disks of some nodes an order until the end. It happened when a call of theirs was hit.
func (n *Nemesis) orderDisks(text string, order func(*cluster.Node) error) (*trouble, error) {
	nodes := n.victims()
	err := each(nodes, order)
	return &trouble{nodes: nodes, text: text, end: func() (bool, error) {
		hits, err := sum(nodes, (*cluster.Node).DiskHits)
		return hits > 0, errors.Join(err, each(nodes, (*cluster.Node).DiskIsGood))
	}}, err
}

// diskFails: a node ends at once when a write or a sync of its log fails. No other fault of a disk may end it.
func (n *Nemesis) diskFails() (*trouble, error) {
	t, err := n.orderDisks("the next write or sync fails", func(node *cluster.Node) error {
		return node.DiskFails([]cluster.DiskCall{cluster.DiskWrite, cluster.DiskSync}[n.Intn(2)])
	})
	mend := t.end
	t.end = func() (bool, error) {
		happened, err := mend()
		return happened, errors.Join(err, each(t.nodes, func(node *cluster.Node) error {
			_, _ = node.WaitEnd(endLimit) // It may have been hit just now, or not at all.
			return startAgain(node)
		}))
	}
	return t, err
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

func (n *Nemesis) diskFrozen() (*trouble, error) {
	return n.orderDisks("no write and no sync returns", (*cluster.Node).DiskIsFrozen)
}

// powerCut hits all nodes every other time: only then nobody is left who has what the others did not sync.
func (n *Nemesis) powerCut() (*trouble, error) {
	nodes := n.running()
	if n.turns["power-cut"]++; n.turns["power-cut"]%2 == 0 {
		nodes = n.victims()
	}
	err := cluster.CutPower(nodes)
	return &trouble{nodes: nodes, end: func() (bool, error) { return len(nodes) > 0, each(nodes, startAgain) }}, err
}

// bitFlip kills a minority, damages its files and starts it. It ends when these nodes know of no damage any more, so that
// a majority is sound at all times.
func (n *Nemesis) bitFlip() (*trouble, error) {
	nodes := n.running()
	if len(nodes) < 3 {
		return nil, nil
	}
	nodes = nodes[:1+n.Intn((len(nodes)-1)/2)]
	var places []string
	err := each(nodes, func(node *cluster.Node) error {
		node.Kill()
		flipped, err := node.FlipBits(n.Rand, 1+n.Intn(3))
		places = append(places, flipped...)
		return errors.Join(err, node.Start())
	})
	return &trouble{nodes: nodes, text: strings.Join(places, ", "), end: func() (bool, error) {
		return len(places) > 0, each(nodes, waitSound)
	}}, err
}

func waitSound(node *cluster.Node) error {
	var status cluster.Status
	var err error
	for deadline := time.Now().Add(repairLimit); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if status, err = node.Status(time.Second); err == nil && status.Health == "ok" {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("its health is %q after %v; its log is %s", status.Health, repairLimit, node.LogPath()), err)
}
