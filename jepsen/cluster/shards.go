package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"flashkv/jepsen/resp"
)

// ShardList is the reply of KV.SHARD LIST.
type ShardList struct {
	Version   int64
	Shards    []Shard
	Operation struct {
		ID                 int64
		State, Step, Error string
	}
	FaultTolerance int `json:"fault_tolerance"`
	Autopilot      struct{ Status string }
}

// Shard is one Raft group.
type Shard struct {
	ID       int
	Leader   string
	Replicas []string
	Slots    []Slots
}

// Slots is a range of the slots of a database.
type Slots struct {
	Database    int
	First, Last int
}

// Has tells whether the shard owns a slot of the database.
func (s Shard) Has(database int) bool {
	return slices.ContainsFunc(s.Slots, func(slots Slots) bool { return slots.Database == database })
}

// AskJSON sends a command and decodes its reply into result.
func (n *Node) AskJSON(limit time.Duration, result any, args ...any) error {
	reply, err := n.Ask(limit, args...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(fmt.Sprint(reply)), result)
}

// AskShard sends a command to this node's replica of a shard, or to another replica if it has none.
func (n *Node) AskShard(limit time.Duration, shard int, args ...any) (any, error) {
	conn, err := resp.Dial(n.ClientAddress(), limit)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if shard != 0 {
		if _, err := conn.Call("KV.ROUTE", shard); err != nil {
			return nil, err
		}
	}
	return conn.Call(args...)
}

// Terms asks the listed leader of each shard for its current term. It returns nil if one does not reply.
func (c *Cluster) Terms(shards []Shard) []int64 {
	var terms []int64
	for _, shard := range shards {
		reply, err := c.Node(shard.Leader).AskShard(3*time.Second, shard.ID, "KV.STATUS")
		status, readErr := readStatus(reply)
		if err != nil || readErr != nil {
			return nil
		}
		terms = append(terms, status.Term)
	}
	return terms
}

// Shards returns the newest list that any node reports. It has no shards if no node replies.
func (c *Cluster) Shards() ShardList {
	var newest ShardList
	for _, node := range c.Nodes() {
		var list ShardList
		if node.AskJSON(300*time.Millisecond, &list, "KV.SHARD", "LIST") == nil && list.Version >= newest.Version {
			newest = list
		}
	}
	return newest
}
