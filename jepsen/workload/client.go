package workload

import (
	"errors"
	"math/rand"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// replyLimit is longer than a node lets commands wait for a leader.
const replyLimit = 3 * time.Second

// Client has one operation at a time and never repeats one by itself. When nobody knows what became of an operation, it
// goes on under another number, at another node.
type Client struct {
	*rand.Rand
	cluster    *cluster.Cluster
	recorder   *history.Recorder
	pinned     *cluster.Node // if it stays with one
	number     int
	database   int // that its next connection selects
	node       *cluster.Node
	conn       *resp.Conn
	replyLimit time.Duration
}

// NewClient makes a client that goes to any node, or only to the one that is named.
func NewClient(c *cluster.Cluster, recorder *history.Recorder, seed int64, pinned *cluster.Node) *Client {
	return &Client{
		Rand: rand.New(rand.NewSource(seed)), cluster: c, recorder: recorder, pinned: pinned, number: recorder.NewClient(),
		replyLimit: replyLimit,
	}
}

// Close breaks its connection off.
func (c *Client) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// connect makes sure that there is a connection. Nothing is asked before, so a node that is away costs no operation.
func (c *Client) connect() bool {
	if c.conn != nil {
		return true
	}
	c.node = c.pinned
	if c.node == nil {
		nodes := c.cluster.Nodes()
		c.node = nodes[c.Intn(len(nodes))]
	}
	conn, err := resp.Dial(c.node.ClientAddress(), c.replyLimit)
	if err != nil {
		time.Sleep(20 * time.Millisecond)
		return false
	}
	c.conn = conn
	if c.database != 0 {
		if _, err := conn.Call("SELECT", c.database); err != nil {
			c.Close()
		}
	}
	return c.conn != nil
}

// use switches to a database, on a new connection.
func (c *Client) use(database int) {
	c.Close()
	c.database = database
}

// nothing is why an operation certainly did not happen.
type nothing struct{ why error }

func (n nothing) Error() string { return n.why.Error() }

var errAborted = nothing{errors.New("a watched key has changed")}

// harmless says of a broken connection that nothing was asked on it yet that changes anything.
func harmless(err error) error {
	if _, isReply := err.(resp.Error); err == nil || isReply {
		return err
	}
	return nothing{err}
}

// refusals are the errors by which a node says that nothing happened, although the command was good.
var refusals = map[string]bool{
	"CLUSTERDOWN": true, "TRYAGAIN": true, "LOADING": true, "NOSPACE": true, "OOM": true, "EXECABORT": true,
	"COMPACTED": true, "STALE": true,
}

// Expected tells whether an error is one that faults explain. Any other says that the product, or the test, is wrong.
func Expected(op history.Op) bool {
	return op.Outcome != history.Fail || op.Error == "" || op.Error == errAborted.Error() ||
		refusals[resp.Error(op.Error).Code()] || op.Error == connectionLost || op.Error == stoppingBefore || ranTooLong(op)
}

// ExpectedOfSharding tells whether an outcome is possible while slots move, even without faults: a migration ends the
// history of a database.
func ExpectedOfSharding(op history.Op) bool {
	code := resp.Error(op.Error).Code()
	isRange := op.Kind == check.FeedOpen || op.Kind == check.FeedRange || op.Kind == check.SetRead || op.Kind == check.BankRead
	return op.Error == "" || op.Error == errAborted.Error() || isRange && code == "COMPACTED"
}

const (
	connectionLost = "connection lost"
	// stoppingBefore is what nodes of the release before answer while they stop.
	stoppingBefore = "ERR the server is stopping"
)

// judge says what an error means.
func judge(err error) (history.Outcome, string) {
	var refusal resp.Error
	var before nothing
	switch {
	case err == nil:
		return history.OK, ""
	case errors.As(err, &refusal):
		if refusal.Code() == "UNCERTAIN" {
			return history.Unknown, string(refusal)
		}
		return history.Fail, string(refusal)
	case errors.As(err, &before):
		if before == errAborted {
			return history.Fail, before.Error()
		}
		return history.Fail, connectionLost
	}
	return history.Unknown, err.Error()
}

// do carries out one operation, whose commands ask sends, and records it. It returns whether it is known to have happened.
func (c *Client) do(op history.Op, ask func(*resp.Conn) (any, error)) (any, bool) {
	if !c.connect() {
		return nil, false
	}
	op.Client, op.Node = c.number, c.node.Name
	op.Begin = c.recorder.Now()
	result, err := ask(c.conn)
	op.End = c.recorder.Now()
	op.Outcome, op.Error = judge(err)
	if op.Outcome == history.OK {
		op.Result = result
	}
	c.recorder.Add(op)
	if err != nil && err != errAborted {
		c.Close() // A reply may still be on its way, or a transaction be half queued.
	}
	switch {
	case op.Outcome == history.Unknown:
		c.number = c.recorder.NewClient()
	case op.Outcome == history.Fail:
		time.Sleep(5 * time.Millisecond)
	case c.Intn(100) == 0:
		c.Close() // It is another node's turn.
	}
	return result, op.Outcome == history.OK
}

// call is do for a single command whose reply read understands.
func (c *Client) call(op history.Op, read func(any) any, args ...any) (any, bool) {
	return c.do(op, func(conn *resp.Conn) (any, error) {
		reply, err := conn.Call(args...)
		if err != nil || read == nil {
			return nil, err
		}
		return read(reply), nil
	})
}
