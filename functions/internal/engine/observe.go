package engine

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/policy/health"
)

// untimed replaces the duration of a stream, which says nothing about the speed of its handler.
const untimed time.Duration = -1

// observe records the outcome of an attempt in the health of its handler. r is valid if err is nil. balanced is false if
// the program has chosen the handler.
func (c *Caller) observe(ctx context.Context, cand *candidate, balanced bool, took time.Duration, r *result, err error) {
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
	var peers []*candidate
	if balanced && !c.cfg.Nearest {
		peers = c.candidates
	}
	// An overloaded handler completes other calls. Excluding it would reduce the capacity further.
	overloaded := code != 0 && time.Since(h.saturatedAt) < took+2*h.Typical()
	tooEarly := code != 0 && ctx.Err() != nil && took != untimed && took < c.responseTimeLocked() // no handler is that fast
	switch {
	case code == 0:
		h.AddOutcome(false)
		health.Compare(&h.Record, health.Success, peers, (*candidate).record)
		if r.load >= 100 {
			h.saturatedAt = time.Now()
		}
		if took != untimed {
			h.AddResponseTime(took)
		}
	case tooEarly, code == codeDeadlineExceeded && overloaded:
	case code == codeCanceled && ctx.Err() != nil: // the response would have taken at least this long
		if took > max(h.Fastest(), c.responseTimeLocked()) {
			h.AddResponseTime(took)
		}
		if !overloaded && !errors.Is(context.Cause(ctx), errHedgeLost) {
			health.Compare(&h.Record, health.Failure, peers, (*candidate).record)
			h.lastError = code
		}
	case health.IsFault(code):
		h.AddOutcome(true)
		h.lastError = code
	default: // a quick rejection of a request does not show that the handler is fast
		h.AddOutcome(false)
		kind := health.Rejection
		if c.board.strictCallers.Load() > 0 {
			kind = health.Failure
		}
		health.Compare(&h.Record, kind, peers, (*candidate).record)
		h.lastError = code
	}
	marked := health.Judge(c.candidates, (*candidate).record)
	if marked > 0 {
		c.board.avoided.Add(marked)
	}
}

// record returns the health of the handler, and whether the handler accepts calls.
func (c *candidate) record() (*health.Record, bool) { return &c.health.Record, c.rejection == nil }

// observeFirstItem records that a stream has started. An endless stream gives no other sign that its handler works and
// has capacity.
func (c *Caller) observeFirstItem(ctx context.Context, cand *candidate) {
	c.observe(ctx, cand, true, untimed, &result{}, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	if cand.full {
		cand.recordResponse(0) // items do not report the load
		c.handOff(cand)
	}
}

// responseTimeLocked returns the typical response time of the fastest candidate, or zero if it is unknown. The caller
// holds c.mu and c.board.mu.
func (c *Caller) responseTimeLocked() (shortest time.Duration) {
	for _, cand := range c.candidates {
		if t := cand.health.Typical(); t > 0 && (shortest == 0 || t < shortest) {
			shortest = t
		}
	}
	return shortest
}
