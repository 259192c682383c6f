package check

import (
	"testing"

	"flashkv/jepsen/history"
)

func TestFeeds(t *testing.T) {
	write := func(begin, end int64, changes ...Change) history.Op {
		return done(1, begin, end, FeedWrite, "", Changes{changes}, nil)
	}
	open := func(key string, at, revision int64) history.Op {
		return done(2, at, at, FeedOpen, key, Opening{"", revision}, Revision{revision})
	}
	tell := func(key string, at, revision int64, changes ...Change) history.Op {
		return done(2, at, at, FeedMessage, key, nil, Message{revision, changes})
	}
	past := func(at, revision int64, entries ...Change) history.Op {
		return done(3, at, at+1, FeedRange, "", Opening{"", revision}, Range{revision, entries})
	}
	newest := func(at, revision int64, entries ...Change) history.Op {
		return done(3, at, at+1, FeedRange, "", Opening{"", -1}, Range{revision, entries})
	}
	gone := Change{Key: "z"} // a delete
	a, b, c := Change{Key: "x", Value: "a"}, Change{Key: "y", Value: "b"}, Change{Key: "x", Value: "c"}
	start := []history.Op{open("f", 0, 0), write(1, 2, a), write(3, 4, b), write(5, 6, c)}
	then := func(ops ...history.Op) []history.Op { return append(start[:len(start):len(start)], ops...) }
	pair1 := write(1, 2, a, b)
	testPairs(t, []pair{
		{"a range is of another revision than was asked for", "wrong past", []int{4},
			then(done(3, 7, 8, FeedRange, "", Opening{"", 1}, Range{3, []Change{c, b}})), then(past(7, 1, a))},
		{"a feed leaves something out", "left out", []int{1, 3, 5},
			then(tell("f", 7, 2, b), tell("f", 8, 3, c)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c))},
		{"a feed leaves out the last change", "left out", []int{3, 6, 7},
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), newest(9, 3, c, b), tell("f", 10, 3)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), newest(9, 3, c, b), tell("f", 10, 2))},
		{"a feed tells something twice", "told twice", []int{4, 5},
			then(tell("f", 7, 1, a), tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c)),
			then(tell("f", 7, 1, a), open("f", 8, 1), tell("f", 8, 2, b), tell("f", 9, 3, c))},
		{"a feed tells something twice under another revision", "told twice", []int{1, 4, 5},
			then(tell("f", 7, 1, a), tell("f", 7, 2, a), tell("f", 8, 3, b), tell("f", 9, 4, c)),
			then(tell("f", 7, 1, a), tell("f", 8, 3, b), tell("f", 9, 4, c))},
		{"a feed goes back after it was resumed", "feed went back", []int{5, 7},
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), open("f", 8, 2), tell("f", 8, 1, a), tell("f", 9, 3, c)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), open("f", 8, 2), tell("f", 9, 3, c))},
		{"a feed goes on too far ahead", "feed skipped", []int{4, 5},
			then(tell("f", 7, 1, a), open("f", 8, 2), tell("f", 9, 3, c)),
			then(tell("f", 7, 1, a), open("f", 8, 1), tell("f", 8, 2, b), tell("f", 9, 3, c))},
		{"a feed tells in another order", "wrong order", []int{1, 2, 4, 5},
			then(tell("f", 7, 1, b), tell("f", 8, 2, a), tell("f", 9, 3, c)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c))},
		{"a transaction is told by half", "torn transaction", []int{1, 2},
			[]history.Op{open("f", 0, 0), pair1, tell("f", 3, 1, a)},
			[]history.Op{open("f", 0, 0), pair1, tell("f", 3, 1, b, a)}},
		{"a transaction is told with more than it did", "torn transaction", []int{1, 2},
			[]history.Op{open("f", 0, 0), pair1, tell("f", 3, 1, a, b, gone)},
			[]history.Op{open("f", 0, 0), write(1, 2, a, b, gone), tell("f", 3, 1, a, b), tell("f", 3, 2, gone)}},
		{"two transactions are told as one", "mixed transactions", []int{1, 2, 4},
			then(tell("f", 7, 1, a, b), tell("f", 9, 3, c)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c))},
		{"a feed tells what was refused", "aborted read", []int{1, 2},
			[]history.Op{open("f", 0, 0), refused(pair1), tell("f", 3, 1, a, b)},
			[]history.Op{open("f", 0, 0), unknown(pair1), tell("f", 3, 1, a, b)}},
		{"a feed tells what nobody wrote", "phantom", []int{2},
			[]history.Op{open("f", 0, 0), pair1, tell("f", 3, 1, c), tell("f", 3, 2, a, b)},
			[]history.Op{open("f", 0, 0), pair1, tell("f", 3, 2, a, b)}},
		{"two feeds disagree", "feeds disagree", []int{3, 4},
			[]history.Op{open("f", 0, 0), open("g", 0, 0), pair1, tell("f", 3, 1, a, b), tell("g", 3, 1, a)},
			[]history.Op{open("f", 0, 0), open("g", 0, 0), pair1, tell("f", 3, 1, a, b), tell("g", 3, 1, a, b)}},
		{"one of two feeds leaves out what is unknown", "left out", []int{3, 6},
			[]history.Op{open("f", 0, 0), open("g", 0, 0), unknown(write(1, 2, a)), tell("f", 3, 1, a), write(4, 5, b), tell("f", 6, 2, b), tell("g", 6, 2, b)},
			[]history.Op{open("f", 0, 0), open("g", 3, 1), unknown(write(1, 2, a)), tell("f", 3, 1, a), write(4, 5, b), tell("f", 6, 2, b), tell("g", 6, 2, b)}},
		{"the past is another one", "wrong past", []int{4, 7},
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c), past(10, 2, c, b)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c), past(10, 2, a, b), past(10, 3, b, c))},
		{"something of the past is missing", "wrong past", []int{5, 7},
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c), past(10, 2, a)),
			then(tell("f", 7, 1, a), tell("f", 8, 2, b), tell("f", 9, 3, c), past(10, 1, a))},
	})
}
