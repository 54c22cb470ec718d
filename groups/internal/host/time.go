package host

import (
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/internal/monotime"
)

// groupClock publishes the engine's latest group clock to callers.
type groupClock struct {
	monotonic *monotime.Clock
	current   atomic.Pointer[clock.Clock]
}

// reading reads the node's monotonic and wall clocks.
func (c *groupClock) reading() clock.Reading {
	now, wall := c.monotonic.Read()
	return clock.Reading{Monotonic: now, Wall: clock.Time(max(wall.UnixNano(), 0))}
}

// update stores the engine's clock. A running clock is not replaced by a stopped clock, so a member that rejoins as a
// new member keeps its previous estimate.
func (c *groupClock) update(now clock.Clock) {
	if was := c.current.Load(); was == nil || *was != now && (now.Running() || !was.Running()) {
		next := now // copy, so that only a changed clock is allocated
		c.current.Store(&next)
	}
}

// now returns the group time and whether it is known. If it is unknown, now returns the time of the latest command.
func (c *groupClock) now() (t clock.Time, known bool) {
	at := c.current.Load()
	if at == nil {
		return 0, false
	}
	if !at.Running() {
		return at.Now(0), false
	}
	now, _ := c.monotonic.Read()
	return at.Now(now), true
}

// offset returns how many seconds the group time is ahead of the node's wall clock, and whether the group time is
// known.
func (c *groupClock) offset() (seconds float64, known bool) {
	at, now := c.current.Load(), c.reading()
	if at == nil || !at.Running() || now.Wall == 0 {
		return 0, false
	}
	return time.Duration(at.Now(now.Monotonic) - now.Wall).Seconds(), true
}

// Now returns this member's estimate of the group time, or the zero Time if it has none.
func (g *Group) Now() time.Time {
	t, _ := g.clock.now()
	return t.UTC()
}
