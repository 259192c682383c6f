package check

import (
	"slices"

	"flashkv/jepsen/history"
)

// Transactions that append to lists, judged as Elle does: a read tells all appends before it in their order. So the order
// of the writes of each list is known, and with it which transaction must come before which. Those dependencies have no
// cycle if the transactions happened one after the other.

// writer is who appended a number to a list.
type writer struct {
	place int
	final bool // no later step of the transaction appends to the list
}

// lists is what the transactions tell about one list.
type lists struct {
	key     string
	writers map[int64]writer
	order   []int64 // the longest that was read
	longest int     // place of that read
	broken  bool    // another read contradicts it; who comes later contradicts one of both anyway
	readers []reader
	at      map[int64]int // place in order of each number; made by checkList
}

// reader is a transaction that read a list before it appended to it itself.
type reader struct {
	place, length int
}

func checkTransactions(j *judge, places []int) {
	places = j.splitPipelines(places)
	all := map[string]*lists{}
	var keys []string
	list := func(key string) *lists {
		if all[key] == nil {
			all[key] = &lists{key: key, writers: map[int64]writer{}, longest: -1}
			keys = append(keys, key)
		}
		return all[key]
	}
	for _, place := range places {
		finals := map[string]int64{}
		for _, step := range j.ops[place].Input.(Txn).Steps {
			if step.Append == 0 {
				continue
			}
			list := list(step.Key)
			if _, twice := list.writers[step.Append]; twice {
				j.doubt("list %s: %d is appended twice, so an answer doesn't tell which one it saw", step.Key, step.Append)
				return
			}
			if before, again := finals[step.Key]; again {
				list.writers[before] = writer{place, false}
			}
			finals[step.Key] = step.Append
			list.writers[step.Append] = writer{place, true}
		}
	}
	for _, place := range places {
		if j.ops[place].Outcome == history.OK {
			j.readLists(place, list)
		}
	}
	for _, key := range keys {
		j.checkList(all[key])
	}
	j.checkCycles(places, keys, all)
}

// splitPipelines replaces each pipeline with a transaction for each of its reads, and appends these to j.ops.
func (j *judge) splitPipelines(places []int) []int {
	var split []int
	j.pipelines = map[int]int{}
	for _, place := range places {
		op := j.ops[place]
		if op.Kind != TxnPipeline || op.Outcome != history.OK {
			split = append(split, place)
			continue
		}
		for _, step := range op.Result.(Txn).Steps {
			read := op
			read.Input, read.Result = Txn{[]Step{{Key: step.Key}}}, Txn{[]Step{step}}
			j.pipelines[len(j.ops)] = place
			split, j.ops = append(split, len(j.ops)), append(j.ops, read)
		}
	}
	return split
}

func (j *judge) precedesInPipeline(from, to int) bool {
	first, isRead := j.pipelines[from]
	second, isAlsoRead := j.pipelines[to]
	return isRead && isAlsoRead && first == second && from < to
}

// readLists looks at one transaction by itself, and notes the lists that it read from others.
func (j *judge) readLists(place int, list func(string) *lists) {
	asked, told := j.ops[place].Input.(Txn).Steps, j.ops[place].Result.(Txn).Steps
	if len(asked) != len(told) {
		j.doubt("operation %d has answers to %d of %d steps", place, len(told), len(asked))
		return
	}
	type view struct {
		read     bool
		list     []int64 // as it must be
		appended []int64 // by this transaction, before it read
	}
	views := map[string]*view{}
	for _, step := range told {
		now := views[step.Key]
		if now == nil {
			now = &view{}
			views[step.Key] = now
		}
		if step.Append != 0 {
			if now.read {
				now.list = append(slices.Clip(now.list), step.Append)
			} else {
				now.appended = append(now.appended, step.Append)
			}
			continue
		}
		if now.read && !slices.Equal(now.list, step.List) ||
			!now.read && (len(step.List) < len(now.appended) || !slices.Equal(now.appended, step.List[len(step.List)-len(now.appended):])) {
			j.accuse("internal", []int{place}, "list %s: a transaction doesn't see what it did or read itself: %s", step.Key,
				Describe(&j.ops[place]))
			continue
		}
		if !now.read {
			list := list(step.Key)
			others := len(step.List) - len(now.appended)
			list.readers = append(list.readers, reader{place, others})
			j.checkRead(list, place, step.List[:others])
			j.extend(list, place, step.List)
		}
		now.read, now.list = true, step.List
	}
}

