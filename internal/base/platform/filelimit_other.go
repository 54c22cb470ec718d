//go:build !unix

package platform

import "math"

// FileLimit returns math.MaxInt32, because this system does not limit file descriptors.
func FileLimit() int { return math.MaxInt32 }
