package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"flashkv/jepsen/cluster"
	"flashkv/jepsen/nemesis"
	"flashkv/jepsen/workload"
)

const (
	// A gray run is light, because on a saturated machine its latencies would measure the scheduler.
	grayWorkloads = "register,append"
	grayPauseMax  = 400 * time.Millisecond
	// readyLimit is the time for a victim to become ready again after its fault. A crash loop keeps it unready for 60 s.
	readyLimit = 90 * time.Second
)

func grayNames(sharded bool) []string {
	var names []string
	for _, fault := range nemesis.GrayFaults() {
		if sharded || !fault.NeedsSpares {
			names = append(names, fault.Name)
		}
	}
	return names
}

// chooseGray validates the options of a gray run, and prepares the trial for the first of the named faults.
func (t *trial) chooseGray(names []string) error {
	if len(t.faults) > 1 || len(t.hosts) > 0 || t.nodes < nemesis.Replicas || len(names) == 0 {
		return errors.New("gray needs a fault, at least three local nodes, and no other nemesis")
	}
	if err := known("gray fault", names, grayNames(true)); err != nil {
		return err
	}
	for _, fault := range nemesis.GrayFaults() {
		if fault.NeedsSpares && !t.history.Sharded && slices.Contains(names, fault.Name) {
			return fmt.Errorf("%s needs --shards", fault.Name)
		}
		if fault.Name == names[0] {
			t.gray = fault
		}
	}
	if t.gray.NeedsSpares {
		t.nodes = max(t.nodes, nemesis.Replicas+2)
	}
	t.directory += "-" + t.gray.Name
	return nil
}

// runEachGray runs this program once for each fault, so that each has new namespaces and a new cluster.
func runEachGray(names []string, seed int64) int {
	code := exitGood
	var failed []string
	for _, name := range names {
		run := exec.Command(os.Args[0], append(slices.Clone(os.Args[1:]), "--seed", fmt.Sprint(seed), "--fault", name)...)
		run.Stdout, run.Stderr = os.Stdout, os.Stderr
		err := cluster.StartProcess(run)
		if err == nil {
			err = run.Wait()
		}
		if err == nil {
			continue
		}
		failed = append(failed, fmt.Sprintf("%s (%v)", name, err))
		if run.ProcessState.ExitCode() == exitAnomaly {
			code = exitAnomaly
		} else if code == exitGood {
			code = exitInvalid
		}
	}
	for _, failure := range failed {
		fmt.Println("FAILED", failure)
	}
	fmt.Printf("%d of %d gray runs failed, seed %d\n", len(failed), len(names), seed)
	return code
}

// attackGray runs the samplers, which end with the context, and the fault.
func (t *trial) attackGray(ctx context.Context, clients *sync.WaitGroup) error {
	shards, err := t.nemesis.PrepareGray(ctx, t.history.Sharded)
	if err != nil {
		return err
	}
	samplers, err := workload.NewSamplers(t.cluster, t.recorder, shards)
	if err := errors.Join(err, t.cluster.WaitReady(healLimit)); err != nil {
		return err
	}
	for _, sampler := range samplers {
		clients.Add(1)
		go func(sampler workload.Sampler) {
			defer clients.Done()
			sampler.Run(ctx)
		}(sampler)
	}
	if t.history.Gray, err = t.nemesis.RunGray(ctx, t.gray, t.history.Sharded, t.atFollower); err != nil || ctx.Err() != nil {
		return err
	}
	t.length = time.Duration(t.history.Gray.End - t.history.Gray.Begin)
	if err := t.cluster.WaitReady(readyLimit); err != nil {
		t.accuse("unready after the fault", err.Error())
	}
	return nil
}