// checkRead judges the end of what a transaction saw of others: the rest is in the order of the list, which is judged once.
func (j *judge) checkRead(list *lists, place int, seen []int64) {
	if len(seen) == 0 {
		return
	}
	last := seen[len(seen)-1]
	writer, known := list.writers[last]
	switch {
	case !known:
		j.accuse("phantom", []int{place}, "list %s: %d was read, but nobody ever appended it", list.key, last)
	case j.ops[writer.place].Outcome == history.Fail:
		j.accuse("G1a", []int{writer.place, place}, "list %s: %d was read, although the transaction that appended it was refused",
			list.key, last)
	case !writer.final && writer.place != place:
		j.accuse("G1b", []int{writer.place, place}, "list %s: a read ends with %d, in the middle of the transaction that appended it",
			list.key, last)
	}
}

// extend keeps the longest list that was read. Every other one must be its beginning.
func (j *judge) extend(list *lists, place int, seen []int64) {
	short, long := seen, list.order
	if len(short) > len(long) {
		short, long = long, short
	}
	if !slices.Equal(short, long[:len(short)]) {
		if list.broken {
			return
		}
		list.broken = true
		j.accuse("incompatible order", []int{list.longest, place}, "list %s: two transactions read it in different orders", list.key)
		return
	}
	if len(seen) > len(list.order) {
		list.order, list.longest = seen, place
	}
}

// checkList judges the order in which a list was written.
func (j *judge) checkList(list *lists) {
	list.at = map[int64]int{}
	aborted := -1 // place of a refused transaction that the list has something of
	for i, value := range list.order {
		if _, twice := list.at[value]; twice {
			j.accuse("duplicate", []int{list.longest}, "list %s: %d is there twice", list.key, value)
		}
		list.at[value] = i
		writer, known := list.writers[value]
		switch {
		case !known:
			if i < len(list.order)-1 {
				j.accuse("phantom", []int{list.longest}, "list %s: %d was read, but nobody ever appended it", list.key, value)
			}
		case j.ops[writer.place].Outcome == history.Fail:
			aborted = writer.place
		case aborted >= 0:
			j.accuse("dirty update", []int{aborted, writer.place, list.longest},
				"list %s: %d was appended to what a refused transaction had left", list.key, value)
			aborted = -1
		}
	}
}

// checkCycles builds the dependencies and looks for cycles.
func (j *judge) checkCycles(places []int, keys []string, all map[string]*lists) {
	// A transaction happened if it was acknowledged, or if somebody saw something of it.
	happened := map[int]bool{}
	for _, place := range places {
		happened[place] = j.ops[place].Outcome == history.OK
	}
	for _, key := range keys {
		for _, value := range all[key].order {
			if writer, known := all[key].writers[value]; known && j.ops[writer.place].Outcome != history.Fail {
				happened[writer.place] = true
			}
		}
	}
	graph := newGraph()
	for _, place := range places {
		if happened[place] {
			graph.add(place)
		}
	}
	for k, key := range keys {
		list := all[key]
		place := func(i int) int { // of who appended the i-th number; -1: nobody that counts
			if writer, known := list.writers[list.order[i]]; known && happened[writer.place] {
				return writer.place
			}
			return -1
		}
		for i := 1; i < len(list.order); i++ {
			graph.link(place(i-1), place(i), overwrites, k)
		}
		ahead := map[int]dependency{} // who comes before all that nobody saw
		if len(list.order) > 0 {
			ahead[place(len(list.order)-1)] = overwrites
		}
		for _, reader := range list.readers {
			if reader.length > len(list.order) {
				continue // of an order that was accused already
			}
			if reader.length > 0 {
				graph.link(place(reader.length-1), reader.place, reads, k)
			}
			if reader.length < len(list.order) {
				graph.link(reader.place, place(reader.length), misses, k)
			} else {
				ahead[reader.place] = misses
			}
		}
		linkUnseen(graph, k, ahead, list.unseen(happened))
	}
	graph.linkTime(j, places)
	for _, place := range places {
		if j.precedesInPipeline(place, place+1) {
			graph.link(place, place+1, ends, 0)
		}
	}
	for _, found := range graph.cycles() {
		found.tighten(func(from, to int) []link { return j.linksOf(from, to, keys, all) })
		j.accuse(found.name, found.places, "%s", found.text(keys))
	}
}

