package check

import (
	"slices"
	"sort"
	"strings"

	"flashkv/jepsen/history"
)

// feed is what one reader was told, through all its connections.
type feed struct {
	key      string
	prefix   string
	opened   int   // place of its first opening
	from     int64 // everything behind this revision must be told
	to       int64 // up to here
	last     int   // place of who told that
	messages []int // places, with changes
}

// checkFeeds: each feed tells every transaction once, whole, in the order of the log, however often its reader had to go on
// elsewhere. A range at a revision is what the changes until then leave.
func checkFeeds(j *judge, places []int) {
	var writes, ranges []int
	told := map[string][]int{}
	var keys []string
	for _, place := range places {
		op := &j.ops[place]
		switch op.Kind {
		case FeedWrite:
			writes = append(writes, place)
		case FeedRange:
			if op.Outcome == history.OK {
				ranges = append(ranges, place)
			}
		default:
			if op.Outcome != history.OK {
				continue
			}
			if told[op.Key] == nil {
				keys = append(keys, op.Key)
			}
			told[op.Key] = append(told[op.Key], place)
		}
	}
	sort.Strings(keys)
	var feeds []*feed
	for _, key := range keys {
		if feed := j.follow(key, told[key]); feed != nil {
			feeds = append(feeds, feed)
		}
	}
	j.compareFeeds(feeds)
	writers, good := j.writersOf(writes)
	if !good {
		return
	}
	newest := slices.DeleteFunc(slices.Clone(ranges), func(place int) bool { return j.ops[place].Input.(Opening).Revision >= 0 })
	for _, feed := range feeds {
		j.checkTold(feed, writes, writers, newest)
	}
	j.checkRanges(feeds, ranges)
}

// follow goes through what a reader was told: revisions must grow.
func (j *judge) follow(key string, places []int) *feed {
	first := &j.ops[places[0]]
	if first.Kind != FeedOpen {
		j.doubt("feed %s: a message comes before the feed is opened", key)
		return nil
	}
	feed := &feed{key: key, prefix: first.Input.(Opening).Prefix, opened: places[0], from: first.Result.(Revision).Revision}
	feed.to = feed.from
	feed.last = places[0]
	for _, place := range places[1:] {
		op := &j.ops[place]
		if op.Kind == FeedOpen {
			if from := op.Result.(Revision).Revision; from > feed.to {
				j.accuse("feed skipped", []int{feed.last, place}, "feed %s goes on behind %d, but had only told everything up to %d", key, from, feed.to)
				feed.to, feed.last = from, place
			}
			continue
		}
		message := op.Result.(Message)
		if len(message.Changes) == 0 {
			if message.Revision > feed.to {
				feed.to, feed.last = message.Revision, place
			}
			continue
		}
		if message.Revision <= feed.to {
			kind, text := "feed went back", "feed %s tells %d, although it had told everything up to %d"
			if message.Revision == feed.to {
				kind, text = "told twice", "feed %s tells %d again, behind %d"
			}
			j.accuse(kind, []int{feed.last, place}, text, key, message.Revision, feed.to)
			continue
		}
		for _, change := range message.Changes {
			if !strings.HasPrefix(change.Key, feed.prefix) {
				j.accuse("not asked for", []int{feed.opened, place}, "feed %s tells of %s, which is not in %q", key, change.Key, feed.prefix)
				break
			}
		}
		feed.to, feed.last = message.Revision, place
		feed.messages = append(feed.messages, place)
	}
	return feed
}

func (j *judge) message(place int) Message { return j.ops[place].Result.(Message) }

// within leaves the changes that a feed is about.
func within(changes []Change, prefix string) []Change {
	var some []Change
	for _, change := range changes {
		if strings.HasPrefix(change.Key, prefix) {
			some = append(some, change)
		}
	}
	return some
}

