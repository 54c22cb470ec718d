package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
)

const (
	// clockWatchTicks is the interval at which the ticker checks whether the wall clock was set.
	clockWatchTicks = int(time.Second / Tick)
	// Every wakeInterval, one of wakeBuckets parts of the groups is woken, so that each group is woken about once per hour.
	wakeInterval = time.Minute
	wakeBuckets  = 64
)

// clockWatcher wakes quiescent groups, which do not read the clocks. It wakes all of them when the wall clock was set, so
// that they announce and report that. It also wakes each of them periodically, so that an idle leader can store the time.
// Only the ticker uses it.
type clockWatcher struct {
	last    clock.Reading // the reading of the previous check
	wokenAt time.Duration // monotonic time of the latest periodic wake
	bucket  byte          // the bucket that was woken then
}

// check wakes the groups that are due at the given reading.
func (w *clockWatcher) check(now clock.Reading, groups func() []*Group) {
	stepped := w.last.Wall != 0 && now.SteppedSince(w.last, clock.Tolerance/2)
	w.last = now
	if !stepped && now.Monotonic-w.wokenAt < wakeInterval {
		return
	}
	w.wokenAt, w.bucket = now.Monotonic, (w.bucket+1)%wakeBuckets
	for _, g := range groups() {
		if (stepped || g.cfg.ID[0]%wakeBuckets == w.bucket) && g.State().Online {
			g.post(func(b *batch) { b.tick = true })
		}
	}
}
