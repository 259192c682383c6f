package check

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"

	"flashkv/jepsen/history"
)

// record says what the operations of a kind carry; nil: nothing.
type record struct {
	checker       string
	input, result any
}

var records = map[string]record{
	RegisterRead:  {"registers", nil, Register{}},
	RegisterWrite: {"registers", Write{}, nil},
	RegisterSwap:  {"registers", Swap{}, Swapped{}},
	CounterAdd:    {"counters", Add{}, Count{}},
	CounterRead:   {"counters", nil, Count{}},
	OnceAdd:       {"exactly once", Once{}, Count{}},
	OnceRead:      {"exactly once", nil, Count{}},
	LargeAdd:      {"large", nil, Span{}},
	LargeRead:     {"large", nil, Span{}},
	SetAdd:        {"sets", Member{}, nil},
	SetRead:       {"sets", nil, Members{}},
	QueuePush:     {"queues", Job{}, nil},
	QueueTake:     {"queues", nil, Job{}},
	QueuePop:      {"queues", nil, Job{}},
	TxnMGet:       {"transactions", Txn{}, Txn{}},
	TxnSearch:     {"transactions", Txn{}, Txn{}},
	TxnAggregate:  {"transactions", Txn{}, Txn{}},
	TxnPipeline:   {"transactions", Txn{}, Txn{}},
	TxnAppend:     {"transactions", Txn{}, Txn{}},
	BankOpen:      {"bank", Balances{}, nil},
	BankTransfer:  {"bank", Transfer{}, Swapped{}},
	BankRead:      {"bank", nil, Balances{}},
	LockTake:      {"locks", Take{}, Taken{}},
	LockRenew:     {"locks", Take{}, Held{}},
	LockFree:      {"locks", Take{}, Held{}},
	FeedWrite:     {"feeds", Changes{}, nil},
	FeedOpen:      {"feeds", Opening{}, Revision{}},
	FeedMessage:   {"feeds", nil, Message{}},
	FeedRange:     {"feeds", Opening{}, Range{}},
	ProbeWrite:    {"availability", nil, nil},
	GraySample:    {"gray", nil, nil},
	GrayReady:     {"gray", nil, nil},
	GrayDoctor:    {"gray", nil, []Finding{}},
	ExpirySet:     {"expiry", Expiring{}, nil},
	ExpiryChange:  {"expiry", Expiring{}, Swapped{}},
	ExpiryRead:    {"expiry", nil, Register{}},
}

// Read decodes a history from JSON, with the types that record.go names.
func Read(from io.Reader) (*history.History, error) {
	h := &history.History{}
	decoder := json.NewDecoder(from)
	decoder.UseNumber() // revisions are larger than what a float64 holds exactly
	if err := decoder.Decode(h); err != nil {
		return nil, fmt.Errorf("no history in JSON: %w", err)
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		kind, known := records[op.Kind]
		if !known {
			return nil, fmt.Errorf("operation %d: there is no kind %q", i, op.Kind)
		}
		var err error
		if op.Input, err = retype(op.Input, kind.input); err != nil {
			return nil, fmt.Errorf("operation %d (%s): its input: %w", i, op.Kind, err)
		}
		if op.Result, err = retype(op.Result, kind.result); err != nil {
			return nil, fmt.Errorf("operation %d (%s): its result: %w", i, op.Kind, err)
		}
	}
	return h, nil
}

// retype makes what JSON decoded without knowing its type one of the type of like.
func retype(value, like any) (any, error) {
	if value == nil || like == nil {
		return nil, nil
	}
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	typed := reflect.New(reflect.TypeOf(like))
	if err := json.Unmarshal(text, typed.Interface()); err != nil {
		return nil, err
	}
	return typed.Elem().Interface(), nil
}
