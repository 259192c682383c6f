package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"flashkv/jepsen/resp"
)

const (
	clientPort = 6379
	peerPort   = 7379
	httpPort   = 8379
	stopLimit  = 20 * time.Second
)

// Small files, so that sealing, compaction and receiving a base happen in every run.
var ordinary = []string{
	"--segment-size", "256kb", "--max-value", "64kb", "--check-interval", "5000",
}

// The nodes listen beyond loopback, without TLS and users. It is a variable, since the release before refuses the option.
const insecure = "KVNODE_INSECURE=yes"

// trouble is what no log may hold.
var trouble = []string{
	"ERROR: AddressSanitizer", "runtime error:", "kvnode: bug:", "WARNING: ThreadSanitizer", "Segmentation fault",
}

// Node is one kvnode.
type Node struct {
	Name      string
	Programs  string // the folder with its kvnode; a start reads it
	cluster   *Cluster
	machine   *machine
	directory string
	options   []string
	outside   bool
	command   *exec.Cmd
	ended     chan struct{} // closed when the process has ended
}

// ClientAddress is where clients reach it.
func (n *Node) ClientAddress() string { return fmt.Sprintf("%s:%d", n.machine.address, clientPort) }

// PeerAddress is where other nodes reach it.
func (n *Node) PeerAddress() string { return fmt.Sprintf("%s:%d", n.machine.address, peerPort) }

// LogPath is the file with all that it printed.
func (n *Node) LogPath() string { return filepath.Join(n.directory, "kvnode.log") }

func (n *Node) dataPath() string {
	if n.machine.remote != "" {
		return filepath.Join(n.machine.remote, "data")
	}
	if n.cluster.hasDisks {
		return filepath.Join(n.diskPath(), "data")
	}
	return filepath.Join(n.directory, "data")
}

// Start starts its process.
func (n *Node) Start() error { return n.StartWith() }

// StartWith starts its process with more options, which the next start forgets.
func (n *Node) StartWith(options ...string) error {
	if n.Runs() {
		return fmt.Errorf("%s runs already", n.Name)
	}
	log, err := os.OpenFile(n.LogPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	program := filepath.Join(n.Programs, "kvnode")
	if n.machine.remote != "" {
		if program, err = n.machine.upload(n.Programs); err != nil {
			return err
		}
	}
	arguments := append([]string{
		program, "--name", n.Name, "--data", n.dataPath(),
		"--client", n.ClientAddress(), "--peer", n.PeerAddress(), "--http", n.httpAddress(),
		"--retention", n.cluster.config.Retention,
	}, ordinary...)
	arguments = append(arguments, n.cluster.config.Options...)
	if n.cluster.config.Leases {
		arguments = append(arguments, "--reads", "lease")
	}
	// One node serves its clients by workers. Programs of the release before do not know the option.
	if (n.Name == "node2" || n.cluster.config.Threads) && n.Programs == n.cluster.config.Programs {
		arguments = append(arguments, "--io-threads", "3")
	} else if n.Programs == n.cluster.config.Programs {
		arguments = append(arguments, "--handoff-after", "2") // The workloads' runs on one shard are short.
	}
	arguments = append(append(arguments, n.options...), options...)
	if n.machine.remote != "" {
		arguments = n.machine.detached(append([]string{"env", insecure}, arguments...))
	}
	command := n.machine.command(arguments...)
	command.Stdout, command.Stderr = log, log
	if command.Env, err = n.environment(); err != nil {
		return err
	}
	command.Env = append(command.Env, insecure)
	// The network is entered by the process that becomes kvnode, so it can be signalled by this id.
	if err := StartProcess(command); err != nil {
		return fmt.Errorf("%s: %w", n.Name, err)
	}
	ended := make(chan struct{})
	n.command, n.ended = command, ended
	go func() {
		_ = command.Wait() // ProcessState has the result.
		close(ended)
	}()
	return nil
}

// Wipe takes everything from the disk of a node that doesn't run.
func (n *Node) Wipe() error {
	_, err := n.machine.run("", "rm", "-rf", n.dataPath())
	return err
}

// Join lets a node with an empty directory ask the cluster to be let in when it is started.
func (n *Node) Join(by *Node) { n.options = []string{"--join", by.ClientAddress()} }

// Runs tells whether its process exists, paused or not.
func (n *Node) Runs() bool {
	if n.command == nil {
		return false
	}
	select {
	case <-n.ended:
		return false
	default:
		return true
	}
}

func (n *Node) signal(which syscall.Signal) error {
	if !n.Runs() {
		return fmt.Errorf("%s does not run", n.Name)
	}
	if n.machine.remote != "" {
		return n.machine.signal(which)
	}
	return n.command.Process.Signal(which)
}

// Crash sends its process SIGKILL. It returns whether there was one.
func (n *Node) Crash() bool { return n.signal(syscall.SIGKILL) == nil }

// Kill is Crash, and waits until the process has ended.
func (n *Node) Kill() bool {
	if !n.Crash() {
		return false
	}
	<-n.ended
	return true
}

// EndBy sends its process a fatal signal, and waits until it has ended.
func (n *Node) EndBy(which syscall.Signal) error {
	if err := n.signal(which); err != nil {
		return err
	}
	_, err := n.WaitEnd(stopLimit)
	return err
}

// Pause stops its process where it is, until Resume.
func (n *Node) Pause() error { return n.signal(syscall.SIGSTOP) }

// Resume lets a paused process go on.
func (n *Node) Resume() error { return n.signal(syscall.SIGCONT) }

// Stop ends its process in the ordinary way.
func (n *Node) Stop() error {
	if err := n.signal(syscall.SIGTERM); err != nil {
		return err
	}
	code, err := n.WaitEnd(stopLimit)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s was asked to stop and ended with code %d; its log is %s", n.Name, code, n.LogPath())
	}
	return err
}

// WaitEnd waits until its process has ended, and returns the exit code.
func (n *Node) WaitEnd(limit time.Duration) (int, error) {
	select {
	case <-n.ended:
		return n.command.ProcessState.ExitCode(), nil
	case <-time.After(limit):
		return 0, fmt.Errorf("%s did not end within %v; its log is %s", n.Name, limit, n.LogPath())
	}
}

// Ask sends it a command on a connection of its own.
func (n *Node) Ask(limit time.Duration, args ...any) (any, error) {
	conn, err := resp.Dial(n.ClientAddress(), limit)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Call(args...)
}

// Status is what a node says of itself.
type Status struct {
	Leads   bool
	Term    int64
	Applied int64
	Health  string
}

// Status asks for it.
func (n *Node) Status(limit time.Duration) (Status, error) {
	reply, err := n.Ask(limit, "KV.STATUS")
	if err != nil {
		return Status{}, err
	}
	return readStatus(reply)
}

func readStatus(reply any) (Status, error) {
	fields := resp.Fields(reply)
	term, termErr := strconv.ParseInt(fields["term"], 10, 64)
	applied, appliedErr := strconv.ParseInt(fields["applied"], 10, 64)
	status := Status{Leads: fields["role"] == "leader", Term: term, Applied: applied, Health: fields["health"]}
	return status, firstError(termErr, appliedErr)
}

// logTrouble finds what no log may hold.
func (n *Node) logTrouble() error {
	file, err := os.Open(n.LogPath())
	if errors.Is(err, os.ErrNotExist) {
		return nil // It was never started.
	}
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		for _, word := range trouble {
			if strings.Contains(lines.Text(), word) {
				return fmt.Errorf("%s says: %s", n.LogPath(), lines.Text())
			}
		}
	}
	return lines.Err()
}