// compareFeeds: readers of the same keys are told the same.
func (j *judge) compareFeeds(feeds []*feed) {
	groups := map[string][]*feed{}
	var prefixes []string
	for _, feed := range feeds {
		if groups[feed.prefix] == nil {
			prefixes = append(prefixes, feed.prefix)
		}
		groups[feed.prefix] = append(groups[feed.prefix], feed)
	}
	for _, prefix := range prefixes {
		all := map[int64]int{} // by revision, the first message that told of it
		var revisions []int64
		for _, feed := range groups[prefix] {
			for _, place := range feed.messages {
				message := j.message(place)
				first, known := all[message.Revision]
				if !known {
					all[message.Revision] = place
					revisions = append(revisions, message.Revision)
				} else if !slices.Equal(message.Changes, j.message(first).Changes) {
					j.accuse("feeds disagree", []int{first, place}, "two feeds tell different changes of revision %d", message.Revision)
				}
			}
		}
		slices.Sort(revisions)
		for _, feed := range groups[prefix] {
			next, _ := slices.BinarySearch(revisions, feed.from+1)
			for _, place := range feed.messages {
				revision := j.message(place).Revision
				for ; next < len(revisions) && revisions[next] < revision; next++ {
					j.accuse("left out", []int{all[revisions[next]], place}, "feed %s tells %d, but left out %d, which another one was told",
						feed.key, revision, revisions[next])
				}
				next++
			}
			for ; next < len(revisions) && revisions[next] <= feed.to; next++ {
				j.accuse("left out", []int{feed.opened, all[revisions[next]]}, "feed %s left out %d, which another one was told", feed.key,
					revisions[next])
			}
		}
	}
}

// writersOf finds the transaction of each value.
func (j *judge) writersOf(writes []int) (map[string]int, bool) {
	writers := map[string]int{}
	for _, place := range writes {
		for _, change := range j.ops[place].Input.(Changes).Changes {
			if change.Value == "" {
				continue
			}
			if _, twice := writers[change.Value]; twice {
				j.doubt("%q is written twice, so a feed doesn't tell which one it means", change.Value)
				return nil, false
			}
			writers[change.Value] = place
		}
	}
	return writers, true
}

// checkTold compares a feed with what was written. Newest are the ranges that told the newest revision: what ended before
// one began must be told up to there.
func (j *judge) checkTold(feed *feed, writes []int, writers map[string]int, newest []int) {
	told := map[int]int{} // message of a transaction
	youngest := -1        // message of the transaction that began last, of those told so far
	var youngestWrite int
	for _, place := range feed.messages {
		write, whole := j.writerOf(feed, place, writers)
		if write < 0 {
			continue
		}
		if !whole {
			told[write] = place
			continue
		}
		op := &j.ops[write]
		if first, again := told[write]; again {
			j.accuse("told twice", []int{write, first, place}, "feed %s tells a transaction twice", feed.key)
			continue
		}
		told[write] = place
		switch {
		case op.Outcome == history.Fail:
			j.accuse("aborted read", []int{write, place}, "feed %s tells of a transaction that was refused", feed.key)
		case op.Begin > j.ops[place].End:
			j.accuse("phantom", []int{write, place}, "feed %s tells of a transaction before anybody asked for it", feed.key)
		case youngest >= 0 && latest(op) < j.ops[youngestWrite].Begin:
			j.accuse("wrong order", []int{write, youngestWrite, youngest, place},
				"feed %s tells of a transaction behind one that began only after its end", feed.key)
		}
		if youngest < 0 || op.Begin > j.ops[youngestWrite].Begin {
			youngest, youngestWrite = place, write
		}
	}
	for _, write := range writes {
		op := &j.ops[write]
		if _, met := told[write]; met || op.Outcome != history.OK || op.Begin <= j.ops[feed.opened].End || !sets(op, feed.prefix) {
			continue
		}
		if youngest >= 0 && op.End < j.ops[youngestWrite].Begin {
			j.accuse("left out", []int{write, youngestWrite, youngest}, "feed %s never told %s, but a later transaction", feed.key, Describe(op))
			continue
		}
		after := sort.Search(len(newest), func(i int) bool { return j.ops[newest[i]].Begin > op.End })
		if after < len(newest) && j.ops[newest[after]].Result.(Range).Revision <= feed.to {
			j.accuse("left out", []int{write, newest[after], feed.last}, "feed %s told everything up to %d, but never %s", feed.key, feed.to,
				Describe(op))
		}
	}
}

