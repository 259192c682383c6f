package check

import (
	"slices"
	"sort"

	"flashkv/jepsen/history"
)

const (
	// lateMax is how much later than promised a time to live may end while there is a leader.
	lateMax = 1000 * millisecond
	// migrationsMax is how much all migrations of a key together may extend its time to live.
	migrationsMax = 1000 * millisecond
	// pauseMin: so long without any answer, nobody may have led. Time to live stands still then.
	pauseMin = 200 * millisecond
)

// checkExpiry: a key is there until its time to live ends, and gone after that, with some tolerance.
func checkExpiry(j *judge, places []int) {
	pauses := j.pauses()
	keys, groups := j.byKey(places)
	for _, key := range keys {
		j.checkLives(key, groups[key], pauses)
	}
}

// pause is a time in which the cluster answered nobody; before is how long all pauses until its end were together.
type pause struct{ begin, end, sum int64 }

func (j *judge) pauses() []pause {
	var answers []int64
	for i := range j.ops {
		op := &j.ops[i]
		// Any node tells feeds what it knows, also when nobody leads. What has an error was told by the log, not answered.
		if op.Outcome == history.OK && op.Error == "" && op.Kind != FeedMessage && op.Kind != FeedOpen {
			answers = append(answers, op.End)
		}
	}
	slices.Sort(answers)
	if j.sharded {
		answers = j.withoutStalls(answers)
	}
	var all []pause
	sum := int64(0)
	for i := 1; i < len(answers); i++ {
		if long := answers[i] - answers[i-1]; long > pauseMin {
			sum += long
			all = append(all, pause{answers[i-1], answers[i], sum})
		}
	}
	return all
}

// withoutStalls drops the sorted answers that arrived while a key's read or write stalled: that key's shard may have had no
// leader although other shards had one.
func (j *judge) withoutStalls(answers []int64) []int64 {
	for _, op := range j.ops {
		checker := records[op.Kind].checker
		if op.End-op.Begin > pauseMin && (checker == "expiry" || checker == "registers") {
			first, _ := slices.BinarySearch(answers, op.Begin)
			end, _ := slices.BinarySearch(answers, op.End)
			answers = slices.Delete(answers, first, end)
		}
	}
	return answers
}

// paused is how long at most nobody led between two moments.
func paused(all []pause, from, to int64) int64 {
	first := sort.Search(len(all), func(i int) bool { return all[i].end > from })
	last := sort.Search(len(all), func(i int) bool { return all[i].begin >= to })
	if first >= last {
		return 0
	}
	return all[last-1].sum - all[first].sum + all[first].end - all[first].begin
}

// life is a value with its time to live.
type life struct {
	place  int
	by     int64 // when it was there at the latest; forever: nobody knows
	origin int   // the operation that proves it
}

