package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// visitLength is how long the log is read at one node: it may be cut off, or slow, while the others go on.
const visitLength = 300 * time.Millisecond

// LogReader copies the committed log while it grows, since nodes compact it. It reads a feed of all keys.
type LogReader struct {
	cluster  *Cluster
	recorder *history.Recorder
	commits  []history.Commit
	revision int64 // everything up to here is copied
	visits   int
	elements map[history.Put]bool // of collections, that were put so far
	stop     context.CancelFunc
	stopped  chan struct{}
}

// ReadLog begins with the first change of the cluster.
func (c *Cluster) ReadLog(ctx context.Context, recorder *history.Recorder) *LogReader {
	r := &LogReader{cluster: c, recorder: recorder, commits: []history.Commit{}, stopped: make(chan struct{})}
	r.elements = map[history.Put]bool{}
	ctx, r.stop = context.WithCancel(ctx)
	go func() {
		defer close(r.stopped)
		for ctx.Err() == nil {
			if r.visit() != nil {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}()
	return r
}

// Finish returns the log with everything that is committed by now, or says why it has a gap.
func (r *LogReader) Finish(limit time.Duration) ([]history.Commit, error) {
	r.stop()
	<-r.stopped
	newest := int64(-1)
	var err error
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if newest < 0 {
			var reply any
			reply, err = r.cluster.Nodes()[0].Ask(time.Second, "KV.RANGE", "", "", "LIMIT", 1, "REVISION")
			if items, _ := reply.([]any); len(items) == 2 {
				newest, _ = items[0].(int64)
			}
		} else if err = r.visit(); r.revision >= newest {
			return r.commits, nil
		}
	}
	return nil, fmt.Errorf("the log could be read up to revision %d of %d only: %v", r.revision, newest, err)
}

func (r *LogReader) visit() error {
	nodes := r.cluster.Nodes()
	r.visits++
	conn, err := resp.Dial(nodes[r.visits%len(nodes)].ClientAddress(), visitLength)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Call("KV.WATCH", "PREFIX", "", "FROM", r.revision, "PROGRESS", 100); err != nil {
		return err
	}
	for end := time.Now().Add(visitLength); time.Now().Before(end); {
		reply, err := conn.Receive(visitLength)
		if err != nil {
			return err
		}
		items, _ := reply.([]any)
		if len(items) < 3 || items[0] == "kv.closed" {
			return fmt.Errorf("the feed ends: %v", reply)
		}
		revision, _ := items[2].(int64)
		r.revision = max(r.revision, revision)
		if len(items) > 3 {
			r.note(revision, items[3])
		}
	}
	return nil
}

func (r *LogReader) note(revision int64, changes any) {
	commit := history.Commit{Revision: revision, Told: r.recorder.Now()}
	list, _ := changes.([]any)
	for _, change := range list {
		if fields, _ := change.([]any); len(fields) >= 11 {
			commit.Puts = append(commit.Puts, r.newElements(fields)...)
		} else if len(fields) >= 3 && fields[0] == "put" {
			commit.Puts = append(commit.Puts, history.Put{Key: fmt.Sprint(fields[1]), Value: fmt.Sprint(fields[2])})
		}
	}
	if len(commit.Puts) > 0 {
		r.commits = append(r.commits, commit)
	}
}

// newElements tells the change of a collection as the puts of strings that would do the same: a key for each member, a
// text that is appended to, or the value of a field. A change that is told as a whole repeats the older elements.
func (r *LogReader) newElements(change []any) (puts []history.Put) {
	key, kind, extent := fmt.Sprint(change[1]), change[6], change[9]
	elements, _ := change[10].([]any)
	for _, element := range elements {
		fields, _ := element.([]any)
		if len(fields) < 2 || fields[1] == nil {
			continue
		}
		put := history.Put{Key: key, Value: "," + strings.TrimSpace(fmt.Sprint(fields[1]))}
		if kind == "set" {
			put = history.Put{Key: fmt.Sprint(key, "/", fields[0])}
		} else if kind == "hash" {
			put.Value = fmt.Sprint(fields[1])
		}
		if extent != "whole" || !r.elements[put] {
			puts = append(puts, put)
		}
		r.elements[put] = true
	}
	return puts
}