// sets tells whether a transaction gives a key with this prefix a value. A delete changes nothing when there is no such key,
// so nobody needs to tell it.
func sets(write *history.Op, prefix string) bool {
	return slices.ContainsFunc(within(write.Input.(Changes).Changes, prefix), func(change Change) bool { return change.Value != "" })
}

// writerOf finds the transaction that a message tells of, and whether it is all of it; -1: there is none.
func (j *judge) writerOf(feed *feed, place int, writers map[string]int) (int, bool) {
	changes := j.message(place).Changes
	write := -1
	for _, change := range changes {
		if change.Value == "" {
			continue
		}
		writer, known := writers[change.Value]
		if !known {
			j.accuse("phantom", []int{place}, "feed %s tells that %s became %q, which nobody wrote", feed.key, change.Key, change.Value)
			return -1, false
		}
		if write >= 0 && writer != write {
			j.accuse("mixed transactions", []int{write, writer, place}, "feed %s tells two transactions as one", feed.key)
			return -1, false
		}
		write = writer
	}
	if write < 0 {
		return -1, false // only deletes, which any transaction may have made
	}
	asked := within(j.ops[write].Input.(Changes).Changes, feed.prefix)
	values := map[string]string{}
	for _, change := range changes {
		values[change.Key] = change.Value
	}
	same := len(values) == len(changes)
	for _, change := range asked {
		value, known := values[change.Key]
		same = same && value == change.Value && (known || change.Value == "")
		delete(values, change.Key)
	}
	same = same && len(values) == 0
	if !same {
		j.accuse("torn transaction", []int{write, place}, "feed %s tells %s of a transaction, which was: %s", feed.key, listChanges(changes),
			listChanges(asked))
	}
	return write, same
}

// checkRanges compares ranges at a revision with what a feed told until then.
func (j *judge) checkRanges(feeds []*feed, ranges []int) {
	at := func(place int) Range { return j.ops[place].Result.(Range) }
	sort.SliceStable(ranges, func(a, b int) bool { return at(ranges[a]).Revision < at(ranges[b]).Revision })
	for _, place := range ranges {
		if asked := j.ops[place].Input.(Opening).Revision; asked >= 0 && asked != at(place).Revision {
			j.accuse("wrong past", []int{place}, "revision %d was asked for, and %d told", asked, at(place).Revision)
		}
	}
	for _, feed := range feeds {
		now := map[string]int{} // by key, the message with its last change
		value := func(key string) Change {
			for _, change := range j.message(now[key]).Changes {
				if change.Key == key {
					return change
				}
			}
			return Change{}
		}
		next := 0
		for _, place := range ranges {
			answer, prefix := at(place), j.ops[place].Input.(Opening).Prefix
			if answer.Revision < feed.from || answer.Revision > feed.to || !strings.HasPrefix(prefix, feed.prefix) {
				continue
			}
			for ; next < len(feed.messages) && j.message(feed.messages[next]).Revision <= answer.Revision; next++ {
				for _, change := range j.message(feed.messages[next]).Changes {
					now[change.Key] = feed.messages[next]
				}
			}
			there := map[string]bool{}
			for _, entry := range answer.Entries {
				there[entry.Key] = true
				told, known := now[entry.Key]
				if known && value(entry.Key).Value != entry.Value {
					j.accuse("wrong past", []int{told, place}, "at revision %d %s has %q, but the feed told %q", answer.Revision, entry.Key,
						entry.Value, value(entry.Key).Value)
				} else if !known && entry.Revision > feed.from {
					j.accuse("wrong past", []int{feed.opened, place}, "at revision %d %s has %q, of which the feed told nothing", answer.Revision,
						entry.Key, entry.Value)
				}
			}
			for key, told := range now {
				if !there[key] && strings.HasPrefix(key, prefix) && value(key).Value != "" {
					j.accuse("wrong past", []int{told, place}, "at revision %d %s is missing, but the feed told %q", answer.Revision, key,
						value(key).Value)
				}
			}
		}
	}
}