func (j *judge) checkLives(key string, places []int, pauses []pause) {
	lives := map[string]*life{}
	var changes, reads []int // by Begin
	for _, place := range places {
		op := &j.ops[place]
		if op.Kind == ExpiryRead {
			if op.Outcome == history.OK {
				reads = append(reads, place)
			}
			continue
		}
		if op.Kind == ExpirySet {
			value := op.Input.(Expiring).Value
			if value == "" || lives[value] != nil {
				j.doubt("key %s: the value %q is empty or set twice, so an answer doesn't tell which one it saw", key, value)
				return
			}
			lives[value] = &life{place, latest(op), place}
		}
		if op.Outcome != history.Fail && !(op.Outcome == history.OK && op.Kind == ExpiryChange && !op.Result.(Swapped).Done) {
			changes = append(changes, place)
		}
	}
	for _, place := range reads {
		value := j.ops[place].Result.(Register).Value
		if life := lives[value]; life != nil && j.ops[place].End < life.by {
			life.by, life.origin = j.ops[place].End, place
		}
	}
	ended := slices.Clone(places)
	sort.SliceStable(ended, func(a, b int) bool { return j.ops[ended[a]].End < j.ops[ended[b]].End })
	// What ended before a read began: the newest set, the newest set or change, and the newest answer "nothing".
	next, over, last, gone := 0, -1, -1, -1
	newer := func(place, than int) bool { return than < 0 || j.ops[place].Begin > j.ops[than].Begin }
	for _, place := range reads {
		read := &j.ops[place]
		for ; next < len(ended) && j.ops[ended[next]].End < read.Begin; next++ {
			place := ended[next]
			op := &j.ops[place]
			if op.Outcome != history.OK {
				continue
			}
			if op.Kind == ExpirySet && newer(place, over) {
				over = place
			}
			if (op.Kind == ExpirySet || op.Kind == ExpiryChange && op.Result.(Swapped).Done) && newer(place, last) {
				last = place
			}
			if op.Kind == ExpiryRead && op.Result.(Register).Value == "" && newer(place, gone) {
				gone = place
			}
		}
		value := read.Result.(Register).Value
		if value == "" {
			if last >= 0 {
				j.checkEarly(key, last, place, changes)
			}
			continue
		}
		life := lives[value]
		switch {
		case life == nil:
			j.accuse("phantom", []int{place}, "key %s: %s, which nobody ever set", key, Describe(read))
		case j.ops[life.place].Outcome == history.Fail:
			j.accuse("aborted read", []int{life.place, place}, "key %s: %s, although that was refused", key, Describe(read))
		case j.ops[life.place].Begin > read.End:
			j.accuse("phantom", []int{life.place, place}, "key %s: %s before anybody set it", key, Describe(read))
		case over >= 0 && j.ops[over].Begin > life.by:
			j.accuse("stale read", []int{life.place, over, place}, "key %s: %s, although it had been overwritten", key, Describe(read))
		case gone >= 0 && j.ops[gone].Begin > life.by:
			j.accuse("came back", []int{life.place, life.origin, gone, place}, "key %s: %s, although it had expired", key, Describe(read))
		default:
			j.checkLate(key, life, place, changes, pauses)
		}
	}
}

// checkEarly: nothing was there. Whichever change counted last, the key lives as long as that one says from then on.
func (j *judge) checkEarly(key string, last, read int, changes []int) {
	until, proof := int64(forever), last
	since := j.ops[last].Begin
	for _, place := range changes {
		op := &j.ops[place]
		if op.Begin > j.ops[read].End {
			break
		}
		if latest(op) < since {
			continue
		}
		if ms := op.Input.(Expiring).Milliseconds; ms > 0 {
			if end := max(since, op.Begin) + ms*millisecond; end < until {
				until, proof = end, place
			}
		}
	}
	if early := until - j.ops[read].End; early > earlyMax {
		if until == forever {
			j.accuse("expired early", []int{last, read}, "key %s is gone, although it was set for ever", key)
			return
		}
		j.accuse("expired early", []int{last, proof, read}, "key %s expired %d ms early", key, early/millisecond)
	}
}

// checkLate: a value was there. Was its time over?
func (j *judge) checkLate(key string, life *life, read int, changes []int, pauses []pause) {
	ms := j.ops[life.place].Input.(Expiring).Milliseconds
	from, proof := life.by, life.place
	for _, place := range changes {
		op := &j.ops[place]
		if op.Begin > j.ops[read].End {
			break
		}
		if op.Kind != ExpiryChange || latest(op) < j.ops[life.place].Begin {
			continue
		}
		if op.Outcome == history.Unknown || op.Begin <= from || op.End >= j.ops[read].Begin {
			return // nobody knows which one counted last
		}
		ms, from, proof = op.Input.(Expiring).Milliseconds, op.End, place
	}
	if ms == 0 {
		return
	}
	begin := j.ops[read].Begin
	late := begin - from - ms*millisecond - paused(pauses, from, begin)
	if j.sharded {
		late -= migrationsMax
	}
	if late > lateMax {
		j.accuse("expired late", []int{life.place, proof, read}, "key %s is there %d ms after its time", key, late/millisecond)
	}
}
