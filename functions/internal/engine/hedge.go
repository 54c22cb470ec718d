package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// errHedgeLost cancels the slower attempt of a hedged call. That is not a failure of its handler.
var errHedgeLost = fmt.Errorf("%w: another handler has responded first", context.Canceled)

// hedge sends a call to first and, if there is no response in time, also to a second handler. It returns the first
// response and cancels the other attempt.
func (c *Caller) hedge(ctx context.Context, first *candidate, request []byte) (Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(errHedgeLost)
	type outcome struct {
		Response
		err error
	}
	outcomes := make(chan outcome, 2)
	start := func(cand *candidate) {
		if !c.svc.rt.Tasks.TryGo(func() { // exits when ctx is done, at the latest
			a, err := c.callCandidate(ctx, cand, true, request)
			outcomes <- outcome{a, err}
		}) {
			outcomes <- outcome{err: fmt.Errorf("%w: %w", ErrNotBegun, ErrClosed)}
		}
	}
	start(first)
	started, hedgeTimer := time.Now(), time.After(c.cfg.Hedge)
	inFlight := 1
	var failed error // an ErrUnknown from any attempt takes precedence
	for {
		select {
		case o := <-outcomes:
			inFlight--
			if _, responded := errors.AsType[*Failure](o.err); responded || o.err == nil {
				return o.Response, o.err
			}
			if !errors.Is(failed, ErrUnknown) {
				failed = o.err
			}
			if inFlight == 0 {
				return Response{}, failed
			}
		case <-hedgeTimer:
			hedgeTimer = nil
			c.mu.Lock()
			second, _ := c.chooseLocked(time.Now(), first)
			if second != nil {
				if wait := timeouts.Hedge.For(min(c.roundTripLocked(first), c.roundTripLocked(second))) - time.Since(started); wait > 0 {
					second, hedgeTimer = nil, time.After(wait)
				}
			}
			if second != nil {
				second.inFlight++
			}
			c.mu.Unlock()
			if second != nil {
				inFlight++
				start(second)
			}
		}
	}
}

// roundTripLocked returns the round-trip time to a handler. It prefers the connection's measurement, which includes
// queueing. The caller holds c.mu.
func (c *Caller) roundTripLocked(cand *candidate) time.Duration {
	if rtt, ok := c.svc.host.RTT(cand.peer); ok {
		return rtt
	}
	return cand.rtt
}
