//go:build unix

package subprocess

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// killGroupOnCancel configures c to run in a new process group, and to kill that group when c's context is canceled.
func killGroupOnCancel(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
}

// EnableSignalForwarding prepares c for [ForwardSignal] and [Signal]. If this process is in the foreground of a
// terminal, the child stays in the same process group so that it can read from the terminal. Otherwise the child gets a
// new process group, so that signals also reach its descendants.
func EnableSignalForwarding(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: !isForeground()}
	setParentDeathSignal(c.SysProcAttr)
}

// isForeground reports whether this process is in the foreground process group of a terminal.
func isForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// ForwardSignal forwards a signal that this process received to the child. If both are in the terminal's foreground
// process group, the child has already received SIGINT and SIGHUP from the terminal, so only SIGTERM is forwarded.
func ForwardSignal(c *exec.Cmd, s os.Signal) {
	if c.SysProcAttr.Setpgid || s == syscall.SIGTERM {
		Signal(c, s)
	}
}

// Signal sends s to the child, or to the child's process group if it has a separate group. It ignores errors,
// because the child may already have exited.
func Signal(c *exec.Cmd, s os.Signal) {
	pid := c.Process.Pid
	if c.SysProcAttr.Setpgid {
		_ = syscall.Kill(-pid, s.(syscall.Signal))
	} else {
		_ = c.Process.Signal(s)
	}
}
