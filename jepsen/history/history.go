// Package history is the record of a run: what clients asked and were told, and what was done to the cluster meanwhile.
//
// Times are nanoseconds of one monotonic clock since the run began, so the order of operations is exact.
package history

// Outcome says what is known of an operation.
type Outcome string

const (
	// OK: it happened, and Result is what it answered.
	OK Outcome = "ok"
	// Fail: it certainly did not happen and never will.
	Fail Outcome = "fail"
	// Unknown: it may have happened, may happen later, or never.
	Unknown Outcome = "unknown"
)

// Op is one operation of one client, which has one at a time.
type Op struct {
	Client  int     `json:"client"`
	Node    string  `json:"node"`            // whom the client asked
	Kind    string  `json:"kind"`            // of the workload: "read", "write", "cas", "txn", ...
	Key     string  `json:"key,omitempty"`   // what it is about, when it is one thing
	Input   any     `json:"input,omitempty"` // of the workload's own type
	Result  any     `json:"result,omitempty"`
	Begin   int64   `json:"begin"`
	End     int64   `json:"end"` // of an Unknown one: when the client gave up
	Outcome Outcome `json:"outcome"`
	Error   string  `json:"error,omitempty"`
}

// Event is something that was done to the cluster or seen in it: a fault begins or ends, another node leads.
type Event struct {
	Time  int64    `json:"time"`
	Kind  string   `json:"kind"`            // "kill", "partition", "leader", ...
	Nodes []string `json:"nodes,omitempty"` // whom it concerns
	Ends  bool     `json:"ends,omitempty"`  // it ends what an earlier one of the same kind and nodes began
	Text  string   `json:"text,omitempty"`  // for people
}

// Commit is the values that one command or transaction wrote, as the committed log has them.
type Commit struct {
	Revision int64 `json:"revision"`
	Told     int64 `json:"told"` // when it was read: it was committed before
	Puts     []Put `json:"puts"`
}

// Put gives a key a value.
type Put struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Gray is the fault of a gray run.
type Gray struct {
	Victims     []string     `json:"victims"`  // the nodes that may become unready
	Baseline    int64        `json:"baseline"` // from here to Begin, latencies are the usual ones
	Begin       int64        `json:"begin"`
	End         int64        `json:"end"`
	TermsBefore []int64      `json:"terms_before"` // of each shard; nil: unknown
	TermsAfter  []int64      `json:"terms_after"`
	Expects     Expectations `json:"expects"`
}

// Expectations say what a cluster must do during a gray fault.
type Expectations struct {
	Recovery bool     `json:"recovery"` // clients of ready nodes recover within the limit
	Ready    bool     `json:"ready"`    // nodes other than the victims are ready even before that limit
	Leaders  bool     `json:"leaders"`  // no shard has an election
	Findings []string `json:"findings"` // doctor reports one of these codes about a victim
}

// History is a whole run.
type History struct {
	Workload string            `json:"workload"`
	Nemesis  string            `json:"nemesis"`
	Seed     int64             `json:"seed"`
	Nodes    []string          `json:"nodes"`
	Sharded  bool              `json:"sharded,omitempty"` // keys moved between shards
	Facts    map[string]string `json:"facts,omitempty"`   // versions, options, durations
	Gray     *Gray             `json:"gray,omitempty"`
	Ops      []Op              `json:"ops"`    // by Begin
	Events   []Event           `json:"events"` // by Time
	Log      []Commit          `json:"log"`    // without a gap, beyond the last operation; nil: it could not be read
}

// Anomaly is what no correct cluster could have answered.
type Anomaly struct {
	Kind string `json:"kind"` // "not linearizable", "G1c", "lost", ...
	Text string `json:"text"` // one sentence for people
	Ops  []int  `json:"ops"`  // places in History.Ops of the operations that prove it, in their order
}
