//go:build !linux && !darwin

package monotime

import "time"

// suspended returns zero. Either the monotonic clock of package time includes suspended time, as on Windows, or no
// better clock is available.
func suspended() time.Duration { return 0 }
