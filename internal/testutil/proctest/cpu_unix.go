//go:build unix

package proctest

import (
	"syscall"
	"testing"
	"time"
)

// CPUTime returns the user and system CPU time that the test binary has used.
func CPUTime(t testing.TB) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
