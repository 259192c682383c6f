// jepsen attacks a cluster of real nodes and judges what its clients were told: docs/internals/testing.md. jepsen/run starts it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"flashkv/jepsen/cluster"
	"flashkv/jepsen/history"
	"flashkv/jepsen/nemesis"
	"flashkv/jepsen/workload"
)

// nodesMax leaves room for members that come while others go.
const nodesMax = 9

// Exit codes.
const (
	exitGood    = 0
	exitAnomaly = 1
	exitUsage   = 2
	exitInvalid = 3
)

// A cluster whose members have changed cannot go back to the release before, so these faults exclude each other.
var (
	withoutUpgrade = map[string]bool{"upgrade": true, nemesis.Reshard: true, nemesis.Attrition: true, nemesis.Gray: true}
	withoutMembers = map[string]bool{"member": true, "replace": true, nemesis.Reshard: true, nemesis.Attrition: true, nemesis.Gray: true}
)

func main() { os.Exit(command()) }

func command() int {
	var t trial
	loads := flag.String("workload", "all", "`names` of workloads, with commas: "+words(workload.Names()))
	faults := flag.String("nemesis", "all", "`names` of faults, with commas; none; all; all-reshard, which adds reshard; or all-upgrade, which has upgrade instead of member and replace: "+words(nemesis.Names()))
	seconds := flag.Int("seconds", 100, "how long the cluster is attacked")
	nodes := flag.String("nodes", "3", "how many at the beginning; or `host,host,...`, machines that ssh reaches as root")
	ssh := flag.String("ssh", "ssh -o BatchMode=yes", "the `command` that reaches them")
	flag.Int64Var(&t.seed, "seed", time.Now().Unix()%1000000, "what chance decides by")
	flag.StringVar(&t.programs, "programs", "build/release/bin", "the `folder` with kvnode")
	flag.StringVar(&t.other, "other", "build/release-before/bin", "the `folder` with the build that upgrade changes to")
	flag.BoolVar(&t.leases, "leases", false, "run the nodes with reads = lease")
	flag.BoolVar(&t.noAutopilot, "no-autopilot", false, "run the nodes with autopilot = off")
	grayFaults := flag.String("fault", "all", "with --nemesis gray: `names` of its faults, with commas: "+words(grayNames(true)))
	shards := flag.Bool("shards", false, "with --nemesis gray: split the database over three shards")
	flag.BoolVar(&t.atFollower, "follower", false, "with --nemesis gray: the victim is a follower instead of a leader")
	flag.Parse()
	t.length = time.Duration(*seconds) * time.Second
	if *faults == "all-upgrade" {
		t.faults = choose("all", nemesis.Names(), withoutMembers)
	} else if *faults == "all-reshard" {
		t.faults = append(choose("all", nemesis.Names(), withoutUpgrade), nemesis.Reshard)
	} else {
		t.faults = choose(*faults, nemesis.Names(), withoutUpgrade)
	}
	if !t.leases && strings.HasPrefix(*faults, "all") {
		t.faults = slices.DeleteFunc(t.faults, func(name string) bool { return name == "lease-restart" })
	}
	t.history.Sharded = slices.Contains(t.faults, nemesis.Reshard) || t.isAttrition() || *shards
	isGray := slices.Contains(t.faults, nemesis.Gray)
	if isGray && *loads == "all" {
		*loads = grayWorkloads
	}
	omitted := map[string]bool{workload.Large: true}
	if slices.Contains(t.faults, "upgrade") {
		omitted = workload.OfCollections
	}
	t.workloads = choose(*loads, workload.Names(), omitted)
	t.directory = filepath.Join("build", "jepsen", fmt.Sprintf("seed-%d", t.seed))
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "jepsen: what is %q? --help names the options\n", flag.Arg(0))
		return exitUsage
	}
	err := errors.Join(known("workload", t.workloads, workload.Names()), known("nemesis", t.faults, nemesis.Names()))
	if len(t.workloads) == 0 || *seconds < 1 {
		err = errors.New("a run needs a workload, and at least a second")
	}
	if t.history.Sharded && slices.Contains(t.faults, "upgrade") {
		err = errors.New("older releases have no shards: omit the reshard or the upgrade nemesis")
	}
	if !isGray && (*shards || t.atFollower || *grayFaults != "all") {
		err = errors.New("--fault, --shards and --follower need --nemesis gray")
	}
	if t.noAutopilot && slices.Contains(t.faults, "upgrade") {
		err = errors.New("older releases have no autopilot: omit --no-autopilot or the upgrade nemesis")
	}
	if t.leases && slices.Contains(t.faults, "upgrade") {
		err = errors.New("older releases have no leases: omit --leases or the upgrade nemesis")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		return exitUsage
	}
	if t.nodes, err = strconv.Atoi(*nodes); err != nil {
		t.hosts, t.ssh = list(*nodes), strings.Fields(*ssh)
		t.nodes = len(t.hosts)
	}
	if t.nodes < 1 || t.nodes > nodesMax {
		fmt.Fprintf(os.Stderr, "jepsen: a cluster of %d nodes cannot be made: choose 1 to %d\n", t.nodes, nodesMax)
		return exitUsage
	}
	if t.isAttrition() && (len(t.faults) > 1 || t.nodes <= nemesis.Replicas) {
		fmt.Fprintf(os.Stderr, "jepsen: attrition needs spare nodes and no other fault: use it alone, with --nodes %d or more\n",
			nemesis.Replicas+1)
		return exitUsage
	}
	if isGray {
		names := choose(*grayFaults, grayNames(*shards), nil)
		if err := t.chooseGray(names); err != nil {
			fmt.Fprintln(os.Stderr, "jepsen:", err)
			return exitUsage
		}
		if len(names) > 1 {
			return runEachGray(names, t.seed)
		}
	}
	if len(t.hosts) > 0 {
		t.private = false
	} else if t.private, err = cluster.EnterPrivate("--seed", fmt.Sprint(t.seed)); err != nil {
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		return exitInvalid
	}
	if isGray && t.gray.NeedsLinks && !t.private {
		fmt.Println("SKIPPED faults that cannot be made here:", t.gray.Name)
		return exitGood
	}
	for _, path := range []*string{&t.programs, &t.other, &t.directory} {
		if *path, err = filepath.Abs(*path); err != nil {
			fmt.Fprintln(os.Stderr, "jepsen:", err)
			return exitUsage
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := t.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		return exitInvalid
	}
	return t.tell()
}

