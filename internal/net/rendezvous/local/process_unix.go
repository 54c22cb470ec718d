//go:build linux || darwin

package local

import (
	"errors"
	"os"
	"syscall"
	"time"
)

// pidIsFree reports whether no process has the pid.
func pidIsFree(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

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
