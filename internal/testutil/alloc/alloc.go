// Package alloc lets tests bound the memory that a parser allocates for untrusted input.
package alloc

import (
	"fmt"
	"runtime"
)

const (
	maxFactor = 64 * slack // total allocation allowed, as a multiple of the input size
	minSize   = 1 << 10    // smaller inputs count as this many bytes, to allow for error messages
)

// Check calls parse and returns an error if it allocates more than 64 times size, the size of its input in bytes.
// Allocations by other goroutines also count, so do not use Check in parallel tests.
func Check(size int, parse func()) error {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	parse()
	runtime.ReadMemStats(&after)
	if took, allowed := after.TotalAlloc-before.TotalAlloc, uint64(maxFactor*max(size, minSize)); took > allowed {
		return fmt.Errorf("allocated %d bytes for an input of %d bytes, want at most %d", took, size, allowed)
	}
	return nil
}
