//go:build linux || darwin

package monotime

import (
	"time"

	"golang.org/x/sys/unix"
)

// between returns by how much one of the system's clocks is ahead of another, zero if they cannot be read.
func between(behind, ahead int32) time.Duration {
	var from, to unix.Timespec
	if unix.ClockGettime(behind, &from) != nil || unix.ClockGettime(ahead, &to) != nil {
		return 0
	}
	return max(0, time.Duration(to.Nano()-from.Nano()))
}
