//go:build unix

package subprocess

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// markEnv is the environment variable by which the processes of a command are recognized after their parent has exited.
// It lists the marks of all enclosing commands.
const markEnv = "MOSAIK_COMMAND_IDS"

// tree is a running command with its descendants. It is not safe for concurrent use, except that extend may run during end.
type tree struct {
	*family
	supervisor *Supervisor
	watchdog   *watchdog // nil after expire, or while no watchdog can be started
	group      int       // the process group in which the command started
}

// start starts child under a watchdog.
func (s *Supervisor) start(child *exec.Cmd, opts startOptions) (*tree, error) {
	var o origin
	copy(o.Mark[:], rand.Text())
	child.Env = append(child.Environ(), markEnv+"="+strings.TrimSpace(os.Getenv(markEnv)+" "+string(o.Mark[:])))
	// A shell controls a job through its process group, so in a terminal the command stays in the group of this process.
	hasTerminal, _ := terminalState()
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: !opts.sharesTerminal || !hasTerminal}

	// The watchdog gets the mark first, because this process can die at any time after the start.
	w, err := s.watch(nil, newOrder(o, opts.deadline))
	if err != nil {
		return nil, fmt.Errorf("start the watchdog process: %v", err) // not wrapped, because the command itself may be fine
	}
	if err := child.Start(); err != nil {
		s.putIdle(w)
		return nil, err
	}
	pid := child.Process.Pid
	root, _ := readProcess(pid) // Without its start time, the command is found by its mark and its group.
	o.Pid, o.Start = int64(pid), root.start
	t := &tree{family: newFamily(o), supervisor: s, watchdog: w, group: unix.Getpgrp()}
	if child.SysProcAttr.Setpgid {
		t.group = pid
	}
	t.extend(opts.deadline)
	return t, nil
}

// terminalState reports whether this process has a controlling terminal, and whether it is in the foreground there.
func terminalState() (exists, foreground bool) {
	tty, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, false
	}
	defer unix.Close(tty)
	group, err := unix.IoctlGetInt(tty, unix.TIOCGPGRP)
	return true, err == nil && group == unix.Getpgrp()
}

// extend sets the time at which the watchdog ends the processes. It replaces a watchdog that was killed.
func (t *tree) extend(deadline time.Time) {
	t.watchdog, _ = t.supervisor.watch(t.watchdog, newOrder(t.origin, deadline)) // The next call tries again.
}

// forward passes a signal that this process has received on to the command and its descendants in the same process group.
func (t *tree) forward(s os.Signal) {
	sig := s.(syscall.Signal)
	ownsGroup := t.group != unix.Getpgrp()
	_, foreground := terminalState()
	hasKey := sig == syscall.SIGINT || sig == syscall.SIGQUIT
	sentByTerminal := hasKey && foreground && !ownsGroup
	// The scan also remembers the processes whose parents the signal ends.
	members := t.scan()
	relayed := t.relayed(members)
	for _, p := range members {
		inGroup := p.group == t.group
		if !inGroup && p.pid != int(t.origin.Pid) {
			continue
		}
		if sig == syscall.SIGTERM {
			t.terminated[p.identity] = true
		}
		if !sentByTerminal && !relayed[p.pid] && (!ownsGroup || !inGroup) {
			_ = unix.Kill(p.pid, sig) // The process may have exited.
		}
	}
	if ownsGroup {
		_ = unix.Kill(-t.group, sig) // This also reaches a process that has started since the scan.
	}
}

// expire is like end, but for a command whose deadline may have passed. It leaves the work to the watchdog, which may have
// begun already, so that no process receives SIGTERM twice.
func (t *tree) expire() error {
	w := t.watchdog
	t.watchdog = nil
	if w == nil || w.trigger() != nil {
		return t.end()
	}
	return t.kill()
}

// release leaves the remaining processes alone from here on.
func (t *tree) release() {
	if t.watchdog != nil {
		t.supervisor.putIdle(t.watchdog)
	}
}
