package workload

import (
	"fmt"
	"strings"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
)

// queues are lists that clients push to at the back and take from at the front. They take a little more often than they
// push, so that they often have to wait.
type queues struct{ keys *keys }

const (
	waitSeconds = 0.1
	paddingMax  = 1200 // Some jobs fit into the value of their list's key, and some don't.
)

func (w *queues) Prepare(*Client) error { return nil }

func (w *queues) Client(c *Client, _ int) func() {
	return func() {
		queue := w.keys.pick(c)
		switch chance := c.Intn(100); {
		case chance < 48:
			job := fmt.Sprint(unique())
			op := history.Op{Kind: check.QueuePush, Key: queue, Input: check.Job{Value: job}}
			c.call(op, nil, "RPUSH", queue, job+strings.Repeat(" ", c.Intn(paddingMax)))
		case chance < 53:
			takeJob(c, queue, "LPOP", queue)
		case chance < 63:
			takeJob(c, queue, "BLMOVE", queue, queue+"/taken", "LEFT", "RIGHT", waitSeconds)
		default:
			takeJob(c, queue, "BLPOP", fmt.Sprint(queue, "/none", c.Intn(4)), queue, waitSeconds)
		}
	}
}

// Finish empties each queue: what nobody got by then is lost.
func (w *queues) Finish(c *Client) error {
	return w.keys.each(func(queue string) bool { return takeJob(c, queue, "LPOP", queue) })
}

// takeJob returns whether the queue was empty.
func takeJob(c *Client, queue string, command ...any) bool {
	kind := check.QueueTake
	if command[0] == "BLPOP" {
		kind = check.QueuePop
	}
	job, known := c.call(history.Op{Kind: kind, Key: queue}, func(reply any) any {
		if pair, _ := reply.([]any); len(pair) == 2 {
			reply = pair[1]
		}
		return check.Job{Value: strings.TrimSpace(text(reply))}
	}, command...)
	return known && job == check.Job{}
}
