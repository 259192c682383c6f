package workload

import (
	"fmt"
	"strings"

	"flashkv/jepsen/check"
	"flashkv/jepsen/history"
	"flashkv/jepsen/resp"
)

// snapshots appends to lists, mostly one at a time, and reads all of them outside a transaction. A list is a string
// for MGET and pipelines, or a field of an indexed hash for searches.
type snapshots struct {
	keys     *keys
	searches bool
}

const (
	searchIndex  = "lists"
	appendScript = `for i, key in ipairs(KEYS) do
redis.call('HSET', key, 'name', key, 'list', (redis.call('HGET', key, 'list') or '') .. ',' .. ARGV[i]) end`
)

func (w *snapshots) Prepare(c *Client) error {
	if !w.searches {
		return nil
	}
	return insist("create the search index", func() bool {
		if !c.connect() {
			return false
		}
		defer c.Close()
		_, err := c.conn.Call("FT.CREATE", searchIndex, "PREFIX", 1, w.keys.prefix+":", "SCHEMA", "name", "TAG")
		return err == nil || strings.Contains(err.Error(), "already exists")
	})
}

func (w *snapshots) Client(c *Client, _ int) func() {
	return func() {
		if names := w.keys.current(c); len(names) > 0 && c.Intn(3) > 0 {
			w.read(c, names)
			return
		}
		// A read must not see the second write without the first.
		w.write(c)
		w.write(c)
	}
}

func (w *snapshots) Finish(c *Client) error {
	return w.keys.each(func(key string) bool { return w.read(c, []string{key}) })
}

func (w *snapshots) write(c *Client) {
	txn := check.Txn{Steps: []check.Step{{Key: w.keys.pick(c), Append: unique()}}}
	if c.Intn(4) == 0 {
		if key := w.keys.pick(c); key != txn.Steps[0].Key {
			txn.Steps = append(txn.Steps, check.Step{Key: key, Append: unique()})
		}
	}
	c.do(history.Op{Kind: check.TxnAppend, Input: txn}, func(conn *resp.Conn) (_ any, err error) {
		switch commands := new(lists).commands(txn.Steps); {
		case w.searches:
			words := withKeys(txn.Steps, "EVAL", appendScript, len(txn.Steps))
			for _, step := range txn.Steps {
				words = append(words, step.Append)
			}
			_, err = conn.Call(words...)
		case len(commands) == 1:
			_, err = conn.Call(commands[0]...)
		default:
			_, err = transact(conn, nil, commands...)
		}
		return txn, err
	})
}

func withKeys(steps []check.Step, words ...any) []any {
	for _, step := range steps {
		words = append(words, step.Key)
	}
	return words
}

func (w *snapshots) read(c *Client, names []string) bool {
	kinds := []string{check.TxnMGet, check.TxnPipeline}
	if w.searches {
		kinds = []string{check.TxnSearch, check.TxnAggregate}
	}
	steps := make([]check.Step, len(names))
	for i, name := range names {
		steps[i].Key = name
	}
	kind := kinds[c.Intn(len(kinds))]
	_, known := c.do(history.Op{Kind: kind, Input: check.Txn{Steps: steps}}, func(conn *resp.Conn) (any, error) {
		values, err := fetch(conn, kind, steps)
		if err == nil {
			err = firstError(values)
		}
		if err != nil {
			return nil, err
		}
		return readLists(steps, values)
	})
	return known
}

// fetch returns the value of each step's list.
func fetch(conn *resp.Conn, kind string, steps []check.Step) ([]any, error) {
	switch kind {
	case check.TxnPipeline:
		return conn.Pipeline(new(lists).commands(steps))
	case check.TxnMGet:
		reply, err := conn.Call(withKeys(steps, "MGET")...)
		values, _ := reply.([]any)
		return values, err
	}
	var tags []string
	for _, step := range steps {
		tags = append(tags, strings.ReplaceAll(step.Key, ":", `\:`))
	}
	query := "@name:{" + strings.Join(tags, "|") + "}"
	words := []any{"FT.SEARCH", searchIndex, query, "RETURN", 2, "name", "list", "LIMIT", 0, 2 * len(steps)}
	if kind == check.TxnAggregate {
		words = []any{"FT.AGGREGATE", searchIndex, query, "LOAD", 2, "name", "list"}
	}
	reply, err := conn.Call(words...)
	if err != nil {
		return nil, err
	}
	return listsInRows(reply, steps)
}

// listsInRows takes a list that a search has not found for an empty one.
func listsInRows(reply any, steps []check.Step) ([]any, error) {
	items, _ := reply.([]any)
	found, rowCount := map[string]any{}, 0
	for _, item := range items {
		if row, isRow := item.([]any); isRow {
			rowCount++
			if len(row) == 4 {
				found[text(row[1])] = row[3]
			}
		}
	}
	values := make([]any, len(steps))
	for i, step := range steps {
		if values[i] = found[step.Key]; values[i] != nil {
			rowCount--
		}
	}
	if rowCount != 0 {
		return nil, resp.Error(fmt.Sprintf("a search returns a repeated, incomplete or unrequested row: %v", reply))
	}
	return values, nil
}
