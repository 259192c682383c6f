package check

import (
	"testing"

	"flashkv/jepsen/history"
)

func TestLarge(t *testing.T) {
	const one = LargeRounds
	add := func(begin, end, value int64) history.Op {
		return done(1, begin, end, LargeAdd, "c", nil, Span{value, value})
	}
	read := func(begin, end, low, high int64) history.Op {
		return done(2, begin, end, LargeRead, "c", nil, Span{low, high})
	}
	testPairs(t, []pair{
		{"only some keys are written", "partial transaction", []int{1},
			[]history.Op{add(0, 3, one), read(1, 2, 0, one)},
			[]history.Op{add(0, 3, one), read(1, 2, one, one)}},
		{"an intermediate value is seen", "partial transaction", []int{1},
			[]history.Op{add(0, 3, one), read(1, 2, 7, 7)},
			[]history.Op{add(0, 3, one), read(1, 2, 0, 0)}},
		{"an acknowledged transaction is lost", "counter went back", []int{0, 1},
			[]history.Op{add(0, 1, one), read(2, 3, 0, 0)},
			[]history.Op{unknown(add(0, 1, one)), read(2, 3, 0, 0)}},
		{"two transactions read the same state", "lost addition", []int{0, 1},
			[]history.Op{add(0, 2, one), add(1, 3, one)},
			[]history.Op{add(0, 2, one), add(1, 3, 2*one)}},
		{"a refused transaction takes effect", "added twice", []int{1},
			[]history.Op{refused(add(0, 1, one)), read(2, 3, one, one)},
			[]history.Op{unknown(add(0, 1, one)), read(2, 3, one, one)}},
	})
}
