// Package alloc bounds what parsers of untrusted bytes allocate, in tests.
package alloc

import (
	"fmt"
	"runtime"
)

const (
	most     = 64 * slack // times the size of its input that a parser may allocate, in all
	smallest = 1 << 10    // bytes that shorter inputs count as: errors have texts, too
)

// Check runs a parser on an input of size bytes, and returns an error if the parser allocates more than 64 times that.
// What other goroutines allocate meanwhile counts, so do not use Check in tests that run in parallel with others.
func Check(size int, parse func()) error {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	parse()
	runtime.ReadMemStats(&after)
	if took, allowed := after.TotalAlloc-before.TotalAlloc, uint64(most*max(size, smallest)); took > allowed {
		return fmt.Errorf("it allocates %d bytes for an input of %d, want at most %d", took, size, allowed)
	}
	return nil
}
