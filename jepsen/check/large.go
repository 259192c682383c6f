package check

import "flashkv/jepsen/history"

// checkLarge: every answer shows all keys after the same whole number of transactions, and that number is a linearizable
// counter.
func checkLarge(j *judge, places []int) {
	keys, groups := j.byKey(places)
	for _, key := range keys {
		var pieces []piece
		for _, place := range groups[key] {
			op := j.ops[place]
			if op.Outcome == history.Fail {
				continue
			}
			if op.Kind == LargeAdd {
				op.Input = Add{By: 1}
			}
			if span, known := op.Result.(Span); known {
				if span.Low != span.High || span.Low%LargeRounds != 0 {
					j.accuse("partial transaction", []int{place}, "counter %s: %s, although each transaction adds %d to all keys",
						key, Describe(&j.ops[place]), LargeRounds)
					continue
				}
				op.Result = Count{Value: span.Low / LargeRounds}
			}
			pieces = append(pieces, piece{place, &op, op.Begin, latest(&op), op.Outcome == history.OK})
		}
		j.checkCounter(key, pieces)
	}
}
