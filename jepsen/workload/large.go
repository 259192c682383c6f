package workload

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// Large is the name of the workload whose transactions exceed one log entry. It writes so much that it is not among "all".
const Large = "large"

const (
	largeKeys    = 1100 // times check.LargeRounds is more than the 32,768 changes of one entry
	largeWriters = 2
	largePause   = 100 * time.Millisecond
	// largeDatabase keeps the changes out of the harness's copy of the log.
	largeDatabase = 1
)

// largeScript increments every key in each round, and returns the final values.
const largeScript = `local values = {}
for _ = 1, ARGV[3] do
  for i = 1, ARGV[2] do values[i] = redis.call('incr', ARGV[1] .. '/' .. i) end
end
return values`

// large keeps counters that consist of many keys. Readers look at one key or at several, on any node.
type large struct{ keys *keys }

// Prepare waits until the leader knows that all members support large transactions.
func (w *large) Prepare(c *Client) error {
	return insist("commit a large transaction", func() bool {
		if !c.connect() {
			return false
		}
		defer c.Close()
		_, err := inLargeDatabase(c.conn, "EVAL", largeScript, 0, "large:first", largeKeys, check.LargeRounds)
		return err == nil
	})
}

func (w *large) Client(c *Client, number int) func() {
	return func() {
		key := w.keys.pick(c)
		switch {
		case number < largeWriters:
			w.ask(c, check.LargeAdd, key, "EVAL", largeScript, 0, key, largeKeys, check.LargeRounds)
			time.Sleep(largePause)
		case c.Intn(2) == 0: // A follower answers KV.GET by itself.
			w.ask(c, check.LargeRead, key, "KV.GET", largeKey(key, 1+c.Intn(largeKeys)))
		default:
			w.ask(c, check.LargeRead, key, "MGET", largeKey(key, 1), largeKey(key, 1+c.Intn(largeKeys)), largeKey(key, largeKeys))
		}
	}
}

func (w *large) Finish(c *Client) error {
	defer c.Close() // The other workloads use database 0.
	return w.keys.each(func(key string) bool {
		words := []any{"MGET"}
		for i := 1; i <= largeKeys; i++ {
			words = append(words, largeKey(key, i))
		}
		return w.ask(c, check.LargeRead, key, words...)
	})
}

func largeKey(counter string, number int) string { return fmt.Sprint(counter, "/", number) }

func inLargeDatabase(conn *resp.Conn, words ...any) (any, error) {
	if _, err := conn.Call("SELECT", largeDatabase); err != nil {
		return nil, harmless(err)
	}
	return conn.Call(words...)
}

func (w *large) ask(c *Client, kind, key string, words ...any) bool {
	_, known := c.do(history.Op{Kind: kind, Key: key}, func(conn *resp.Conn) (any, error) {
		reply, err := inLargeDatabase(conn, words...)
		items, _ := reply.([]any)
		if len(items) == 0 {
			return check.Span{}, err
		}
		if words[0] == "KV.GET" {
			items = items[:1]
		}
		values := make([]int64, len(items))
		for i, item := range items {
			values[i] = count(item).(check.Count).Value
		}
		return check.Span{Low: slices.Min(values), High: slices.Max(values)}, nil
	})
	return known
}

// ranTooLong tells whether a script met its time limit, as it may on a node that was paused.
func ranTooLong(op history.Op) bool {
	return op.Kind == check.LargeAdd && strings.HasPrefix(op.Error, "TOOBIG the script ran for")
}
