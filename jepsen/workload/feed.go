package workload

import (
	"fmt"
	"sync"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

const (
	feedKeys     = 20
	feedProgress = 100 * time.Millisecond
	feedSilence  = time.Second // longer means that the node is cut off or paused: another one knows more
	feedMessages = 20          // that one step reads
)

// feeds are told every change of some keys, while others change them. Every third client reads.
type feeds struct {
	prefix  string // of its keys
	lock    sync.Mutex
	readers []*reader
}

func (w *feeds) key(number int) string { return fmt.Sprintf("%s%02d", w.prefix, number) }

func (w *feeds) Prepare(*Client) error { return nil }

func (w *feeds) Client(c *Client, number int) func() {
	if number%3 != 0 {
		return func() {
			if c.Intn(20) == 0 {
				w.look(c)
			} else {
				w.write(c)
			}
		}
	}
	r := &reader{prefix: w.prefix, revision: -1}
	w.lock.Lock()
	w.readers = append(w.readers, r)
	w.lock.Unlock()
	return func() {
		for i := 0; i < feedMessages && r.step(c); i++ {
		}
		if c.Intn(50) == 0 {
			c.Close() // It goes on elsewhere.
		}
	}
}

func (w *feeds) write(c *Client) {
	var changes []check.Change
	var writes [][]any
	for _, number := range c.Perm(feedKeys)[:1+c.Intn(3)] {
		change := check.Change{Key: w.key(number)}
		if len(changes) > 0 && c.Intn(5) == 0 { // A transaction is known by a value that it writes.
			writes = append(writes, []any{"DEL", change.Key})
		} else {
			change.Value = fmt.Sprint(unique())
			writes = append(writes, []any{"SET", change.Key, change.Value})
		}
		changes = append(changes, change)
	}
	c.do(history.Op{Kind: check.FeedWrite, Input: check.Changes{Changes: changes}}, func(conn *resp.Conn) (any, error) {
		_, err := transact(conn, nil, writes...)
		return nil, err
	})
}

// look reads all keys at one moment, and returns its revision.
func (w *feeds) look(c *Client) (int64, bool) { return w.readRange(c, -1) }

func (w *feeds) readRange(c *Client, at int64, options ...any) (int64, bool) {
	op := history.Op{Kind: check.FeedRange, Input: check.Opening{Prefix: w.prefix, Revision: at}}
	result, known := c.do(op, func(conn *resp.Conn) (any, error) {
		reply, err := conn.Call(append([]any{"KV.RANGE", w.prefix, w.key(feedKeys), "REVISION"}, options...)...)
		items, _ := reply.([]any)
		if len(items) != 2 {
			return check.Range{}, err
		}
		keys := check.Range{Entries: []check.Change{}}
		keys.Revision, _ = items[0].(int64)
		entries, _ := items[1].([]any)
		for _, entry := range entries {
			if fields, _ := entry.([]any); len(fields) >= 3 {
				revision, _ := fields[2].(int64)
				keys.Entries = append(keys.Entries, check.Change{Key: text(fields[0]), Value: text(fields[1]), Revision: revision})
			}
		}
		return keys, firstError(entries)
	})
	keys, _ := result.(check.Range)
	return keys.Revision, known
}

// Finish lets every reader hear the rest from this node.
func (w *feeds) Finish(c *Client) error {
	var newest int64
	err := insist("read what the feeds are about", func() bool {
		var known bool
		newest, known = w.look(c)
		return known
	})
	w.lock.Lock()
	defer w.lock.Unlock()
	defer c.Close() // A connection with a feed takes no other commands.
	for _, r := range w.readers {
		if err != nil {
			return err
		}
		c.Close()
		err = insist("hear the end of a feed", func() bool {
			r.step(c)
			return r.revision >= newest
		})
	}
	return err
}

// reader goes on from where it was, through all its connections.
type reader struct {
	name     string
	prefix   string
	conn     *resp.Conn
	revision int64 // everything up to here was told; -1: it has not begun
	told     int64 // when
}

// step waits for one message, or opens the feed. It returns whether there may be more at once.
func (r *reader) step(c *Client) bool {
	if c.conn == nil || c.conn != r.conn {
		return r.open(c)
	}
	reply, err := c.conn.Receive(feedSilence)
	if err != nil {
		c.Close()
		return false
	}
	items, _ := reply.([]any)
	if len(items) < 3 || items[0] == "kv.closed" {
		r.revision = -1 // It was overtaken, and begins anew as another one.
		c.Close()
		return false
	}
	message := check.Message{}
	message.Revision, _ = items[2].(int64)
	if items[0] == "kv.watch" && len(items) > 3 {
		changes, _ := items[3].([]any)
		for _, change := range changes {
			if fields, _ := change.([]any); len(fields) >= 4 {
				revision, _ := fields[3].(int64)
				message.Changes = append(message.Changes, check.Change{Key: text(fields[1]), Value: text(fields[2]), Revision: revision})
			}
		}
	}
	now := c.recorder.Now()
	c.recorder.Add(history.Op{
		Client: c.number, Node: c.node.Name, Kind: check.FeedMessage, Key: r.name, Begin: r.told, End: now,
		Outcome: history.OK, Result: message,
	})
	r.told, r.revision = now, message.Revision
	return message.Changes != nil
}

func (r *reader) open(c *Client) bool {
	words := []any{"KV.WATCH", "PREFIX", r.prefix, "PROGRESS", feedProgress.Milliseconds()}
	if r.revision >= 0 {
		words = append(words, "FROM", r.revision)
	} else {
		r.name = fmt.Sprintf("feed %d", unique())
	}
	op := history.Op{Kind: check.FeedOpen, Key: r.name, Input: check.Opening{Prefix: r.prefix, Revision: r.revision}}
	var overtaken bool
	result, known := c.do(op, func(conn *resp.Conn) (any, error) {
		reply, err := conn.Call(words...)
		refusal, _ := err.(resp.Error)
		overtaken = refusal.Code() == "COMPACTED"
		items, _ := reply.([]any)
		if err != nil || len(items) < 2 {
			return nil, err
		}
		revision, _ := items[1].(int64)
		return check.Revision{Revision: revision}, nil
	})
	if overtaken {
		r.revision = -1
	}
	if !known {
		return false
	}
	r.conn, r.told, r.revision = c.conn, c.recorder.Now(), result.(check.Revision).Revision
	return true
}
