package monotime

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns for how long the system has been suspended since it was started.
func suspended() time.Duration { return between(unix.CLOCK_UPTIME_RAW, unix.CLOCK_MONOTONIC_RAW) }
