//go:build linux || darwin

package monotime

import (
	"time"

	"golang.org/x/sys/unix"
)

// clockOffset returns how far the system clock ahead is in front of the clock behind, or zero if they cannot be read.
func clockOffset(behind, ahead int32) time.Duration {
	var from, to unix.Timespec
	if unix.ClockGettime(behind, &from) != nil || unix.ClockGettime(ahead, &to) != nil {
		return 0
	}
	return max(0, time.Duration(to.Nano()-from.Nano()))
}
