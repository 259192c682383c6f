package nemesis

import (
	"context"
	"errors"
	"time"

	"flashkv/jepsen/cluster"
)

// skew is how much a wall clock is ahead, so long after it went wrong.
type skew func(time.Duration) time.Duration

const skewInterval = 10 * time.Millisecond

// clock lets wall clocks jump, each to another time, and back.
func (n *Nemesis) clock() (*trouble, error) {
	jumps := []time.Duration{time.Second, time.Minute, time.Hour, 24 * time.Hour, 10 * 365 * 24 * time.Hour}
	return n.skewClocks(func() skew {
		jump := jumps[n.Intn(len(jumps))] * time.Duration(1-2*n.Intn(2))
		return func(time.Duration) time.Duration { return jump }
	})
}

// drift lets wall clocks gain or lose up to half of the time that passes, each at another rate, and puts them right.
func (n *Nemesis) drift() (*trouble, error) {
	return n.skewClocks(func() skew {
		percent := time.Duration((5 + n.Intn(46)) * (1 - 2*n.Intn(2)))
		return func(passed time.Duration) time.Duration { return passed * percent / 100 }
	})
}

// skewClocks makes the clocks of some nodes wrong until the end. It happened when one of them was looked at.
func (n *Nemesis) skewClocks(choose func() skew) (*trouble, error) {
	nodes := n.running()
	if len(nodes) == 0 {
		return nil, nil
	}
	nodes = nodes[:1+n.Intn(len(nodes))]
	before, err := sum(nodes, (*cluster.Node).ClockLooks)
	if err != nil {
		return nil, err
	}
	skews := map[*cluster.Node]skew{}
	for _, node := range nodes {
		skews[node] = choose()
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() {
		var err error
		for begin := time.Now(); ctx.Err() == nil && err == nil; wait(ctx, skewInterval) {
			err = each(nodes, func(node *cluster.Node) error { return node.SetClock(skews[node](time.Since(begin))) })
		}
		stopped <- errors.Join(err, each(nodes, func(node *cluster.Node) error { return node.SetClock(0) }))
	}()
	return &trouble{nodes: nodes, end: func() (bool, error) {
		after, err := sum(nodes, (*cluster.Node).ClockLooks)
		stop()
		return after > before, errors.Join(err, <-stopped)
	}}, nil
}
