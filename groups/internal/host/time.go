package host

import (
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/internal/monotime"
)

// groupClock is the group's time as the engine knew it last, for callers to read.
type groupClock struct {
	steady *monotime.Clock
	at     atomic.Pointer[clock.Clock]
}

// reading returns what the node's clocks show.
func (c *groupClock) reading() clock.Reading {
	now, wall := c.steady.Read()
	return clock.Reading{Monotonic: now, Wall: clock.Time(max(wall.UnixNano(), 0))}
}

// follow takes over what the engine knows. A member that has lost touch, to begin again as a new one, goes by what it
// knew.
func (c *groupClock) follow(now clock.Clock) {
	if was := c.at.Load(); was == nil || *was != now && (now.Running() || !was.Running()) {
		next := now // only what is kept needs memory of its own
		c.at.Store(&next)
	}
}

// now returns the group's time, and whether it is known: otherwise it is that of the latest command.
func (c *groupClock) now() (t clock.Time, known bool) {
	at := c.at.Load()
	if at == nil {
		return 0, false
	}
	if !at.Running() {
		return at.Now(0), false
	}
	now, _ := c.steady.Read()
	return at.Now(now), true
}

// ahead returns by how many seconds the group's time is ahead of the node's wall clock, and whether the group's time is
// known.
func (c *groupClock) ahead() (seconds float64, known bool) {
	at, now := c.at.Load(), c.reading()
	if at == nil || !at.Running() || now.Wall == 0 {
		return 0, false
	}
	return time.Duration(at.Now(now.Monotonic) - now.Wall).Seconds(), true
}

// Now returns the group's time as this member knows it, zero if it does not.
func (g *Group) Now() time.Time {
	t, _ := g.clock.now()
	return t.UTC()
}
