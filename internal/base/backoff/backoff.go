// Package backoff computes exponential backoff with jitter, and waits between attempts.
package backoff

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Policy describes how the delay between attempts grows with consecutive failures.
type Policy struct {
	// Initial is the delay after the first failure.
	Initial time.Duration
	// Max limits the delay before jitter is applied.
	Max time.Duration
	// Factor multiplies the delay after each further failure.
	Factor float64
	// Jitter is between 0 and 1. Each delay is drawn from delay × [1-Jitter, 1+Jitter].
	Jitter float64
}

// Exponential returns a policy whose delay doubles from initial to maxDelay, with 25% jitter.
func Exponential(initial, maxDelay time.Duration) Policy { return Policy{initial, maxDelay, 2, 0.25} }

// Delay returns how long to wait after the given number of consecutive failures, which must be at least 1. The caller
// supplies random, a random number in [0, 1).
func (p Policy) Delay(failures int, random float64) time.Duration {
	d := min(float64(p.Initial)*math.Pow(p.Factor, float64(failures-1)), float64(p.Max))
	return time.Duration(p.jitter(d, random))
}

// Next is Delay for a caller that stores the last delay instead of a failure count, so that it can switch between
// policies. last is the previous result base, or zero after a success. delay is base with jitter applied.
func (p Policy) Next(last time.Duration, random float64) (base, delay time.Duration) {
	base = min(max(time.Duration(float64(last)*p.Factor), p.Initial), p.Max)
	return base, time.Duration(p.jitter(float64(base), random))
}

func (p Policy) jitter(d, random float64) float64 { return d * (1 - p.Jitter + 2*p.Jitter*random) }

// State counts consecutive failures. The zero value means that the last attempt did not fail.
type State struct {
	Failures    int
	Since       time.Time // time of the first failure
	NextAttempt time.Time // earliest time of the next attempt
}

// RecordFailure counts a failure at now and schedules the next attempt.
func (s *State) RecordFailure(p Policy, now time.Time) {
	if s.Failures == 0 {
		s.Since = now
	}
	s.Failures++
	s.NextAttempt = now.Add(p.Delay(s.Failures, rand.Float64()))
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool { return chans.Wait(ctx, time.After(d)) }

// SleepOrWake waits until d has passed, wake is ready or ctx is done. It returns false if ctx is done by then.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// UntilMultiple returns the time until the clock shows the next multiple of an interval, which is more than zero and at most the
// interval. Timers that use it expire together, so an idle process wakes up once for all of them.
func UntilMultiple(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Coalesce shortens d by less than a third, so that timers that start at similar times expire together.
func Coalesce(d time.Duration) time.Duration { return d - d/3 + UntilMultiple(d/3) }

// Earlier returns the earlier of two due times. The zero time means that nothing is due.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
