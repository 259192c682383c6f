package check

import (
	"slices"
	"sort"

	"github.com/anishathalye/porcupine"

	"flashkv/jepsen/history"
)

// checkRegisters searches for an order of each key's operations.
func checkRegisters(j *judge, places []int) {
	keys, groups := j.byKey(places)
	for _, key := range keys {
		if !j.checkOrigins(key, groups[key]) {
			continue // no order can explain such a value, and the search would only say it again
		}
		var pieces []piece
		for _, place := range groups[key] {
			op := &j.ops[place]
			known := op.Outcome == history.OK
			if op.Outcome == history.Fail || op.Kind == RegisterRead && !known {
				continue
			}
			pieces = append(pieces, piece{place, op, op.Begin, latest(op), known})
		}
		if j.checkEmpty(key, pieces) && j.checkReigns(key, pieces) {
			j.search("register "+key, &puzzle{layRegisters, registerModel(j.sharded), fairRegisters}, pieces)
		}
	}
}

// checkEmpty finds answers that there is nothing, although something was written and nobody can have deleted it since.
func (j *judge) checkEmpty(key string, pieces []piece) bool {
	var writes, deletes []piece
	for _, piece := range pieces {
		if changes(piece) && written(piece.op) == "" {
			deletes = append(deletes, piece)
		} else if changes(piece) && piece.known {
			writes = append(writes, piece)
		}
	}
	sort.SliceStable(writes, func(a, b int) bool { return writes[a].end < writes[b].end })
	var newest *piece             // write that ended before the read began
	deleted := int64(-1)          // when the last delete that began by the end of the read may have happened
	write, empties := 0, 0        // so many are behind us
	for _, read := range pieces { // by begin
		if value, saw := seen(read.op, read.known); !saw || value != "" {
			continue
		}
		for ; write < len(writes) && writes[write].end < read.begin; write++ {
			if newest == nil || writes[write].begin > newest.begin {
				newest = &writes[write]
			}
		}
		for ; empties < len(deletes) && deletes[empties].begin <= read.end; empties++ {
			deleted = max(deleted, deletes[empties].end)
		}
		if newest != nil && deleted < newest.begin {
			j.accuse("stale read", []int{newest.place, read.place}, "register %s: %s, although this had happened before: %s", key,
				Describe(read.op), Describe(newest.op))
			return false
		}
	}
	return true
}

// reign is the time in which a register certainly had a value: from the first answer that proves it to the begin of the last
// operation that saw it.
type reign struct {
	value       string
	first, last piece
}

// checkReigns finds what contradicts a reign. Nearly every wrong history has such a contradiction, of three or four
// operations, and finding it takes no search.
func (j *judge) checkReigns(key string, pieces []piece) bool {
	all := map[string]*reign{}
	for _, piece := range pieces {
		if !piece.known {
			continue
		}
		values := []string{written(piece.op)}
		if !changes(piece) {
			values = nil
		}
		if value, saw := seen(piece.op, true); saw {
			values = append(values, value)
		}
		for _, value := range values {
			if value == "" {
				continue // a register may be empty several times: checkEmpty
			}
			now := all[value]
			if now == nil {
				now = &reign{value, piece, piece}
				all[value] = now
			}
			if piece.end < now.first.end {
				now.first = piece
			}
			if piece.begin > now.last.begin {
				now.last = piece
			}
		}
	}
	var reigns []*reign // by begin
	for _, reign := range all {
		if reign.first.end < reign.last.begin {
			reigns = append(reigns, reign)
		}
	}
	sort.Slice(reigns, func(a, b int) bool { return reigns[a].first.end < reigns[b].first.end })
	longest := make([]*reign, len(reigns)) // of all up to here, the one that ends last
	for i, reign := range reigns {
		longest[i] = reign
		if i > 0 && longest[i-1].last.begin > reign.last.begin {
			longest[i] = longest[i-1]
		}
	}
	// An operation within a reign that cannot be there.
	for _, piece := range pieces {
		at := sort.Search(len(reigns), func(i int) bool { return reigns[i].first.end >= piece.begin }) - 1
		if !piece.known || at < 0 || piece.end >= longest[at].last.begin {
			continue
		}
		value, saw := seen(piece.op, true)
		now := longest[at]
		refused := !saw && !changes(piece) // a swap that found something else
		if changes(piece) || saw && value != now.value || refused && piece.op.Input.(Swap).Old == now.value {
			j.accuse("stale read", []int{now.first.place, piece.place, now.last.place}, "register %s: %s, although this had happened since %s: %s",
				key, Describe(now.last.op), Describe(now.first.op), Describe(piece.op))
			return false
		}
	}
	for i := 1; i < len(reigns); i++ {
		if one, other := longest[i-1], reigns[i]; one.last.begin > other.first.end {
			j.accuse("two values", []int{one.first.place, one.last.place, other.first.place, other.last.place},
				"register %s has the values %q and %q at the same time", key, one.value, other.value)
			return false
		}
	}
	return true
}

