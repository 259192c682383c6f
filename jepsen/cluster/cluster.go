// Package cluster starts real kvnode processes, and does to them what machines, networks, disks and clocks do.
//
// Each node has a network of its own where EnterPrivate succeeded, else an address of the loopback interface.
package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"flashkv/jepsen/resp"
)

// Config says what kind of cluster it is.
type Config struct {
	Count     int
	Programs  string   // the folder with kvnode
	Directory string   // for logs and data
	Retention string   // the value of --retention
	Leases    bool     // nodes use --reads lease
	HTTP      bool     // nodes serve /readyz
	Threads   bool     // all nodes have I/O threads, instead of only node2
	Options   []string // more options for all nodes
	Private   bool     // what EnterPrivate returned
	Disks     bool     // each node gets a file system of its own, if it can be mounted
	Hosts     []string // machines elsewhere, one for each node; none: all are here
	SSH       []string // the command that reaches them
	Preload   string   // the folder with the sources of the libraries that disks and clocks go wrong by; empty: none
}

// Cluster is a set of nodes. Its methods may be called by several goroutines, those of one node by one at a time.
type Cluster struct {
	config    Config
	bridge    *bridge
	lock      sync.Mutex
	nodes     []*Node // all that there ever were
	libraries string  // LD_PRELOAD of the nodes
	links     links
	hasDisks  bool
}

// New makes the machines and the nodes of a cluster, none of which runs.
func New(config Config) (*Cluster, error) {
	c := &Cluster{config: config}
	var err error
	if config.Private && len(config.Hosts) == 0 {
		if c.bridge, err = newBridge(); err != nil {
			return nil, fmt.Errorf("cannot make a network: %w", err)
		}
	}
	if config.Preload != "" && len(config.Hosts) == 0 {
		if c.libraries, err = compileLibraries(config.Preload, config.Directory); err != nil {
			return nil, err
		}
	}
	for i := 0; i < config.Count; i++ {
		if _, err := c.Add(); err != nil {
			return nil, err
		}
	}
	members := make([]string, config.Count)
	for i, node := range c.nodes {
		members[i] = node.Name + "=" + node.PeerAddress()
	}
	for _, node := range c.nodes {
		node.options = []string{"--cluster", strings.Join(members, ",")}
	}
	return c, nil
}

// Add makes one more node with an empty directory, which doesn't run.
func (c *Cluster) Add() (*Node, error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	number := len(c.nodes) + 1
	node := &Node{Name: fmt.Sprintf("node%d", number), cluster: c, Programs: c.config.Programs}
	node.directory = filepath.Join(c.config.Directory, node.Name)
	if err := os.MkdirAll(node.directory, 0o755); err != nil {
		return nil, err
	}
	var err error
	switch {
	case number <= len(c.config.Hosts):
		node.machine, err = elsewhere(c.config.SSH, c.config.Hosts[number-1], node.Name)
	case len(c.config.Hosts) > 0:
		err = fmt.Errorf("there is no host for %s", node.Name)
	case c.bridge != nil:
		node.machine, err = c.bridge.connect()
	default:
		node.machine = loopback(number)
	}
	if err != nil {
		return nil, err
	}
	if number == 1 {
		c.hasDisks = c.config.Disks && c.bridge != nil && node.makeDisk() == nil
	} else if c.hasDisks {
		if err := node.makeDisk(); err != nil {
			return nil, err
		}
	}
	c.nodes = append(c.nodes, node)
	return node, nil
}

