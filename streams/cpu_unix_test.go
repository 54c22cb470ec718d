//go:build unix

package streams_test

import (
	"syscall"
	"time"
)

// cpuTime returns the CPU time of the process, which is more reliable than wall time on a shared host.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
