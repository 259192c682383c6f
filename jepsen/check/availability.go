package check

import (
	"time"

	"flashkv/jepsen/history"
)

// WriteGapMax is the longest time for which a probe may get no write acknowledged. With the default election timeout, a
// round of an election takes up to 2 s. This allows for two split votes, and leaves 2 s for a loaded machine.
const WriteGapMax = 8 * time.Second

// checkAvailability measures the time between the acknowledged writes of each probe, from its first attempt to the last
// attempt of any probe. Refusals, timeouts and failed connections, which leave no operation, all count alike.
func checkAvailability(j *judge, places []int) {
	end := j.ops[places[len(places)-1]].Begin
	keys, probes := j.byKey(places)
	for _, key := range keys {
		mine := probes[key]
		last, since := mine[0], j.ops[mine[0]].Begin
		closeGap := func(place int, now int64) {
			gap := time.Duration(now - since)
			j.verdict.WriteGap = max(j.verdict.WriteGap, gap)
			if gap > WriteGapMax {
				j.accuse("writes unavailable", []int{last, place}, "no write to %s was acknowledged for %v from %v on; the limit is %v",
					key, gap.Round(time.Millisecond), time.Duration(since).Round(time.Millisecond), WriteGapMax)
			}
			last, since = place, now
		}
		for _, place := range mine {
			if op := &j.ops[place]; op.Outcome == history.OK {
				closeGap(place, op.End)
			}
		}
		closeGap(mine[len(mine)-1], end)
	}
}
