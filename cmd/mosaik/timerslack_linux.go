package main

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The timer slack of a thread is the time by which Linux may delay its timeouts. While a Go program is busy, the runtime's
// monitor thread sleeps for 20 µs at a time, which causes many of the context switches of a write with the default slack.
const (
	defaultTimerSlack = 50 * time.Microsecond
	nodeTimerSlack    = time.Millisecond
)

// init runs on the main thread, whose attributes, such as the parent-death signal, must survive the exec.
func init() {
	if timerSlack() == defaultTimerSlack && runsNode() {
		restartWithTimerSlack()
	}
}

// runsNode reports whether the arguments select "mosaik node". Flags may precede the name of a command.
func runsNode() bool {
	if !slices.Contains(os.Args, "node") { // saves building the commands twice
		return false
	}
	cmd, _, err := rootCommand().Find(os.Args[1:])
	return err == nil && cmd.CommandPath() == "mosaik node"
}

func timerSlack() time.Duration {
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0) // zero on an error
	return time.Duration(slack)
}

// restartWithTimerSlack executes the program again in the same process, because a thread needs privileges to change the slack of
// other threads. It returns if that is not possible, which only costs speed.
func restartWithTimerSlack() {
	path, _ := exec.LookPath(os.Args[0]) // unlike /proc/self/exe, it preserves the name of the process
	found, _ := os.Stat(path)
	running, _ := os.Stat("/proc/self/exe")
	if !os.SameFile(found, running) {
		return
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(nodeTimerSlack), 0, 0, 0)
	var files syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	if err != nil || timerSlack() != nodeTimerSlack { // the program must not restart forever
		return
	}
	_ = syscall.Exec(path, os.Args, os.Environ())
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // a failed Exec leaves the inherited limit, which Go had raised
}
