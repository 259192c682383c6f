package workload

import (
	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// revisionsKept by a client: the oldest of them are about to be compacted.
const revisionsKept = 200

// past reads keys and ranges as they were at old revisions. A feed of the same keys says what they must have been.
type past struct{ feeds }

func (w *past) Client(c *Client, number int) func() {
	if number%3 != 2 {
		return w.feeds.Client(c, number)
	}
	var revisions []int64
	return func() {
		if len(revisions) == 0 || c.Intn(3) == 0 {
			if revision, known := w.look(c); known {
				revisions = append(revisions[max(0, len(revisions)-revisionsKept):], revision)
			}
			return
		}
		// Most are young: a node that has just started knows no others.
		revision := revisions[len(revisions)-1-c.Intn(1+c.Intn(len(revisions)))]
		switch c.Intn(3) {
		case 0:
			w.readKey(c, w.key(c.Intn(feedKeys)), revision)
		case 1:
			w.readRange(c, revision, "AT", revision)
		default:
			w.readRange(c, revision, "AT", revision, "REVERSE")
		}
	}
}

// readKey is recorded as a range: no key is the prefix of another one.
func (w *past) readKey(c *Client, key string, revision int64) {
	op := history.Op{Kind: check.FeedRange, Input: check.Opening{Prefix: key, Revision: revision}}
	c.do(op, func(conn *resp.Conn) (any, error) {
		reply, err := conn.Call("KV.GET", key, "AT", revision)
		keys := check.Range{Revision: revision}
		if fields, _ := reply.([]any); len(fields) >= 2 {
			changed, _ := fields[1].(int64)
			keys.Entries = []check.Change{{Key: key, Value: text(fields[0]), Revision: changed}}
		}
		return keys, err
	})
}
