package routing

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/remote"
)

// A member whose disk or memory is full rejects writes that add data, but serves all other calls. The router keeps that member,
// because a switch would interrupt the calls in progress. It opens spare routes to other members for the rejected writes.

const (
	// avoidTime is how long writes that add data prefer other members after a member has rejected one.
	avoidTime = 30 * time.Second
	// spareTime is how long the spare routes stay open after the latest rejection. It exceeds avoidTime, so that the last
	// writes on those routes can finish.
	spareTime = 2 * avoidTime
	// maxSpares limits the sessions of a client and the attempts of a write. A group that accepts writes has at most four
	// full voters if it has up to nine, so one of five voters has space.
	maxSpares = 4
)

// Avoided reports whether writes that add data should prefer other members.
func (r *Route) Avoided() bool {
	until := r.avoidedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// Avoid records that the member of r has failed a write that adds data, and makes the router provide [View.Spares].
// It does not block.
func (ro *Router) Avoid(r *Route) {
	now := time.Now()
	r.avoidedUntil.Store(new(now.Add(avoidTime)))
	ro.sparesUntil.Store(new(now.Add(spareTime)))
	ro.Wake()
}

// spareTimeLeft returns how much longer the client needs spare routes. It is not positive if the client needs none.
func (ro *Router) spareTimeLeft(now time.Time) time.Duration {
	if until := ro.sparesUntil.Load(); until != nil {
		return until.Sub(now)
	}
	return 0
}

// canBeSpare reports whether the member of a session can finish writes. It ignores Health.Stalled, because a write that is only
// slow has no better member to go to.
func canBeSpare(r *Route) bool { return r.fitness() >= stalled && !r.Health().Lagging() }

// updateSpares adds spare routes for the open sessions and removes the routes that have failed or are no longer needed. It returns
// the removed routes, which the caller must retire.
func (r *selector) updateSpares(now time.Time) (removed []*Route) {
	needed := r.current != nil && r.spareTimeLeft(now) > 0
	if !needed {
		removed, r.spares, r.sparesSince = r.spares, nil, time.Time{}
		return removed
	}
	if r.sparesSince.IsZero() {
		r.sparesSince = now
	}
	var spares []*Route // a new slice, because views share the previous one
	for _, spare := range r.spares {
		if canBeSpare(spare) {
			spares = append(spares, spare)
		} else {
			removed = append(removed, spare)
		}
	}
	inUse := func(s *remote.Session) bool {
		return s == r.current.Session || slices.ContainsFunc(spares, func(spare *Route) bool { return spare.Session == s })
	}
	for _, c := range r.candidates {
		if len(spares) < maxSpares && canBeSpare(c.route) && !inUse(c.route.Session) {
			spare := &Route{Session: c.route.Session}
			spare.Retired, spare.retire = context.WithCancel(r.Lifetime)
			spares = append(spares, spare)
		}
	}
	r.spares = spares
	return removed
}

// sparesSettled reports whether a rejected write should stop waiting for further spare routes. The wait has a limit, because an
// attempt to reach a dead member takes many seconds.
func (r *selector) sparesSettled(now time.Time) bool {
	if r.sparesSince.IsZero() {
		return false
	}
	if len(r.spares) == maxSpares || now.Sub(r.sparesSince) >= max(verdictDelay, time.Duration(r.openTime.Load())) {
		return true
	}
	for _, c := range r.candidates {
		if c.cancel != nil {
			return false
		}
	}
	return true
}
