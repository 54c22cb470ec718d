package proctest

import (
	"testing"
	"time"

	"golang.org/x/sys/windows"
)

// CPUTime returns the user and system CPU time that the test binary has used.
func CPUTime(t testing.TB) time.Duration {
	t.Helper()
	var created, exited, kernel, user windows.Filetime
	if err := windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &kernel, &user); err != nil {
		t.Fatal(err)
	}
	duration := func(f windows.Filetime) time.Duration { // in units of 100 ns
		return 100 * (time.Duration(f.HighDateTime)<<32 | time.Duration(f.LowDateTime))
	}
	return duration(kernel) + duration(user)
}
