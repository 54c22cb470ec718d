//go:build !linux && !darwin

package monotime

import "time"

// suspended returns zero: the monotonic clock of package time runs on, as on Windows, or there is no other.
func suspended() time.Duration { return 0 }
