package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"flashkv/jepsen/check"
	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
	"flashkv/jepsen/nemesis"
	"flashkv/jepsen/report"
	"flashkv/jepsen/workload"
)

// trial is one run: a cluster, its clients and its nemesis, and the judgement about what they were told.
type trial struct {
	nodes       int
	workloads   []string
	faults      []string
	seed        int64
	length      time.Duration
	programs    string
	other       string // the build for the nemesis "upgrade"
	private     bool
	leases      bool
	hosts       []string // machines elsewhere
	ssh         []string // the command that reaches them
	directory   string
	noAutopilot bool
	gray        *nemesis.GrayFault // nil with any other nemesis
	atFollower  bool

	recorder   *history.Recorder
	cluster    *cluster.Cluster
	nemesis    *nemesis.Nemesis
	impossible []string
	troubles   []string // why the run proves nothing
	anomalies  []history.Anomaly
	counts     map[string]int // of the checkers' anomalies, by kind: only some of them are shown
	history    history.History
	leaseReads atomic.Int64
	prepares   atomic.Int64 // by the participants of cross-shard writes
}

const (
	clientsMin  = 3                     // of each workload
	clientsAll  = 30                    // when that is more
	pauseMax    = 20 * time.Millisecond // between two operations of a client
	healLimit   = 10 * time.Second      // until everybody serves once all faults are over
	searchLimit = time.Minute           // for the order of one key's operations
)

// attritionPauseMax replaces pauseMax. Such a run mostly waits, and a saturated machine would lengthen the write gaps.
const attritionPauseMax = 400 * time.Millisecond

const (
	lookupsFact  = "unknown writes by the log"
	writeGapFact = "longest write gap"
	slowdownFact = "largest slowdown"
)

func (t *trial) isAttrition() bool { return slices.Contains(t.faults, nemesis.Attrition) }

// options are only those that the run needs, because older releases reject them.
func (t *trial) options() []string {
	var options []string
	if t.isAttrition() {
		options = append(options, "--dead-after", fmt.Sprint(nemesis.DeadAfter.Milliseconds()))
	}
	if t.noAutopilot {
		options = append(options, "--autopilot", "off")
	}
	return options
}

// run does all of it. An error says that the trial could not be made at all.
func (t *trial) run(ctx context.Context) error {
	if err := os.RemoveAll(t.directory); err != nil {
		return err
	}
	if err := os.MkdirAll(t.directory, 0o755); err != nil {
		return err
	}
	retention := "16mb"
	if slices.Contains(t.workloads, workload.Large) {
		retention = "256mb" // Otherwise compaction overtakes the copy of the log.
	}
	var err error
	t.cluster, err = cluster.New(cluster.Config{
		Count: t.nodes, Programs: t.programs, Directory: t.directory, Private: t.private, Preload: "tests/cluster",
		Hosts: t.hosts, SSH: t.ssh, Disks: slices.Contains(t.faults, "power-cut"), Retention: retention,
		Leases: t.leases, Options: t.options(), HTTP: t.gray != nil, Threads: t.gray != nil && !t.history.Sharded,
	})
	if err != nil {
		return err
	}
	defer t.cluster.Close()
	if err := t.start(); err != nil {
		return err
	}
	t.recorder = history.NewRecorder()
	t.recorder.Tell = tellEvent
	t.nemesis, t.impossible = nemesis.New(t.cluster, t.recorder, t.seed, t.faults, t.other)
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go t.cluster.WatchLeaders(watching, t.recorder)
	if t.leases {
		go t.cluster.Count(watching, "raft_lease_reads", &t.leaseReads)
	}
	if t.history.Sharded {
		go t.cluster.Count(watching, "cross_shard_prepares", &t.prepares)
	}
	var log *cluster.LogReader
	// Shards have no common log. In a gray run, reading it would add to the latencies.
	if !t.history.Sharded && t.gray == nil {
		log = t.cluster.ReadLog(watching, t.recorder)
	}

	loads, err := t.attack(ctx)
	if err != nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	t.finish(loads)
	if log != nil {
		if t.history.Log, err = log.Finish(healLimit); err != nil {
			t.troubles = append(t.troubles, err.Error())
		}
	}
	stopWatching()
	for _, err := range t.cluster.Stop() {
		t.accuse("process", err.Error())
	}
	t.judge()
	return t.save()
}

