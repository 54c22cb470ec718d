package claiming

import (
	"runtime"
	"time"
)

// Limits of Gather.
const (
	maxStalls     = 64                   // consecutive yields without growth; they take about 20 µs on an idle processor
	maxGatherTime = 3 * time.Millisecond // a yield is slow while other work keeps the processors busy
)

// Gather yields the processor until a batch is full or has stopped growing. Workers with short jobs that were served together
// return in quick succession. They would otherwise split into two alternating batches, and each would wait for two commits.
func Gather(size func() int) {
	start := time.Now()
	for last, stalls := size(), 0; last < MaxBatch && stalls < maxStalls && time.Since(start) < maxGatherTime; {
		runtime.Gosched()
		stalls++
		if n := size(); n > last {
			last, stalls = n, 0
		}
	}
}
