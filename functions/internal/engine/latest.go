package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// latencySamples is the number of recent calls that the percentiles in the status are based on.
const latestKept = 256

// latencyWindow is a ring buffer of the durations of recent calls. The zero value is ready to use, and it is safe for
// concurrent use.
type latest struct {
	calls atomic.Uint64
	took  [latestKept]atomic.Int64 // in nanoseconds, at least 1; zero marks an unused slot
}

func (l *latest) add(took time.Duration) {
	l.took[(l.calls.Add(1)-1)%latestKept].Store(max(1, int64(took)))
}

// setPercentiles sets the latency percentiles of f. It does nothing if there are no samples.
func describeTimes(f *status.Function, from ...*latest) {
	var all []int64
	for _, l := range from {
		for i := range l.took {
			if t := l.took[i].Load(); t > 0 {
				all = append(all, t)
			}
		}
	}
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	ms := func(share int) float64 { // returns a percentile in milliseconds
		t := time.Duration(all[(len(all)*share+99)/100-1])
		return float64(t.Round(time.Microsecond)) / float64(time.Millisecond)
	}
	f.P50, f.P99 = ms(50), ms(99)
}