func (t *trial) accuse(kind, text string) {
	t.anomalies = append(t.anomalies, history.Anomaly{Kind: kind, Text: text})
}

// attack lets clients work while the nemesis does, for the length of the trial.
func (t *trial) attack(ctx context.Context) ([]workload.Workload, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var loads []workload.Workload
	var clients sync.WaitGroup
	for _, name := range t.workloads {
		load := workload.New(name, t.history.Sharded)
		loads = append(loads, load)
		first := workload.NewClient(t.cluster, t.recorder, t.seed, nil)
		err := load.Prepare(first)
		first.Close()
		if err != nil {
			return nil, err
		}
	}
	pause := pauseMax
	if t.isAttrition() {
		pause = attritionPauseMax
	}
	each := max(clientsMin, clientsAll/len(loads))
	if t.gray != nil {
		pause, each = grayPauseMax, clientsMin
	}
	for at, load := range loads {
		for number := 0; number < each; number++ {
			clients.Add(1)
			client := workload.NewClient(t.cluster, t.recorder, t.seed*1000+int64(at*each+number), nil)
			step := load.Client(client, number)
			go func() {
				defer clients.Done()
				defer client.Close()
				for ctx.Err() == nil {
					step()
					time.Sleep(time.Duration(client.Int63n(int64(pause))))
				}
			}()
		}
	}
	if err := t.nemesis.Prepare(ctx); err != nil {
		t.troubles = append(t.troubles, err.Error())
	}
	if t.isAttrition() {
		if err := t.startProbes(ctx, &clients); err != nil {
			t.troubles = append(t.troubles, err.Error())
		}
	}
	attacking, stop := context.WithTimeout(ctx, t.length)
	defer stop()
	var err error
	if t.gray != nil {
		err = t.attackGray(ctx, &clients)
	} else {
		err = t.nemesis.Run(attacking)
	}
	if err != nil {
		t.troubles = append(t.troubles, err.Error())
	}
	cancel()
	clients.Wait()
	return loads, nil
}

// startProbes writes to each shard through each node, until the context ends.
func (t *trial) startProbes(ctx context.Context, clients *sync.WaitGroup) error {
	list := t.cluster.Shards()
	if len(list.Shards) < 2 {
		return errors.New("the probes cannot start, because no node lists several shards")
	}
	for _, node := range t.cluster.Nodes() {
		for _, probe := range workload.NewProbes(t.cluster, t.recorder, list, node) {
			if err := probe.Begin(); err != nil {
				return err
			}
			clients.Add(1)
			go func(probe workload.Probe) {
				defer clients.Done()
				defer probe.Close()
				for ; ctx.Err() == nil; time.Sleep(workload.ProbePause) {
					probe.Write()
				}
			}(probe)
		}
	}
	return nil
}

// finish demands what a healthy cluster owes, and looks at everything once more through each node.
func (t *trial) finish(loads []workload.Workload) {
	if err := t.cluster.WaitServing(healLimit); err != nil {
		t.accuse("unavailable", err.Error())
		return
	}
	results := make(chan error)
	nodes := t.cluster.Nodes()
	for at, node := range nodes {
		go func(node *cluster.Node, seed int64) {
			client := workload.NewClient(t.cluster, t.recorder, seed, node)
			defer client.Close()
			for _, load := range loads {
				if err := load.Finish(client); err != nil {
					results <- fmt.Errorf("%s: %w", node.Name, err)
					return
				}
			}
			results <- nil
		}(node, t.seed+int64(at))
	}
	for range nodes {
		if err := <-results; err != nil {
			t.accuse("unavailable", err.Error())
		}
	}
	shards := []cluster.Shard{{ID: 0}}
	if t.history.Sharded {
		shards = t.cluster.Shards().Shards
	}
	for _, shard := range shards {
		if err := t.cluster.CompareStates(shard.ID, t.nemesis.Dead, healLimit); err != nil {
			t.accuse("different states", err.Error())
		}
	}
}

