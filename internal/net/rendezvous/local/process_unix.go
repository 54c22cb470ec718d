//go:build linux || darwin

package local

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
)

// thisProcess identifies the current process.
var thisProcess = sync.OnceValue(func() process {
	p := process{PID: os.Getpid(), Namespace: pidNamespace()}
	if p.Namespace != "" {
		_, p.StartTime, _ = inspect(p.PID)
	}
	return p
})

// exited reports whether the process is known to have exited. It returns false if that is uncertain.
func (p process) exited() bool {
	if !p.local() {
		return false
	}
	if errors.Is(syscall.Kill(p.PID, 0), syscall.ESRCH) {
		return true
	}
	exited, startTime, err := inspect(p.PID)
	return err == nil && (exited || p.StartTime != "" && startTime != p.StartTime)
}

// running reports whether the process is known to be running. It returns false if that is uncertain.
func (p process) running() bool {
	if !p.local() || p.StartTime == "" {
		return false
	}
	exited, startTime, err := inspect(p.PID)
	return err == nil && !exited && startTime == p.StartTime
}

// local reports whether the pid is valid in this process's PID namespace.
func (p process) local() bool {
	return p.PID > 0 && p.Namespace != "" && p.Namespace == thisProcess().Namespace
}

// lockTimeout bounds the wait for a directory lock. The lock is held only briefly unless its holder is suspended.
const lockTimeout = time.Second

// lock takes an advisory lock on dir until unlock is called. It is best effort: after an error or a timeout, the caller
// proceeds without the lock.
func lock(dir string) (unlock func()) {
	d, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	for end := time.Now().Add(lockTimeout); ; time.Sleep(time.Millisecond) {
		err := syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err != syscall.EWOULDBLOCK && err != syscall.EINTR || time.Now().After(end) {
			return func() { d.Close() } // closing releases the lock
		}
	}
}