// checkOrigins finds values that nobody wrote, or that a write left which was refused.
func (j *judge) checkOrigins(key string, places []int) bool {
	writers := map[string]int{}
	for _, place := range places {
		if value := written(&j.ops[place]); value != "" {
			if _, twice := writers[value]; twice {
				j.doubt("register %s: %q is written twice, so an answer doesn't tell which write it saw", key, value)
				return false
			}
			writers[value] = place
		}
	}
	good := true
	for _, place := range places {
		op := &j.ops[place]
		value, saw := seen(op, op.Outcome == history.OK)
		if !saw || value == "" {
			continue
		}
		writer, known := writers[value]
		switch {
		case !known:
			j.accuse("phantom", []int{place}, "register %s: %s, which nobody ever wrote", key, Describe(op))
		case j.ops[writer].Outcome == history.Fail:
			j.accuse("aborted read", []int{writer, place}, "register %s: %s, although that write was refused", key, Describe(op))
		case j.ops[writer].Begin > op.End:
			j.accuse("phantom", []int{writer, place}, "register %s: %s before anybody wrote it", key, Describe(op))
		default:
			continue
		}
		good = false
	}
	return good
}

// written is what an operation puts into a register if it happens; "" for one that deletes or reads.
func written(op *history.Op) string {
	switch input := op.Input.(type) {
	case Write:
		return input.Value
	case Swap:
		return input.New
	}
	return ""
}

// seen is the value that an operation proves to have been there.
func seen(op *history.Op, known bool) (string, bool) {
	if !known {
		return "", false
	}
	switch op.Kind {
	case RegisterRead:
		return op.Result.(Register).Value, true
	case RegisterSwap:
		return op.Input.(Swap).Old, op.Result.(Swapped).Done
	}
	return "", false
}

// register is a state of the model.
type register struct {
	value    string
	revision int64 // of the last change; 0: nobody told it yet
	newest   int64 // revision that was told
}

// In a sharded cluster, a migration raises the revision of a key without changing it.
func registerModel(sharded bool) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return register{} },
		Step: func(state, input, output any) (bool, any) {
			return stepRegister(state.(register), input.(*history.Op), output.(bool), sharded)
		},
	}
}

func stepRegister(now register, op *history.Op, known, sharded bool) (bool, any) {
	switch op.Kind {
	case RegisterWrite:
		return true, register{value: op.Input.(Write).Value, newest: now.newest}
	case RegisterSwap:
		swap := op.Input.(Swap)
		found := now.value == swap.Old
		if known && op.Result.(Swapped).Done != found {
			return false, now
		}
		if found {
			now = register{value: swap.New, newest: now.newest}
		}
		return true, now
	}
	answer := op.Result.(Register)
	switch {
	case answer.Value != now.value:
		return false, now
	case answer.Revision == 0 || answer.Value == "":
		return true, now
	case now.revision != 0 && (!sharded || answer.Revision <= now.revision):
		return answer.Revision == now.revision, now
	case answer.Revision <= now.newest:
		return false, now
	}
	now.revision, now.newest = answer.Revision, answer.Revision
	return true, now
}

// layRegisters leaves out unknown writes that change nothing: nobody saw their value, and no swap may have failed because
// of them. Each of the others may double the work.
func layRegisters(pieces []piece) []porcupine.Operation {
	observed := map[string]bool{}
	refused := int64(-1) // when the last swap ended that found another value
	for _, piece := range pieces {
		if value, saw := seen(piece.op, piece.known); saw {
			observed[value] = true
		} else if piece.op.Kind == RegisterSwap {
			if piece.known {
				refused = max(refused, piece.end)
			} else {
				observed[piece.op.Input.(Swap).Old] = true
			}
		}
	}
	var operations []porcupine.Operation
	for _, piece := range pieces {
		if !piece.known && (piece.op.Kind == RegisterRead || piece.begin > refused && !observed[written(piece.op)]) {
			continue
		}
		operations = append(operations,
			porcupine.Operation{Input: piece.op, Output: piece.known, Call: piece.begin, Return: piece.end})
	}
	return operations
}

// fairRegisters: reads may always be left out. A write may when no piece of the rest saw what it wrote, and none was
// refused because of it: then whatever the rest saw was written by a piece of the rest, with nothing in between.
func fairRegisters(rest, left []piece) bool {
	observed, origin := map[string]bool{}, map[string]bool{"": true}
	for _, piece := range rest {
		origin[written(piece.op)] = true
		if value, saw := seen(piece.op, piece.known); saw {
			observed[value] = true
		} else if piece.op.Kind == RegisterSwap && !piece.known {
			observed[piece.op.Input.(Swap).Old] = true
		}
	}
	for _, piece := range rest {
		if piece.op.Kind == RegisterSwap && piece.known && !piece.op.Result.(Swapped).Done && origin[piece.op.Input.(Swap).Old] {
			return !slices.ContainsFunc(left, changes)
		}
	}
	return !slices.ContainsFunc(left, func(piece piece) bool { return changes(piece) && observed[written(piece.op)] })
}

// changes tells whether a piece may have changed its register.
func changes(piece piece) bool {
	return piece.op.Kind == RegisterWrite || piece.op.Kind == RegisterSwap && (!piece.known || piece.op.Result.(Swapped).Done)
}
