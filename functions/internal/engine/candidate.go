package engine

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// candidate is a caller's view of one node that serves the function. The caller's mutex guards all fields except peer
// and health, which are immutable.
type candidate struct {
	peer       id.PeerID
	health     *handlerHealth
	info       discovery.PeerInfo
	rtt        time.Duration // round-trip time; zero for this node
	rttUnknown bool          // rtt has not been measured yet
	onlyFaults bool          // the caller ignores errors that a request may have caused

	inFlight int           // number of this caller's calls in flight to the node
	load     uint64        // load reported with the latest response; see limiter.load
	retryAt  time.Time     // the candidate is not chosen before this time
	backoff  time.Duration // latest backoff before jitter; zero after a success
	full     bool          // it has rejected a call as busy; see Caller.handOff
	// rejection is the reason why the candidate rejects this caller, or nil. The caller retries after a backoff, or
	// when the peer entry of either node changes.
	rejection error
	stalledAt time.Time // when a stream last timed out in the handler's queue

	relayFull *transport.RelayFullError // set if a relay rejected the latest attempt to open a link
}

// cheaper reports whether a call is expected to complete sooner at c than at o. It compares the load and the response
// times. If these are similar, it assumes the same run time at both, and adds the round-trip times if both are known.
// The caller holds the mutex of the scoreboard.
func (c *candidate) cheaper(o *candidate) bool {
	work := 50 * time.Microsecond // minimum duration of a call
	if c.health.measured() && o.health.measured() {
		work = max(work, min(c.health.Typical()-c.rtt, o.health.Typical()-o.rtt))
	}
	own, other := work+c.rtt, work+o.rtt
	switch {
	case c.health.slowerThan(o.health), o.health.slowerThan(c.health):
		own, other = max(work, c.health.Typical()), max(work, o.health.Typical())
	case c.rttUnknown, o.rttUnknown:
		own, other = work, work
	}
	return float64(own)*c.loadFactor() < float64(other)*o.loadFactor()
}

// loadFactor returns a factor that grows with the number of calls at the candidate.
func (c *candidate) loadFactor() float64 {
	calls := int64(c.inFlight)
	if c.health != nil {
		calls = max(calls, c.health.inFlight.Load())
	}
	return (1 + float64(calls)) * (100 + float64(c.load))
}

// failing reports whether the handler fails much more often than its peers.
func (c *candidate) failing() bool { return c.health.Failing() && (!c.onlyFaults || c.health.Faulty()) }

// choose returns the candidate to call, or nil if none is ready. It also returns the earliest time at which a busy or
// unreachable candidate becomes ready, or the zero time if there is no such candidate.
//
// It picks two ready candidates at random and returns the cheaper one, which spreads load nearly as well as comparing
// all (Mitzenmacher, "The power of two choices in randomized load balancing", 2001). If nearest is set, it returns the
// candidate with the shortest round-trip time instead. It never returns except.
func choose(all []*candidate, now time.Time, nearest bool, random func(n int) int, except *candidate) (*candidate, time.Time) {
	var few [8]*candidate // saves an allocation
	ready := few[:0]
	var nextReady time.Time
	for _, c := range all {
		switch {
		case c == except:
		case now.Before(c.retryAt):
			if c.rejection == nil && (nextReady.IsZero() || c.retryAt.Before(nextReady)) {
				nextReady = c.retryAt
			}
		default:
			ready = append(ready, c)
		}
	}
	switch {
	case len(ready) == 0:
		return nil, nextReady
	case nearest:
		best := ready[0]
		for _, c := range ready[1:] {
			if !c.rttUnknown && (best.rttUnknown || c.rtt < best.rtt) {
				best = c
			}
		}
		return best, nextReady
	case len(ready) == 1:
		return ready[0], nextReady
	}
	i := random(len(ready))
	j := random(len(ready) - 1)
	if j >= i {
		j++
	}
	if ready[j].cheaper(ready[i]) {
		i = j
	}
	return ready[i], nextReady
}

var (
	// busyBackoff applies to a candidate that is busy or unreachable.
	busyBackoff = backoff.Policy{Initial: 5 * time.Millisecond, Max: time.Second, Factor: 2, Jitter: 0.5}
	// rejectedBackoff applies to a candidate that has rejected the caller.
	rejectedBackoff = backoff.Policy{Initial: 250 * time.Millisecond, Max: 15 * time.Second, Factor: 2}
)

// postpone excludes a busy or unreachable candidate for the next backoff. random is a random number in [0, 1).
func (c *candidate) postpone(now time.Time, random float64) { c.backOff(busyBackoff, now, random) }

func (c *candidate) backOff(p backoff.Policy, now time.Time, random float64) {
	base, delay := p.Next(c.backoff, random)
	c.backoff, c.retryAt = base, now.Add(delay)
}

// recordResponse records a response. A full candidate stays excluded, so that Caller.handOff can give its capacity to
// the waiting calls first.
func (c *candidate) recordResponse(load uint64) {
	c.load, c.rejection = load, nil
	if !c.full {
		c.readmit()
	}
}

// readmit makes the candidate available to all calls.
func (c *candidate) readmit() { c.full, c.backoff, c.retryAt = false, 0, time.Time{} }

// recordRejection records that the candidate rejects this caller.
func (c *candidate) recordRejection(cause error, now time.Time) {
	c.rejection = cause
	c.backOff(rejectedBackoff, now, 0)
}

// clearRejection makes a candidate that has rejected the caller available again. It reports whether there was a
// rejection.
func (c *candidate) clearRejection() bool {
	if c.rejection == nil {
		return false
	}
	c.rejection = nil
	c.readmit()
	return true
}
