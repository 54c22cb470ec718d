package engine

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
)

// isFault reports whether an error code points to the handler rather than to the request.
func isFault(code uint64) bool {
	switch code {
	case wire.CodeUnknown, codeDeadlineExceeded, codeResourceExhausted, codeUnimplemented, codeInternal, codeUnavailable, codeDataLoss:
		return true
	}
	return false
}

// untimed replaces the duration of a stream, which says nothing about the speed of its handler.
const untimed time.Duration = -1

// observe records the outcome of an attempt in the health of its handler. r is valid if err is nil.
func (c *Caller) observe(ctx context.Context, cand *candidate, took time.Duration, r *result, err error) {
	var code uint64
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		code = codeDeadlineExceeded
	case err != nil && ctx.Err() != nil:
		code = codeCanceled
	case err != nil, r.lost, r.failure != nil && r.failure.Outcome != wire.Failed:
		return // finishAttempt backs off from an unreachable or busy handler
	case r.failure != nil:
		code = r.failure.Code
		if code == 0 {
			code = wire.CodeUnknown
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.board.mu.Lock()
	defer c.board.mu.Unlock()
	h := cand.health
	switch {
	case code == 0:
		h.addOutcome(false)
		if r.load >= 100 {
			h.saturatedAt = time.Now()
		}
		if took != untimed {
			h.addResponseTime(took)
		}
	case code == codeCanceled: // for example by a hedged call; the response would have taken at least this long
		if took > max(h.fastest(), c.responseTimeLocked()) {
			h.addResponseTime(took)
		}
	case ctx.Err() != nil && took != untimed && took < c.responseTimeLocked(): // no handler is that fast
	case code == codeDeadlineExceeded && time.Since(h.saturatedAt) < took+2*h.typical():
		// The handler is overloaded but completes other calls. Excluding it would reduce the capacity further.
	case isFault(code):
		h.addOutcome(true)
		h.lastFault = code
	default: // the handler works, but a quick rejection of a request does not show that it is fast
		h.addOutcome(false)
	}
	c.judgeLocked()
}

// observeFirstItem records that a stream has started. An endless stream gives no other sign that its handler works and
// has capacity.
func (c *Caller) observeFirstItem(ctx context.Context, cand *candidate) {
	c.observe(ctx, cand, untimed, &result{}, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	if cand.full {
		cand.recordResponse(0) // items do not report the load
		c.handOff(cand)
	}
}

// judgeLocked marks the candidates that fail much more often than their working peers, and clears the mark if the peers
// fail too. The caller holds c.mu and c.board.mu.
func (c *Caller) judgeLocked() {
	works := func(cand *candidate) bool { return cand.rejection == nil && cand.health.streak() < minStreak }
	var working, faults, outcomes int
	for _, cand := range c.candidates {
		if works(cand) {
			working++
			faults += cand.health.faultCount()
			outcomes += cand.health.outcomes
		}
	}
	for _, cand := range c.candidates {
		h := cand.health
		if h.faults == 0 && !h.failing.Load() {
			continue
		}
		peers, f, n := working, faults, outcomes
		if works(cand) {
			peers, f, n = peers-1, f-h.faultCount(), n-h.outcomes
		}
		failing := peers > 0 && h.failsMoreThan(float64(f)/float64(max(n, 1)))
		if failing && !h.failing.Load() {
			c.metrics.avoided.Inc()
		}
		h.failing.Store(failing)
	}
}

// responseTimeLocked returns the typical response time of the fastest candidate, or zero if it is unknown. The caller
// holds c.mu and c.board.mu.
func (c *Caller) responseTimeLocked() (shortest time.Duration) {
	for _, cand := range c.candidates {
		if t := cand.health.typical(); t > 0 && (shortest == 0 || t < shortest) {
			shortest = t
		}
	}
	return shortest
}
