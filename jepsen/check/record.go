package check

// What the workloads record: for each kind of operation the type of its Input and of its Result.
//
// A history may mix the kinds of several workloads; each operation is judged by the checker that its kind belongs to.
// Values, members and the numbers that transactions append are unique in a run: an answer then tells which write it saw.
// An operation whose Outcome isn't ok has no Result.

// Registers: a key that clients read, write and swap. Op.Key names it. A key gets about 200 operations, then another
// one takes its place; that bounds what the checker has to try.
const (
	RegisterRead  = "register read"  // Input nil, Result Register
	RegisterWrite = "register write" // Input Write, Result nil
	RegisterSwap  = "register swap"  // Input Swap, Result Swapped
)

// Write gives a register a value; the empty one deletes the key.
type Write struct {
	Value string `json:"value"`
}

// Register is what a read saw. No value: there is no such key.
type Register struct {
	Value    string `json:"value"`
	Revision int64  `json:"revision,omitempty"` // of the last change, when the command tells it
}

// Swap puts New in the place of Old, or does nothing when the register has another value. Empty: no such key.
type Swap struct {
	Old string `json:"old"`
	New string `json:"new"`
}

// Swapped tells whether a swap found what it expected.
type Swapped struct {
	Done bool `json:"done"`
}

// Counters: Op.Key names one, which begins at 0. They take turns as registers do.
const (
	CounterAdd  = "counter add"  // Input Add, Result Count
	CounterRead = "counter read" // Input nil, Result Count
)

// Add is by how much a counter grows; more than 0.
type Add struct {
	By int64 `json:"by"`
}

// Count is what a counter had after an addition, or when it was read.
type Count struct {
	Value int64 `json:"value"`
}

// Exactly once: additions to a counter that clients send again, to any node. Each sending is an operation of its own,
// with the same Once. Op.Key names the counter, which nothing else changes.
const (
	OnceAdd  = "once add"  // Input Once, Result Count
	OnceRead = "once read" // Input nil, Result Count
)

// Once names an addition that may be sent several times.
type Once struct {
	ID       string `json:"id"` // of the client, as the cluster knows it
	Sequence int64  `json:"sequence"`
	By       int64  `json:"by"`
}

// Large transactions: Op.Key names a counter of many keys. One transaction increments each of them LargeRounds times.
const (
	LargeAdd    = "large add"  // Input nil, Result Span
	LargeRead   = "large read" // Input nil, Result Span
	LargeRounds = 30
)

// Span has the lowest and the highest value among the keys that an operation saw.
type Span struct {
	Low  int64 `json:"low"`
	High int64 `json:"high"`
}

// Sets: members are added and all of them read; nothing is removed. Op.Key names the set.
const (
	SetAdd  = "set add"  // Input Member, Result nil
	SetRead = "set read" // Input nil, Result Members
)

// Member is added to a set once in a run.
type Member struct {
	Value string `json:"value"`
}

// MemberKey is the key that stands for a member.
func MemberKey(set, member string) string { return set + "/" + member }

// Members are all that a set has, in any order.
type Members struct {
	Values []string `json:"values"`
}

// Queues: jobs are taken in the order in which they were pushed. Op.Key names the queue. They take turns as registers do.
const (
	QueuePush = "queue push" // Input Job, Result nil
	QueueTake = "queue take" // Input nil, Result Job
	// QueuePop is a take by BLPOP. If its client disconnects before the reply, the node pushes the job back.
	QueuePop = "queue blocking pop" // Input nil, Result Job
)

// Job is pushed once in a run. No value: the queue was empty.
type Job struct {
	Value string `json:"value"`
}

// Transactions that read lists and append to them. Op.Key is empty.
const (
	TxnAppend = "txn" // Input Txn, Result Txn: the same steps, with the lists that the reads saw
	// These only read, and are recorded alike. Each has its own kind so that a run must have enough of each.
	TxnMGet      = "mget"
	TxnSearch    = "search"
	TxnAggregate = "aggregate"
	TxnPipeline  = "read pipeline" // Its steps happen in their order, but not at one moment.
)

// Txn is a transaction: its steps happen in this order at one moment, or not at all.
type Txn struct {
	Steps []Step `json:"steps"`
}