func choose(names string, all []string, left map[string]bool) []string {
	switch names {
	case "none":
		return nil
	case "all":
		var chosen []string
		for _, name := range all {
			if !left[name] {
				chosen = append(chosen, name)
			}
		}
		return chosen
	}
	return list(strings.ToLower(names))
}

// list takes words with commas, with or without blanks.
func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func known(what string, names, all []string) error {
	for _, name := range names {
		if !slices.Contains(all, name) {
			return fmt.Errorf("there is no %s %q: choose from %s", what, name, strings.Join(all, ", "))
		}
	}
	return nil
}

func tellEvent(event history.Event) {
	end := ""
	if event.Ends {
		end = " ends"
	}
	fmt.Printf("%6.2f s  %s%s: %s  %s\n", float64(event.Time)/1e9, event.Kind, end, words(event.Nodes), event.Text)
}

// tell prints the result; its last line says what was done.
func (t *trial) tell() int {
	const most = 20
	for at, anomaly := range t.anomalies {
		if at == most {
			fmt.Printf("... and %d more\n", len(t.anomalies)-most)
			break
		}
		fmt.Printf("ANOMALY %s: %s\n", anomaly.Kind, anomaly.Text)
	}
	for _, trouble := range t.troubles {
		fmt.Println("INVALID", trouble)
	}
	if len(t.impossible) > 0 {
		fmt.Println("SKIPPED faults that cannot be made here:", words(t.impossible))
	}
	for _, name := range []string{lookupsFact, writeGapFact, slowdownFact} {
		if fact, exists := t.history.Facts[name]; exists {
			fmt.Printf("%s: %s\n", name, fact)
		}
	}
	fmt.Println("report.html, the history and the logs are in", t.directory)
	code, result := exitGood, "no anomaly"
	if len(t.anomalies) > 0 {
		code, result = exitAnomaly, fmt.Sprintf("%d anomalies", len(t.anomalies))
	} else if len(t.troubles) > 0 {
		code, result = exitInvalid, "invalid"
	}
	fmt.Printf("%s: %v\n", result, t)
	return code
}