// unseen has the transactions that appended something which nobody saw.
func (l *lists) unseen(happened map[int]bool) []int {
	var places []int
	for value, writer := range l.writers {
		if _, seen := l.at[value]; !seen && happened[writer.place] {
			places = append(places, writer.place)
		}
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// linkUnseen: what nobody saw was appended behind all that somebody saw, so each transaction ahead comes before each unseen
// one. Two nodes stand for that moment, since there may be many of both. One transaction may be on both sides: it must not
// seem to come before itself.
func linkUnseen(graph *graph, key int, ahead map[int]dependency, unseen []int) {
	if len(unseen) == 0 {
		return
	}
	toAll, toOthers := graph.add(-1), graph.add(-1)
	both := -1
	for _, place := range unseen {
		graph.linkNode(toAll, graph.node(place), overwrites, key)
		kind, ahead := ahead[place]
		switch {
		case !ahead:
			graph.linkNode(toOthers, graph.node(place), overwrites, key)
		case both < 0:
			both = place
			graph.linkNode(graph.node(place), toOthers, kind, key)
		default:
			graph.linkNode(graph.node(place), toOthers, kind, key)
			graph.link(place, both, kind, key)
			graph.link(both, place, misses, key)
		}
	}
	for place, kind := range ahead {
		if _, isBoth := slices.BinarySearch(unseen, place); !isBoth && place >= 0 {
			graph.linkNode(graph.node(place), toAll, kind, key)
		}
	}
}

// linksOf has every reason why one transaction must come before another one, also when others are between them.
func (j *judge) linksOf(from, to int, keys []string, all map[string]*lists) []link {
	var links []link
	for k, key := range keys {
		list := all[key]
		one, other := j.spotOf(from, list), j.spotOf(to, list)
		if one.first >= 0 && one.last < other.first {
			links = append(links, link{overwrites, k})
		}
		if one.last >= 0 && one.last < other.read {
			links = append(links, link{reads, k})
		}
		if one.read >= 0 && other.first >= one.read {
			links = append(links, link{misses, k})
		}
	}
	if latest(&j.ops[from]) < j.ops[to].Begin || j.precedesInPipeline(from, to) {
		links = append(links, link{ends, 0})
	}
	return links
}

// spot is where a transaction stands in a list; -1: nowhere.
type spot struct {
	first, last int // of what it appended; what nobody saw stands behind the end
	read        int // how much of the list it saw
}

func (j *judge) spotOf(place int, list *lists) spot {
	spot := spot{-1, -1, -1}
	for _, step := range j.ops[place].Input.(Txn).Steps {
		if step.Key != list.key || step.Append == 0 {
			continue
		}
		at, seen := list.at[step.Append]
		if !seen {
			at = len(list.order)
		}
		if spot.first < 0 {
			spot.first = at
		}
		spot.last = at
	}
	if i := slices.IndexFunc(list.readers, func(reader reader) bool { return reader.place == place }); i >= 0 {
		spot.read = list.readers[i].length
	}
	return spot
}
