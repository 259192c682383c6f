package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Unlike PTRACE_ATTACH, these send no SIGSTOP, which could stop the other threads too.
const ptraceSeize, ptraceInterrupt = 0x4206, 0x4207

// findThread returns the oldest thread with this name, because a thread inherits the name of its creator.
func (n *Node) findThread(name string) (int, error) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", n.command.Process.Pid)) // The pattern is valid.
	slices.SortStableFunc(paths, func(a, b string) int { return len(a) - len(b) })        // Lexical order becomes numeric.
	for _, path := range paths {
		if text, err := os.ReadFile(path); err == nil && strings.TrimSpace(string(text)) == name {
			return strconv.Atoi(filepath.Base(filepath.Dir(path)))
		}
	}
	return 0, fmt.Errorf("%s has no thread named %s", n.Name, name)
}

// HoldThread stops one thread of a local node, other than the main one, until release is closed or the process exits.
// It returns whether the thread did stop.
func (n *Node) HoldThread(name string, release <-chan struct{}) (bool, error) {
	thread, err := n.findThread(name)
	if err != nil {
		return false, err
	}
	runtime.LockOSThread() // The tracer is a thread, not a process.
	defer runtime.UnlockOSThread()
	for _, request := range []uintptr{ptraceSeize, ptraceInterrupt} {
		if _, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, request, uintptr(thread), 0, 0, 0, 0); errno != 0 {
			return false, fmt.Errorf("cannot trace the thread %s of %s: %w", name, n.Name, errno)
		}
	}
	for hasStopped := false; ; time.Sleep(lookInterval) {
		// A process cannot finish exiting until the tracer has reaped its thread.
		var status syscall.WaitStatus
		changed, err := syscall.Wait4(thread, &status, syscall.WALL|syscall.WNOHANG, nil)
		if err != nil || changed == thread && !status.Stopped() {
			return hasStopped, err
		}
		hasStopped = hasStopped || changed == thread
		select {
		case <-release:
			// ESRCH means that the thread is about to stop or to exit.
			if err := syscall.PtraceDetach(thread); err != syscall.ESRCH {
				return hasStopped, err
			}
		default:
		}
	}
}
