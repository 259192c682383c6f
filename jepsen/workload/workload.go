// Package workload is what clients do while the cluster is attacked. The types of its operations are those of
// flashkv/jepsen/check.
package workload

import (
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

// Workload is one kind of use. Several clients share it.
type Workload interface {
	// Prepare is called once, before any client begins.
	Prepare(c *Client) error
	// Client makes what one of its clients does over and over: an operation, or some that belong together.
	Client(c *Client, number int) (step func())
	// Finish looks at everything once more, through a client of each node, when all faults are over. It returns an error
	// when a node cannot tell.
	Finish(c *Client) error
}

var workloads = map[string]func() Workload{
	"register": func() Workload { return &registers{keys: newKeys("register", 4, 200)} },
	"cas":      func() Workload { return &registers{keys: newKeys("cas", 3, 200), swaps: true} },
	"counter":  func() Workload { return &counters{keys: newKeys("counter", 2, 400)} },
	"set":      func() Workload { return &sets{keys: newKeys("set", 2, 300)} },
	"append":   func() Workload { return &lists{keys: newKeys("list", 8, 80)} },
	"bank":     func() Workload { return &bank{} },
	"lock":     func() Workload { return &locks{keys: newKeys("lock", 2, 500)} },
	"feed":     func() Workload { return &feeds{prefix: "feed/"} },
	"past":     func() Workload { return &past{feeds{prefix: "past/"}} },
	"once":     func() Workload { return &once{keys: newKeys("once", 2, 400)} },
	"expiry":   func() Workload { return &expiry{keys: newKeys("expiry", 6, 30)} },
	"queue":    func() Workload { return &queues{keys: newKeys("queue", 1, 400)} },
	"sadd":     func() Workload { return &sets{keys: newKeys("sadd", 2, 300), native: true} },
	"mget":     func() Workload { return &snapshots{keys: newKeys("mget", 6, 40)} },
	"search":   func() Workload { return &snapshots{keys: newKeys("search", 6, 40), searches: true} },
	Large:      func() Workload { return &large{keys: newKeys("large", 1, 1000)} },
	"rpush":    func() Workload { return &lists{keys: newKeys("rpush", 8, 80), native: true} },
}

// OfCollections are the workloads that the release before cannot run.
var OfCollections = map[string]bool{"queue": true, "sadd": true, "rpush": true, "search": true, Large: true}

// CrossesShards tells whether a workload's transactions span the shards of a split database.
func CrossesShards(name string) bool {
	return slices.Contains([]string{"bank", "append", "rpush", "mget", "search"}, name)
}

// Names lists the workloads.
func Names() []string {
	var names []string
	for name := range workloads {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}

// New makes the workload of one of Names.
func New(name string, sharded bool) Workload {
	if sharded && (name == "feed" || name == "past") {
		return unsplit{workloads[name]()}
	}
	return workloads[name]()
}

// unsplit runs a workload in a database that moves but stays whole, for checkers that need totally ordered revisions.
type unsplit struct{ Workload }

const unsplitDatabase = 1

func (w unsplit) Client(c *Client, number int) func() {
	c.use(unsplitDatabase)
	return w.Workload.Client(c, number)
}

func (w unsplit) Finish(c *Client) error {
	c.use(unsplitDatabase)
	defer c.use(0)
	return w.Workload.Finish(c)
}

// keys are those that clients share. Each is used for so many operations, then another one takes its place: that bounds
// what a checker has to try.
type keys struct {
	lock   sync.Mutex
	prefix string
	uses   int
	slots  []slot
	all    []string
}

type slot struct {
	key  string
	left int
}

func newKeys(prefix string, count, uses int) *keys {
	return &keys{prefix: prefix, uses: uses, slots: make([]slot, count)}
}

func (k *keys) pick(c *Client) string {
	k.lock.Lock()
	defer k.lock.Unlock()
	at := &k.slots[c.Intn(len(k.slots))]
	if at.left == 0 {
		*at = slot{key: fmt.Sprintf("%s:%d", k.prefix, len(k.all)+1), left: k.uses}
		k.all = append(k.all, at.key)
	}
	at.left--
	return at.key
}

// current returns the keys that are in use, in random order.
func (k *keys) current(c *Client) []string {
	k.lock.Lock()
	defer k.lock.Unlock()
	var names []string
	for _, at := range c.Perm(len(k.slots)) {
		if key := k.slots[at].key; key != "" {
			names = append(names, key)
		}
	}
	return names
}

// each calls look for every key that was ever used, until it succeeds. Look returns whether it did.
func (k *keys) each(look func(key string) bool) error {
	k.lock.Lock()
	all := append([]string(nil), k.all...)
	k.lock.Unlock()
	for _, key := range all {
		if err := insist("read "+key, func() bool { return look(key) }); err != nil {
			return err
		}
	}
	return nil
}

const finishLimit = 10 * time.Second

// insist tries until it succeeds: with all faults over, that is owed within seconds.
func insist(what string, try func() bool) error {
	for deadline := time.Now().Add(finishLimit); !try(); {
		if time.Now().After(deadline) {
			return fmt.Errorf("nobody could %s within %v after the last fault", what, finishLimit)
		}
	}
	return nil
}

var serial atomic.Int64

// unique is a number that no other write has.
func unique() int64 { return serial.Add(1) }
