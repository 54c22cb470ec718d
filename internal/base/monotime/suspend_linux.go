package monotime

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns the total time that the system has been suspended since boot.
func suspended() time.Duration { return clockOffset(unix.CLOCK_MONOTONIC, unix.CLOCK_BOOTTIME) }
