// Package monotime has a clock that cannot be set, and runs on while the system is suspended. The monotonic clock of
// package time stops then on some systems.
package monotime

import (
	"sync"
	"sync/atomic"
	"time"
)

// Clock is one such clock. All methods are safe for concurrent use.
type Clock struct {
	start time.Duration                     // shown when now shows nothing and the system was never suspended
	now   func() (time.Duration, time.Time) // monotonic, and the wall clock
	slept func() time.Duration              // for how long the system was suspended in all; it costs system calls

	seen atomic.Pointer[sleep]
	mu   sync.Mutex // held while seen is replaced
}

// sleep is for how long the system was suspended as of some moment. As long as the wall clock keeps its distance from
// the monotonic one, it was not suspended again.
type sleep struct{ total, distance time.Duration }

// precise is how exactly the clocks are read. What differs by less does not count.
const precise = time.Millisecond

// New returns a clock that shows start now.
func New(start time.Duration) *Clock {
	begin := time.Now()
	return newClock(start, func() (time.Duration, time.Time) {
		t := time.Now()
		return t.Sub(begin), t
	}, suspended)
}

func newClock(start time.Duration, now func() (time.Duration, time.Time), slept func() time.Duration) *Clock {
	c := &Clock{now: now, slept: slept}
	passed, wall := now()
	total := slept()
	c.start = start - passed - total
	c.seen.Store(&sleep{total, distance(passed, wall)})
	return c
}

func distance(passed time.Duration, wall time.Time) time.Duration {
	return time.Duration(wall.UnixNano()) - passed
}

// Read returns what the clock shows, and the wall clock at the same moment.
func (c *Clock) Read() (time.Duration, time.Time) {
	passed, wall := c.now()
	seen, now := c.seen.Load(), distance(passed, wall)
	if moved := now - seen.distance; moved > precise || moved < -precise {
		seen = c.look(now)
	}
	return c.start + passed + seen.total, wall
}

// look finds out whether the system was suspended, or only the wall clock was set.
func (c *Clock) look(distance time.Duration) *sleep {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := &sleep{c.seen.Load().total, distance}
	if total := c.slept(); total > now.total+precise {
		now.total = total
	}
	c.seen.Store(now)
	return now
}
