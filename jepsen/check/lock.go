package check

import (
	"sort"

	"flashkv/jepsen/history"
)

// earlyMax is how much earlier than promised a time to live may end: clocks of different leaders don't run alike.
const earlyMax = 100 * millisecond

// checkLocks: each token is larger than all that were given before, and nobody gets a lock that another one certainly has.
// That a paused owner believes it still has the lock is no anomaly: tokens are for that.
func checkLocks(j *judge, places []int) {
	var grants []int // by Begin
	for _, place := range places {
		op := &j.ops[place]
		if op.Input.(Take).Milliseconds <= 0 && op.Kind != LockFree {
			j.doubt("operation %d takes a lock for no time", place)
			return
		}
		if op.Kind == LockTake && op.Outcome == history.OK && op.Result.(Taken).Token != 0 {
			grants = append(grants, place)
		}
	}
	if j.sharded { // Each shard has its own counter, so only the tokens of one lock are ordered.
		keys, groups := j.byKey(grants)
		for _, key := range keys {
			j.checkTokens(groups[key])
		}
	} else {
		j.checkTokens(grants)
	}
	keys, groups := j.byKey(places)
	for _, key := range keys {
		j.checkHolders(key, groups[key])
	}
}

func (j *judge) token(place int) int64 { return j.ops[place].Result.(Taken).Token }

// checkTokens looks at the tokens of all locks.
func (j *judge) checkTokens(grants []int) {
	owners := map[int64]int{}
	ended := append([]int(nil), grants...)
	sort.SliceStable(ended, func(a, b int) bool { return j.ops[ended[a]].End < j.ops[ended[b]].End })
	largest, next := -1, 0
	for _, place := range grants {
		op := &j.ops[place]
		token := j.token(place)
		if other, twice := owners[token]; twice {
			j.accuse("same token", []int{other, place}, "two locks were given with the token %d", token)
			continue
		}
		owners[token] = place
		for ; next < len(ended) && j.ops[ended[next]].End < op.Begin; next++ {
			if largest < 0 || j.token(ended[next]) > j.token(largest) {
				largest = ended[next]
			}
		}
		if largest >= 0 && token < j.token(largest) {
			j.accuse("token went back", []int{largest, place}, "lock %s: the token is %d, although %d had been given before", op.Key,
				token, j.token(largest))
		}
	}
}

// checkHolders looks at one lock: whom it was given to is in the order of the tokens.
func (j *judge) checkHolders(key string, places []int) {
	var grants []int
	asked := map[string][]int{} // by owner, by Begin
	for _, place := range places {
		op := &j.ops[place]
		owner := op.Input.(Take).Owner
		if op.Outcome != history.Fail {
			asked[owner] = append(asked[owner], place)
		}
		if op.Kind == LockTake && op.Outcome == history.OK && op.Result.(Taken).Token != 0 {
			grants = append(grants, place)
		}
	}
	sort.SliceStable(grants, func(a, b int) bool { return j.token(grants[a]) < j.token(grants[b]) })
	for i := 1; i < len(grants); i++ {
		before, now := grants[i-1], grants[i]
		owner := j.ops[before].Input.(Take).Owner
		if owner == j.ops[now].Input.(Take).Owner {
			continue
		}
		if until, proof := j.heldUntil(before, now, asked[owner]); j.ops[now].End < until-earlyMax {
			j.accuse("two holders", []int{before, proof, now}, "lock %s was given to %s, although %s had it for %d ms more", key,
				j.ops[now].Input.(Take).Owner, owner, (until-j.ops[now].End)/millisecond)
		}
	}
	j.checkRenewals(key, grants, places)
}

// heldUntil is the earliest moment at which a lock may have been free again before it was given to another one, and the
// operation that this comes from.
func (j *judge) heldUntil(grant, next int, asked []int) (int64, int) {
	life := func(place int) int64 { return j.ops[place].Begin + j.ops[place].Input.(Take).Milliseconds*millisecond }
	until, proof := life(grant), grant
	for _, place := range asked {
		op := &j.ops[place]
		if place == grant || latest(op) < j.ops[grant].Begin || op.Begin > j.ops[next].End {
			continue
		}
		known := op.Outcome == history.OK
		switch {
		case known && op.Kind == LockTake && (op.Result.(Taken).Token == 0 || j.token(place) < j.token(grant)):
		case known && op.Kind != LockTake && !op.Result.(Held).Held:
		case op.Kind == LockFree:
			return 0, grant
		case known && op.Begin > j.ops[grant].End && op.End < j.ops[next].Begin:
			until, proof = life(place), place
		case life(place) < until:
			until, proof = life(place), place
		}
	}
	return until, proof
}

// checkRenewals finds owners who got more time for a lock that was another's by then.
func (j *judge) checkRenewals(key string, grants, places []int) {
	newest := map[string]int{} // the last grant of an owner, by its place in grants
	for i, place := range grants {
		newest[j.ops[place].Input.(Take).Owner] = i
	}
	for _, place := range places {
		op := &j.ops[place]
		if op.Kind == LockTake || op.Outcome != history.OK || !op.Result.(Held).Held {
			continue
		}
		owner := op.Input.(Take).Owner
		last, ever := newest[owner]
		if !ever || last == len(grants)-1 {
			continue // its own grant may be one that nobody was told of
		}
		if taken := grants[last+1]; j.ops[taken].End < op.Begin && !j.mayHaveTaken(owner, place, places) {
			j.accuse("two holders", []int{grants[last], taken, place}, "lock %s: %s still had it, although it had been given to %s", key,
				owner, j.ops[taken].Input.(Take).Owner)
		}
	}
}

// mayHaveTaken tells whether an owner may have got the lock again, without an answer, before an operation.
func (j *judge) mayHaveTaken(owner string, before int, places []int) bool {
	for _, place := range places {
		op := &j.ops[place]
		if op.Kind == LockTake && op.Outcome == history.Unknown && op.Input.(Take).Owner == owner && op.Begin < j.ops[before].End {
			return true
		}
	}
	return false
}
