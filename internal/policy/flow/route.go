package flow

import (
	"cmp"
	"time"
)

const (
	// routeInterval is the time over which a route is judged. It covers at least two heartbeats.
	routeInterval = 5 * time.Second
	// Only a round trip between these limits starts a trial. A shorter one is usually scheduling delay, and a longer one a queue.
	minTrialRTT, maxTrialRTT = 10 * time.Millisecond, 300 * time.Millisecond
	// significant is the factor from which a rate or a round trip counts as changed.
	significant = 1.25
)

// route estimates the round trip of a link without the queue that the window builds. The estimate is the shortest sample.
//
// Samples that stay longer mean either a queue or a longer route. To tell them apart, route adopts the longer round trip for one
// interval, which enlarges the window. It reverts this trial if the round trip rises and the rate does not.
type route struct {
	baseRTT time.Duration

	start    time.Time     // of the current interval
	minRTT   time.Duration // shortest sample of the interval
	consumed float64       // bytes in the interval

	previousRTT time.Duration // baseRTT before the current trial; zero if there is no trial
	trialRate   float64       // bytes per second before the current trial, or before the last one if that was reverted
}

// observe records a sample of the round trip, and the bytes that were consumed since the previous sample. grown reports whether
// the window exceeds Base.
func (r *route) observe(now time.Time, rtt time.Duration, consumed int, grown bool) {
	r.baseRTT, r.minRTT = min(cmp.Or(r.baseRTT, rtt), rtt), min(cmp.Or(r.minRTT, rtt), rtt)
	r.consumed += float64(consumed)
	elapsed := now.Sub(r.start)
	if elapsed < routeInterval {
		return
	}
	switch rate := r.consumed / elapsed.Seconds(); {
	case r.previousRTT > 0:
		r.endTrial(rate, rtt)
	case r.needsTrial(rate, grown):
		r.previousRTT, r.baseRTT, r.trialRate = r.baseRTT, r.minRTT, rate
	}
	r.start, r.minRTT, r.consumed = now, 0, 0
}

// needsTrial reports whether an outdated baseRTT may have limited the rate of the interval.
func (r *route) needsTrial(rate float64, grown bool) bool {
	factor := significant
	if grown { // Such a window doubles the round trip of a full link.
		factor = 2
	}
	longer := r.minRTT.Seconds() > factor*r.baseRTT.Seconds() && r.minRTT > minTrialRTT && r.minRTT < maxTrialRTT
	fillsWindow := rate*r.minRTT.Seconds() > Base/2
	tried := rate < significant*r.trialRate && r.trialRate < significant*rate
	return longer && fillsWindow && !tried
}

// endTrial keeps or reverts the trial, given its rate and its last round trip.
func (r *route) endTrial(rate float64, rtt time.Duration) {
	if rate < significant*r.trialRate && rtt.Seconds() > significant*r.baseRTT.Seconds() {
		r.baseRTT = min(r.baseRTT, r.previousRTT)
	} else {
		r.trialRate = 0
	}
	r.previousRTT = 0
}
