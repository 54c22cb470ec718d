package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// latencySamples is the number of recent calls that the percentiles in the status are based on.
const latencySamples = 256

// latencyWindow is a ring buffer of the durations of recent calls. The zero value is ready to use, and it is safe for
// concurrent use.
type latencyWindow struct {
	calls   atomic.Uint64
	samples [latencySamples]atomic.Int64 // in nanoseconds, at least 1; zero marks an unused slot
}

func (l *latencyWindow) add(took time.Duration) {
	l.samples[(l.calls.Add(1)-1)%latencySamples].Store(max(1, int64(took)))
}

// setPercentiles sets the latency percentiles of f. It does nothing if there are no samples.
func setPercentiles(f *status.Function, from ...*latencyWindow) {
	var all []int64
	for _, l := range from {
		for i := range l.samples {
			if t := l.samples[i].Load(); t > 0 {
				all = append(all, t)
			}
		}
	}
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	ms := func(percentile int) float64 { // returns a percentile in milliseconds
		t := time.Duration(all[(len(all)*percentile+99)/100-1])
		return float64(t.Round(time.Microsecond)) / float64(time.Millisecond)
	}
	f.P50, f.P99 = ms(50), ms(99)
}