// Nodes are those that belong to the cluster: neither removed nor still to be let in.
func (c *Cluster) Nodes() []*Node {
	c.lock.Lock()
	defer c.lock.Unlock()
	var nodes []*Node
	for _, node := range c.nodes {
		if !node.outside {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// Node returns the one of Nodes that has this name, or nil.
func (c *Cluster) Node(name string) *Node {
	for _, node := range c.Nodes() {
		if node.Name == name {
			return node
		}
	}
	return nil
}

// SetOutside says that a node doesn't belong to the cluster, or does again.
func (c *Cluster) SetOutside(node *Node, outside bool) {
	c.lock.Lock()
	defer c.lock.Unlock()
	node.outside = outside
}

// HasLinks tells whether links between nodes can be cut.
func (c *Cluster) HasLinks() bool {
	return c.bridge != nil || len(c.config.Hosts) > 0 && c.SetLinks(nil) == nil
}

// HasCables tells whether nodes have a cable of their own, which can be slow.
func (c *Cluster) HasCables() bool { return c.bridge != nil }

// HasRoom tells whether there can be more nodes.
func (c *Cluster) HasRoom() bool { return len(c.config.Hosts) == 0 }

// HasDisks tells whether nodes have a file system of their own, whose power can be cut.
func (c *Cluster) HasDisks() bool { return c.hasDisks }

// HasSpareCopies tells whether there is a minority whose files can be damaged.
func (c *Cluster) HasSpareCopies() bool { return len(c.config.Hosts) == 0 && c.config.Count >= 3 }

// HasPreload tells whether disks and clocks can go wrong.
func (c *Cluster) HasPreload() bool { return c.libraries != "" }

// Start starts all nodes and waits until each of them serves.
func (c *Cluster) Start() error {
	for _, node := range c.Nodes() {
		if err := node.Start(); err != nil {
			return err
		}
	}
	return c.WaitServing(20 * time.Second)
}

// WaitServing waits until each node answers a linearizable read.
func (c *Cluster) WaitServing(limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for _, node := range c.Nodes() {
		for {
			_, err := node.Ask(time.Second, "EXISTS", "jepsen:serving")
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("%s serves nobody within %v: %w; its log is %s", node.Name, limit, err, node.LogPath())
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return nil
}

// Leader is the node that leads, as far as those that can be asked know.
func (c *Cluster) Leader() *Node {
	var leader *Node
	var newest int64
	for _, node := range c.Nodes() {
		if status, err := node.Status(300 * time.Millisecond); err == nil && status.Leads && status.Term > newest {
			leader, newest = node, status.Term
		}
	}
	return leader
}

// Stop ends all nodes in the ordinary way. It returns what was wrong with that, and with what their logs say.
func (c *Cluster) Stop() []error {
	nodes := c.Nodes()
	results := make(chan error, len(nodes))
	for _, node := range nodes {
		go func(node *Node) { results <- node.Stop() }(node)
	}
	var wrong []error
	note := func(err error) {
		if err != nil {
			wrong = append(wrong, err)
		}
	}
	for range nodes {
		note(<-results)
	}
	c.lock.Lock()
	defer c.lock.Unlock()
	for _, node := range c.nodes {
		node.Kill()
		note(node.logTrouble())
	}
	return wrong
}

// Close ends what still runs, and takes back what was changed on machines elsewhere.
func (c *Cluster) Close() {
	c.lock.Lock()
	defer c.lock.Unlock()
	for _, node := range c.nodes {
		node.Kill()
		if node.machine.remote != "" {
			// There may be no such table, where links cannot be cut.
			_, _ = node.machine.run("", "nft", "delete", "table", "ip", linksTable)
		}
	}
}

// RemoveData takes away what the nodes have stored, and everything from machines elsewhere.
func (c *Cluster) RemoveData() error {
	for _, node := range c.nodes {
		folder := node.dataPath()
		if node.machine.remote != "" {
			folder = node.machine.remote
		} else if c.hasDisks {
			folder = node.diskImage()
		}
		if _, err := node.machine.run("", "rm", "-rf", folder); err != nil {
			return err
		}
	}
	return nil
}

// firstError is the first of several results that is one.
func firstError(results ...error) error {
	for _, err := range results {
		if err != nil {
			return err
		}
	}
	return nil
}

// areEqual reads the reply of KV.CHECK. Dead nodes remain members of shard 0, and leave its result incomplete.
func areEqual(reply any, dead []string) bool {
	result := resp.Fields(reply)["result"]
	if result != "incomplete" || len(dead) == 0 {
		return result == "equal"
	}
	fields, _ := reply.([]any)
	rows, _ := fields[slices.Index(fields, any("nodes"))+1].([]any)
	return len(rows) > 0 && !slices.ContainsFunc(rows, func(row any) bool {
		words, _ := row.([]any)
		return len(words) < 2 || words[1] != "equal" && !slices.Contains(dead, fmt.Sprint(words[0]))
	})
}

// CompareStates lets the replicas of a shard compare what they have, and waits until all are found equal, except for
// those on the dead nodes.
func (c *Cluster) CompareStates(shard int, dead []string, limit time.Duration) error {
	nodes := c.Nodes()
	begun := false
	last := "nobody could be asked"
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		words := []any{"KV.CHECK"}
		if !begun {
			words = append(words, "START")
		}
		reply, err := nodes[0].AskShard(time.Second, shard, words...)
		if err != nil {
			last = err.Error()
			continue
		}
		last = fmt.Sprint(reply)
		if begun && areEqual(reply, dead) {
			return nil
		}
		begun = true
	}
	return fmt.Errorf("the states of shard %d were not found equal within %v: %s", shard, limit, last)
}
