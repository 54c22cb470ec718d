//go:build unix

package platform

import (
	"math"
	"syscall"
)

// FileLimit returns the number of file descriptors that the process may open. It returns math.MaxInt32 if no lower limit is known.
func FileLimit() int {
	var l syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l)
	if err != nil {
		return math.MaxInt32
	}
	return int(min(l.Cur, math.MaxInt32))
}
