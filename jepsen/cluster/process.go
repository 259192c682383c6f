package cluster

import (
	"os/exec"
	"runtime"
	"syscall"
)

var starts = make(chan func())

func init() {
	go func() {
		// A process is told of the death of the thread that started it, not of the program: so this thread never ends.
		runtime.LockOSThread()
		for start := range starts {
			start()
		}
	}()
}

// StartProcess starts a process that doesn't outlive this program.
func StartProcess(command *exec.Cmd) error {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	result := make(chan error)
	starts <- func() { result <- command.Start() }
	return <-result
}
