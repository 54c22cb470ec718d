package engine

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// chooseLocked is like choose, but avoids failing and slow handlers except to probe them. The caller holds c.mu.
func (c *Caller) chooseLocked(now time.Time, except *candidate) (*candidate, time.Time) {
	if len(c.candidates) < 2 {
		return choose(c.candidates, now, c.cfg.Nearest, rand.IntN, except)
	}
	c.board.mu.Lock()
	defer c.board.mu.Unlock()
	usable := c.candidates
	if c.avoidsFailingLocked(now) {
		var few [8]*candidate // saves an allocation
		usable = slices.DeleteFunc(append(few[:0], usable...), (*candidate).failing)
	}
	best, nextReady := choose(usable, now, c.cfg.Nearest, rand.IntN, except)
	if best == nil {
		return nil, nextReady
	}
	for _, cand := range usable {
		if cand != except && !now.Before(cand.retryAt) && c.overridesLocked(cand, best, now) {
			best = cand
		}
	}
	diverted := except == nil && !c.cfg.Nearest && best.health.Divert(c.board.calls, len(usable))
	if diverted {
		others := slices.DeleteFunc(slices.Clone(usable), func(o *candidate) bool { return o.health.HasItsShare(c.board.calls, len(usable)) })
		peer, _ := choose(others, now, c.cfg.Nearest, rand.IntN, best)
		best = cmp.Or(peer, best)
	}
	probe := false
	for _, cand := range c.candidates {
		if except == nil && cand != best && c.needsProbeLocked(cand, best, now) {
			best, probe = cand, true
			break
		}
	}
	c.board.calls++
	best.health.Choose(now, c.board.calls, probe)
	return best, nextReady
}

// stallMemory is how long a caller prefers other handlers after a stream has timed out in a handler's queue.
const stallMemory = 10 * time.Second

// overridesLocked reports whether cand should replace the result of choose. A stream that is not started must try all
// handlers in turn, however far away they are, and both random choices may have been slow. The caller holds c.mu and
// c.board.mu.
func (c *Caller) overridesLocked(cand, chosen *candidate, now time.Time) bool {
	if !chosen.stalledAt.IsZero() && now.Sub(chosen.stalledAt) < stallMemory {
		return cand.stalledAt.Before(chosen.stalledAt)
	}
	return !c.cfg.Nearest && chosen.health.slowerThan(cand.health) && cand.cheaper(chosen)
}

// avoidsFailingLocked reports whether there are failing candidates and an alternative to them. A busy handler is an
// alternative, but an unreachable one is not. The caller holds c.mu.
func (c *Caller) avoidsFailingLocked(now time.Time) bool {
	return slices.ContainsFunc(c.candidates, (*candidate).failing) && slices.ContainsFunc(c.candidates, func(cand *candidate) bool {
		return !cand.failing() && cand.rejection == nil && (cand.full || !now.Before(cand.retryAt))
	})
}

// needsProbeLocked reports whether a call should go to cand instead of best, because the observations of cand are
// missing or outdated. The caller holds c.mu and c.board.mu.
func (c *Caller) needsProbeLocked(cand, best *candidate, now time.Time) bool {
	h := cand.health
	idle := h.inFlight.Load() == 0 && cand.inFlight == 0
	switch {
	case now.Before(cand.retryAt):
		return false
	case cand.failing():
		if idle && h.Recovering() {
			return true
		}
	case c.cfg.Nearest, !idle, best.health.Fastest() <= 2*cand.rtt+time.Millisecond: // cand cannot be much faster
		return false
	case h.Untried():
		return true
	}
	return h.ProbeDue(now, c.board.calls, len(c.candidates))
}

// lateAtLocked returns the time after which a call is unlikely to complete before its deadline, or the zero time if that
// is unknown. The caller holds c.mu.
func (c *Caller) lateAtLocked(ctx context.Context) time.Time {
	c.board.mu.Lock()
	defer c.board.mu.Unlock()
	deadline, ok := ctx.Deadline()
	needed := c.responseTimeLocked() * 3 / 2
	if !ok || needed < time.Millisecond {
		return time.Time{}
	}
	return deadline.Add(-needed)
}

// Failing returns the reason for each handler that the caller avoids because of its errors or timeouts.
func (c *Caller) Failing() map[id.PeerID]error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.board.mu.Lock()
	defer c.board.mu.Unlock()
	out := make(map[id.PeerID]error)
	if !c.avoidsFailingLocked(time.Now()) {
		return out
	}
	for _, cand := range c.candidates {
		if cand.failing() {
			out[cand.peer] = cand.health.failure()
		}
	}
	return out
}

// Slow returns the reason for each handler that the caller avoids because of its response time.
func (c *Caller) Slow() map[id.PeerID]error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.board.mu.Lock()
	defer c.board.mu.Unlock()
	out := make(map[id.PeerID]error)
	for _, cand := range c.candidates {
		for _, o := range c.candidates {
			if !c.cfg.Nearest && !o.failing() && o.rejection == nil && cand.health.slowerThan(o.health) {
				out[cand.peer] = fmt.Errorf("avoided because it is slow: it responds in %v, and %s in %v",
					cand.health.Fastest().Round(time.Microsecond), c.svc.peerName(o.peer), o.health.Typical().Round(time.Microsecond))
				break
			}
		}
	}
	return out
}
