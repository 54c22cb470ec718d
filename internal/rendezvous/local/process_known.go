//go:build linux || darwin

package local

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
)

// thisProcess names the running process.
var thisProcess = sync.OnceValue(func() process {
	p := process{PID: os.Getpid(), Space: space()}
	if p.Space != "" {
		_, p.Born, _ = look(p.PID)
	}
	return p
})

// gone reports whether the process is known to have ended. When in doubt it has not.
func (p process) gone() bool {
	if !p.local() {
		return false
	}
	if errors.Is(syscall.Kill(p.PID, 0), syscall.ESRCH) {
		return true
	}
	ended, born, err := look(p.PID)
	return err == nil && (ended || p.Born != "" && born != p.Born)
}

// lives reports whether the process is known to run. When in doubt it does not.
func (p process) lives() bool {
	if !p.local() || p.Born == "" {
		return false
	}
	ended, born, err := look(p.PID)
	return err == nil && !ended && born == p.Born
}

// local reports whether the number of the process means something here.
func (p process) local() bool { return p.PID > 0 && p.Space != "" && p.Space == thisProcess().Space }

// lockWait bounds the wait for a lock, which is held for a moment, unless its process was stopped in that moment.
const lockWait = time.Second

// lock keeps other processes from locking the directory until unlock is called. If it cannot be locked there is no lock.
func lock(dir string) (unlock func()) {
	d, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	for end := time.Now().Add(lockWait); ; time.Sleep(time.Millisecond) {
		err := syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err != syscall.EWOULDBLOCK && err != syscall.EINTR || time.Now().After(end) {
			return func() { d.Close() } // which unlocks it
		}
	}
}
