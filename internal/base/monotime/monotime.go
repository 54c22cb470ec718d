// Package monotime provides a monotonic clock that keeps running while the system is suspended. On some systems, the
// monotonic clock of package time stops during a suspend.
package monotime

import (
	"sync"
	"sync/atomic"
	"time"
)

// Clock is a monotonic clock that includes suspended time. All methods are safe for concurrent use.
type Clock struct {
	base      time.Duration                     // added to the monotonic time and the suspended time
	now       func() (time.Duration, time.Time) // reads the monotonic clock and the wall clock
	suspended func() time.Duration              // returns the total suspended time; it makes system calls

	cached atomic.Pointer[suspendSample]
	mu     sync.Mutex // serializes updates of cached
}

// suspendSample caches the total suspended time, with the offset between the wall clock and the monotonic clock at that
// moment. While the offset stays the same, the system has not been suspended again.
type suspendSample struct{ total, wallOffset time.Duration }

// tolerance is the precision of clock readings. Smaller differences are ignored.
const tolerance = time.Millisecond

// New returns a clock whose current reading is start.
func New(start time.Duration) *Clock {
	begin := time.Now()
	return newClock(start, func() (time.Duration, time.Time) {
		t := time.Now()
		return t.Sub(begin), t
	}, suspended)
}

func newClock(start time.Duration, now func() (time.Duration, time.Time), slept func() time.Duration) *Clock {
	c := &Clock{now: now, suspended: slept}
	elapsed, wall := now()
	total := slept()
	c.base = start - elapsed - total
	c.cached.Store(&suspendSample{total, wallOffset(elapsed, wall)})
	return c
}

func wallOffset(elapsed time.Duration, wall time.Time) time.Duration {
	return time.Duration(wall.UnixNano()) - elapsed
}

// Read returns the clock's reading and the wall clock time at the same moment.
func (c *Clock) Read() (time.Duration, time.Time) {
	elapsed, wall := c.now()
	sample, now := c.cached.Load(), wallOffset(elapsed, wall)
	if moved := now - sample.wallOffset; moved > tolerance || moved < -tolerance {
		sample = c.resample(now)
	}
	return c.base + elapsed + sample.total, wall
}

// resample determines whether the offset changed because of a suspend or because the wall clock was set.
func (c *Clock) resample(offset time.Duration) *suspendSample {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := &suspendSample{c.cached.Load().total, offset}
	if total := c.suspended(); total > now.total+tolerance {
		now.total = total
	}
	c.cached.Store(now)
	return now
}