// Step appends to a list, or reads it: Append is 0 then. No number is appended to a list twice.
type Step struct {
	Key    string  `json:"key"`
	Append int64   `json:"append,omitempty"`
	List   []int64 `json:"list,omitempty"` // of a read that was answered
}

// Bank: money moves between accounts. Op.Key is empty.
const (
	BankOpen     = "bank open"     // Input Balances, Result nil: once, before all others, and acknowledged
	BankTransfer = "bank transfer" // Input Transfer, Result Swapped: not done when there was too little
	BankRead     = "bank read"     // Input nil, Result Balances: all accounts at one moment
)

// Transfer moves money, unless the first account has less.
type Transfer struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Amount int64  `json:"amount"`
}

// Balances has every account.
type Balances struct {
	Of map[string]int64 `json:"of"`
}

// Locks with fencing tokens. Op.Key names the lock.
const (
	LockTake  = "lock take"  // Input Take, Result Taken
	LockRenew = "lock renew" // Input Take, Result Held
	LockFree  = "lock free"  // Input Take, Result Held; its Milliseconds mean nothing
)

// Take asks for a lock, or for more time. An owner is of one client and one attempt: it never returns with another one.
type Take struct {
	Owner        string `json:"owner"`
	Milliseconds int64  `json:"ms"` // to live, from when the cluster grants it
}

// Taken has the fencing token; 0: the lock is another's.
type Taken struct {
	Token int64 `json:"token"`
}

// Held tells whether the owner still had the lock.
type Held struct {
	Held bool `json:"held"`
}

// Feeds: clients write, others are told every change. For writes Op.Key is empty, otherwise it names the feed: a reader
// that goes on from where it was, through all its connections. One that was overtaken goes on under another name. A run ends
// with a range at the newest revision, and readers who wait for that: it proves what they must have been told.
const (
	FeedWrite   = "feed write"   // Input Changes, Result nil: one transaction
	FeedOpen    = "feed open"    // Input Opening, Result Revision: a connection begins to tell, behind this revision
	FeedMessage = "feed message" // Input nil, Result Message; Begin is the End of the message or opening before it
	FeedRange   = "feed range"   // Input Opening, Result Range: the keys as they were at a revision
)

// Changes are made by one transaction.
type Changes struct {
	Changes []Change `json:"changes"`
}

// Change gives a key a value, or deletes it when that is empty.
type Change struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Revision int64  `json:"revision,omitempty"` // as the feed told it
}

// Opening says what a feed or a range is about.
type Opening struct {
	Prefix   string `json:"prefix"`   // of the keys
	Revision int64  `json:"revision"` // of a feed: from behind which; of a range: at which. -1: the newest
}

// Revision is where a feed begins.
type Revision struct {
	Revision int64 `json:"revision"`
}

// Message is one message of a feed. Without changes it says that everything up to its revision was told.
type Message struct {
	Revision int64    `json:"revision"`
	Changes  []Change `json:"changes,omitempty"`
}

// Range is all keys with a prefix at a revision.
type Range struct {
	Revision int64    `json:"revision"`
	Entries  []Change `json:"entries"` // with the revision of each key's last change
}

// Probes: each is one client that writes throughout the run. Op.Key names it.
const (
	ProbeWrite = "probe write" // Input nil, Result nil
)

// Samplers of a gray run: each stays with one node, and also records its failures to connect. Input is nil.
const (
	GraySample = "gray sample" // Result nil; Op.Key names the request, and is the same through all nodes
	GrayReady  = "gray ready"  // Result nil; OK if /readyz returned 200
	GrayDoctor = "gray doctor" // Result []Finding
)

// Finding is a problem that KV.DOCTOR reports.
type Finding struct {
	Code   string `json:"code"`
	Member string `json:"member"`
}

// Expiry: keys that are set for some time. Op.Key names the key.
const (
	ExpirySet    = "expiry set"    // Input Expiring, Result nil
	ExpiryChange = "expiry change" // Input Expiring without a value, Result Swapped: whether there was such a key
	ExpiryRead   = "expiry read"   // Input nil, Result Register
)

// Expiring is a value and how long it lives.
type Expiring struct {
	Value        string `json:"value,omitempty"`
	Milliseconds int64  `json:"ms"` // 0: for ever
}
