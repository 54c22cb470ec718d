// Package subprocess runs the commands of "mosaik serve" and "mosaik lock". It ends all processes of a command when its
// call is canceled, its lock is lost, or this process dies. It leaves them alone after a normal exit of the command. It also
// starts the [Helper] in which "mosaik lock" runs its node.
//
// On Windows, a job object holds the processes. On other systems, the package finds them in the process table, and a
// watchdog process ends them if this process cannot. A process group would not be enough: programs such as timeout(1)
// leave it, and a command in a separate group cannot share a terminal with the rest of a pipeline or a script.
package subprocess

import (
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	// gracePeriod is the time between SIGTERM and SIGKILL.
	gracePeriod = 5 * time.Second
	// killTimeout limits the wait for killed processes, which may be blocked in the kernel or belong to another user.
	killTimeout = time.Second
	// pollInterval is the time between two checks whether processes have ended. Only a parent gets a notification.
	pollInterval = 50 * time.Millisecond
)

// startOptions configures the start of a command.
type startOptions struct {
	// sharesTerminal lets the command read from the terminal of this process and receive its signals.
	sharesTerminal bool
	// deadline is the time at which the command ends unless the deadline is extended. Zero means never.
	deadline time.Time
}

// wait returns a channel that receives the result of child.Wait.
func wait(child *exec.Cmd) <-chan error {
	exited := make(chan error, 1)
	go func() { exited <- child.Wait() }()
	return exited
}

// exitedNormally reports whether a command has finished by itself, so that its remaining processes are meant to run.
// received holds the signals that this process has received for it. A command can handle any signal but SIGTERM and continue.
func exitedNormally(state *os.ProcessState, received map[os.Signal]bool) bool {
	if state == nil {
		return false
	}
	status, _ := state.Sys().(syscall.WaitStatus)
	interrupted := received[syscall.SIGTERM] || len(received) > 0 && !state.Success()
	return !status.Signaled() && !interrupted
}
