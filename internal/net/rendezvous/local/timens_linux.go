package local

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// sharesBootTime reports whether a process is known to have the same boot time as this process. The kernel adds the offset of
// the reader's time namespace to every start time in /proc, so two processes otherwise read different start times.
//
// It compares the offsets instead of the links in /proc/PID/ns, which are unreadable if another user's process has the pid.
func sharesBootTime(pid int) bool {
	own, err := os.ReadFile("/proc/self/timens_offsets")
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) // the kernel has no time namespaces
	}
	other, err := os.ReadFile(fmt.Sprintf("/proc/%d/timens_offsets", pid))
	return err == nil && bytes.Equal(own, other)
}
