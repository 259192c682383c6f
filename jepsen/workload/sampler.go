package workload

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

const (
	readyPause  = 200 * time.Millisecond
	doctorPause = time.Second
	// A sampler reconnects after so many requests on average, so that it meets each I/O thread of its node.
	requestsPerConnection = 5
	// So much is written after a cold key, to push it out of the part of the log that nodes keep in memory.
	fillerCount, fillerSize = 100, 60000
)

// Sampler sends one request to one node again and again, whether that node is ready or not.
type Sampler struct {
	*Client
	op    history.Op
	pause time.Duration
	ask   func(*Client) (any, error)
}

// NewSamplers returns the observers of a gray failure. Through each node, they write to each shard, read from its disk,
// write to all shards at once, and poll the readiness and the findings.
func NewSamplers(c *cluster.Cluster, recorder *history.Recorder, shards []cluster.Shard) ([]Sampler, error) {
	cold := map[int]string{}
	for _, shard := range shards {
		cold[shard.ID] = keyIn(shard, "cold")
		if err := writeCold(c.Nodes()[0], cold[shard.ID], keyIn(shard, "filler")); err != nil {
			return nil, fmt.Errorf("cannot write the cold key of shard %d: %w", shard.ID, err)
		}
	}
	var samplers []Sampler
	for _, node := range c.Nodes() {
		add := func(kind, name string, pause time.Duration, ask func(*Client) (any, error)) {
			client := NewClient(c, recorder, int64(len(samplers)), node)
			op := history.Op{Client: client.number, Node: node.Name, Kind: kind, Key: name}
			samplers = append(samplers, Sampler{client, op, pause, ask})
		}
		sample := func(target string, words ...any) {
			add(check.GraySample, fmt.Sprint(words[0], " in ", target), check.SamplePause, func(c *Client) (any, error) {
				_, err := c.callPinned(words...)
				return nil, err
			})
		}
		all := []any{"MSET"}
		for _, shard := range shards {
			sample(fmt.Sprint("shard ", shard.ID), "GET", cold[shard.ID])
			sample(fmt.Sprint("shard ", shard.ID), "SET", keyIn(shard, "sample:"+node.Name), "value")
			all = append(all, keyIn(shard, "sample-all:"+node.Name), "value")
		}
		if len(shards) > 1 {
			sample("all shards", all...)
		}
		add(check.GrayReady, "", readyPause, func(c *Client) (any, error) { return nil, c.pinned.CheckReady() })
		add(check.GrayDoctor, "", doctorPause, askDoctor)
	}
	return samplers, nil
}

func writeCold(node *cluster.Node, key, filler string) error {
	value := make([]byte, fillerSize) // Random bytes cannot be compressed.
	if _, err := rand.Read(value); err != nil {
		return err
	}
	_, err := node.Ask(replyLimit, "SET", key, string(value[:1000]))
	for count := 0; count < fillerCount && err == nil; count++ {
		_, err = node.Ask(replyLimit, "SET", filler, string(value))
	}
	return err
}

// callPinned differs from call in that a failure to connect is an error of the request.
func (c *Client) callPinned(words ...any) (reply any, err error) {
	if c.conn == nil {
		if c.conn, err = resp.Dial(c.pinned.ClientAddress(), c.replyLimit); err != nil {
			return nil, err
		}
	}
	return c.conn.Call(words...)
}

func askDoctor(c *Client) (any, error) {
	reply, err := c.callPinned("KV.DOCTOR")
	if err != nil {
		return nil, err
	}
	fields, _ := reply.([]any)
	at := slices.Index(fields, any("findings")) + 1
	if at == 0 || at == len(fields) {
		return nil, fmt.Errorf("KV.DOCTOR has no list of findings: %v", reply)
	}
	rows, _ := fields[at].([]any)
	findings := []check.Finding{}
	for _, row := range rows {
		finding := resp.Fields(row)
		findings = append(findings, check.Finding{Code: finding["code"], Member: finding["member"]})
	}
	return findings, nil
}

// Run samples until the context ends. The pauses are random, so that samplers do not fall into step with each other or
// with a periodic fault.
func (s Sampler) Run(ctx context.Context) {
	defer s.Close()
	for ; ctx.Err() == nil; time.Sleep(s.pause/2 + time.Duration(s.Int63n(int64(s.pause)))) {
		op := s.op
		op.Begin = s.recorder.Now()
		result, err := s.ask(s.Client)
		op.End, op.Result = s.recorder.Now(), result
		op.Outcome, op.Error = judge(err)
		s.recorder.Add(op)
		if err != nil || s.Intn(requestsPerConnection) == 0 {
			s.Close()
		}
	}
}
