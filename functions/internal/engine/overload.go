package engine

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// runTime estimates how long a function runs, as TCP estimates round trips (RFC 6298).
type runTime struct{ mean, deviation time.Duration }

// add records the duration of a call. A failed call may have been cut short, so it can only raise the mean.
func (r *runTime) add(took time.Duration, failed bool) {
	switch {
	case r.mean == 0:
		r.mean = took
	case !failed || took > r.mean:
		r.deviation += ((took - r.mean).Abs() - r.deviation) / 8
		r.mean += (took - r.mean) / 8
	}
}

// enough returns a duration within which most calls complete.
func (r *runTime) enough() time.Duration { return r.mean*5/4 + 2*r.deviation }

// queueTimes holds the times that order a queued call with a deadline.
type queueTimes struct {
	finishBy   time.Time // a later response reaches the caller after its deadline
	freshUntil time.Time // the call has then spent a quarter of its time in the queue
}

// next returns the position of the queued call that should run next. There must be one.
//
// This is the oldest call of the first caller, unless that call is unlikely to finish in time. Newer calls then
// overtake it, because otherwise every call of an overloaded handler would start just before its deadline. The estimate
// may be wrong for any one call, so an overtaken call stays queued and runs if there is no better one.
func (lim *limiter) next(now time.Time) (caller, call int) {
	finish := now.Add(lim.runTime.enough())
	inTime := func(c *Call) bool { return c.queued == nil || c.queued.finishBy.After(finish) }
	for i, q := range lim.callers {
		if inTime(q.calls[0]) {
			return i, 0
		}
		best := 0 // the call with the most time left
		for j, c := range slices.Backward(q.calls) {
			if inTime(c) {
				return i, j
			}
			if c.queued.finishBy.After(q.calls[best].queued.finishBy) {
				best = j
			}
		}
		times := q.calls[best].queued
		if now.Before(times.freshUntil) { // a caller does not lose its turn merely because its timeout is short
			return i, best
		}
		if times.finishBy.After(lim.callers[caller].calls[call].queued.finishBy) {
			caller, call = i, best
		}
	}
	return caller, call
}

// A streaming call stays queued for streamQueueTimeout if other nodes serve the function, because the running streams
// may never end. The timeout grows by the time that resending the request takes at 1 Mbit/s.
const (
	streamQueueTimeout = 500 * time.Millisecond
	resendTimePerByte  = 8 * time.Microsecond
)

// watchQueuedLocked sets the times and starts the timers of a call that has just been queued.
func (h *Handler) watchQueuedLocked(c *Call) {
	stop := context.AfterFunc(&c.ctx, func() { h.expire(c) })
	c.stopExpiry = stop
	if !c.ctx.deadline.IsZero() {
		rtt, _ := h.svc.host.RTT(c.caller) // zero if it is unknown
		now, finishBy := time.Now(), c.ctx.deadline.Add(-rtt)
		c.queued = &queueTimes{finishBy: finishBy, freshUntil: now.Add(finishBy.Sub(now) / 4)}
	}
	if !h.cfg.Stream {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(streamQueueTimeout+time.Duration(c.size)*resendTimePerByte, func() {
		shared := h.servedElsewhere()
		h.mu.Lock()
		defer h.mu.Unlock()
		_, running := h.running[c]
		switch {
		case running, c.ctx.Err() != nil:
		case !shared:
			timer.Reset(streamQueueTimeout)
		default:
			removed := h.limiter.remove(c)
			if removed {
				h.metrics.refused.Inc()
				h.rejectLocked(c, wire.Busy, link.CodeTimeout)
			}
		}
	})
	c.stopExpiry = func() bool {
		timer.Stop()
		return stop()
	}
}

// servedElsewhere reports whether another live node serves the function.
func (h *Handler) servedElsewhere() bool {
	for info := range h.svc.node.Disc.Catalog().WithFunction(h.cfg.Function) {
		if _, lost := info.LostSince(); !lost {
			return true
		}
	}
	return false
}