// expects tells whether the faults of this run explain an operation's outcome.
func (t *trial) expects(op history.Op) bool {
	if t.history.Sharded && workload.ExpectedOfSharding(op) {
		return true
	}
	return !slices.Equal(t.faults, []string{nemesis.Reshard}) && workload.Expected(op)
}

func (t *trial) judge() {
	t.history.Seed, t.history.Facts = t.seed, map[string]string{"length": t.length.String()}
	t.history.Workload, t.history.Nemesis = words(t.workloads), words(t.faults)
	for _, node := range t.cluster.Nodes() {
		t.history.Nodes = append(t.history.Nodes, node.Name)
	}
	t.recorder.Fill(&t.history)
	for at, op := range t.history.Ops {
		if !t.expects(op) {
			t.anomalies = append(t.anomalies, history.Anomaly{
				Kind: "unexpected error", Text: fmt.Sprintf("%s was answered %s", op.Kind, op.Error), Ops: []int{at},
			})
		}
	}
	verdict := check.History(&t.history, searchLimit)
	t.counts = verdict.Counts
	if verdict.Slowdown != nil {
		t.history.Facts[slowdownFact] = verdict.Slowdown.String()
	}
	if !t.history.Sharded && t.gray == nil {
		t.history.Facts[lookupsFact] = fmt.Sprintf("%d happened, %d did not, %d open", verdict.Lookups.Happened,
			verdict.Lookups.NotHappened, verdict.Lookups.Open)
	}
	if t.isAttrition() {
		t.history.Facts[writeGapFact] = fmt.Sprintf("%v (limit %v)", verdict.WriteGap.Round(time.Millisecond), check.WriteGapMax)
	}
	t.anomalies = append(t.anomalies, verdict.Anomalies...)
	t.troubles = append(t.troubles, verdict.Invalid...)
	t.troubles = append(t.troubles, t.tooLittle()...)
}

// save writes what others may want to look at, and takes away the data of a run in which nothing was wrong.
func (t *trial) save() error {
	file, err := os.Create(filepath.Join(t.directory, "history.json"))
	if err != nil {
		return err
	}
	if err := json.NewEncoder(file).Encode(&t.history); err != nil {
		return err
	}
	if err := t.draw(); err != nil {
		return err
	}
	if err := file.Close(); err != nil || len(t.anomalies)+len(t.troubles) > 0 {
		return err
	}
	return t.cluster.RemoveData()
}

// draw makes the page of the run, and the picture of a failover if there was one.
func (t *trial) draw() error {
	page, err := os.Create(filepath.Join(t.directory, "report.html"))
	if err != nil {
		return err
	}
	defer page.Close()
	if err := report.Write(page, &t.history, check.Verdict{Anomalies: t.anomalies, Invalid: t.troubles, Counts: t.counts}); err != nil {
		return err
	}
	var picture bytes.Buffer
	if err := report.Failover(&picture, &t.history); errors.Is(err, report.ErrNoFailover) {
		return nil
	} else if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(t.directory, "failover.svg"), picture.Bytes(), 0o644)
}

// start lets the older build create a cluster that will return to it, which one of the tested build cannot.
func (t *trial) start() error {
	if !slices.Contains(t.faults, "upgrade") {
		return t.cluster.Start()
	}
	nodes := t.cluster.Nodes()
	tested := nodes[0].Programs
	for _, node := range nodes {
		node.Programs = t.other
	}
	if err := t.cluster.Start(); err != nil {
		return err
	}
	for _, node := range nodes {
		if err := node.Stop(); err != nil {
			return err
		}
		node.Programs = tested
		if err := node.Start(); err != nil {
			return err
		}
		if err := t.cluster.WaitServing(healLimit); err != nil {
			return err
		}
	}
	return nil
}
