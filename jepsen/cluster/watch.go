package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

const lookInterval = 50 * time.Millisecond

// WatchLeaders records who leads, each time that it is another one, until the context ends.
func (c *Cluster) WatchLeaders(ctx context.Context, recorder *history.Recorder) {
	var lock sync.Mutex
	var newest int64
	found := func(node *Node, term int64) {
		lock.Lock()
		defer lock.Unlock()
		if term > newest {
			newest = term
			recorder.Note(history.Event{Kind: "leader", Nodes: []string{node.Name}, Text: fmt.Sprintf("term %d", term)})
		}
	}
	watched := map[*Node]bool{}
	for ctx.Err() == nil {
		for _, node := range c.Nodes() {
			if !watched[node] {
				watched[node] = true
				go node.watch(ctx, found)
			}
		}
		time.Sleep(lookInterval)
	}
}

// Count adds the increases of a counter in the nodes' INFO to total until the context ends. It misses those just before
// a crash.
func (c *Cluster) Count(ctx context.Context, field string, total *atomic.Int64) {
	last := map[*Node]int64{}
	for ; ctx.Err() == nil; time.Sleep(5 * lookInterval) {
		for _, node := range c.Nodes() {
			reply, err := node.Ask(time.Second, "INFO", "everything")
			if err != nil {
				continue
			}
			var count int64
			_, rest, _ := strings.Cut(fmt.Sprintf("%s", reply), "\n"+field+":")
			if _, err := fmt.Sscan(rest, &count); err == nil {
				total.Add(max(0, count-last[node]))
				last[node] = count
			}
		}
	}
}

// watch calls found whenever the node says that it leads.
func (n *Node) watch(ctx context.Context, found func(*Node, int64)) {
	var conn *resp.Conn
	for ; ctx.Err() == nil; time.Sleep(lookInterval) {
		var err error
		if conn == nil {
			if conn, err = resp.Dial(n.ClientAddress(), time.Second); err != nil {
				conn = nil
				continue
			}
		}
		reply, err := conn.Call("KV.STATUS")
		if err != nil {
			conn.Close()
			conn = nil
			continue
		}
		if status, err := readStatus(reply); err == nil && status.Leads {
			found(n, status.Term)
		}
	}
	if conn != nil {
		conn.Close()
	}
}
