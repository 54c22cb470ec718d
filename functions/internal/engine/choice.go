package engine

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// candidate is a node that serves a function, as one caller sees it. The caller's mutex guards all fields but
// peer.
type candidate struct {
	peer id.PeerID
	info discovery.PeerInfo
	rtt  time.Duration // round-trip time; zero for this node
	far  bool          // rtt is not known yet

	inFlight int           // number of calls of this caller in progress there
	load     uint64        // load in the latest answer, see gate.load
	retryAt  time.Time     // the caller does not choose it before this time
	backoff  time.Duration // latest back-off
	full     bool          // it has rejected a call as busy; waiting calls follow its answers, see Caller.passOn
	refused  error         // why it rejects this caller; nil if it does not. It is retried after a change of either node, and after a pause
}

// cheaper reports whether a call is expected to take less time at c than at o, given the load and, if both
// are known, the round-trip times.
func (c *candidate) cheaper(o *candidate) bool {
	const work = 50 * time.Microsecond // assumed time of a call on an idle node
	own, other := work+c.rtt, work+o.rtt
	if c.far || o.far {
		own, other = work, work
	}
	return float64(own)*c.busy() < float64(other)*o.busy()
}

// busy returns a factor that grows with the number of calls at the candidate.
func (c *candidate) busy() float64 { return (1 + float64(c.inFlight)) * (100 + float64(c.load)) }

// choose returns the candidate to call, or nil if none is ready. Then it also returns when the first one will
// be, or the zero time if only a change can make one ready.
//
// It picks two ready candidates at random and returns the cheaper one, which spreads load nearly as well as
// comparing all (Mitzenmacher, "The power of two choices in randomized load balancing", 2001). With nearest
// it returns the one with the shortest round-trip time. It never returns except.
func choose(all []*candidate, now time.Time, nearest bool, random func(n int) int, except *candidate) (*candidate, time.Time) {
	var few [8]*candidate // saves an allocation
	ready := few[:0]
	var again time.Time
	for _, c := range all {
		switch {
		case c == except:
		case now.Before(c.retryAt):
			if c.refused == nil && (again.IsZero() || c.retryAt.Before(again)) {
				again = c.retryAt
			}
		default:
			ready = append(ready, c)
		}
	}
	switch {
	case len(ready) == 0:
		return nil, again
	case nearest:
		best := ready[0]
		for _, c := range ready[1:] {
			if !c.far && (best.far || c.rtt < best.rtt) {
				best = c
			}
		}
		return best, again
	case len(ready) == 1:
		return ready[0], again
	}
	i := random(len(ready))
	j := random(len(ready) - 1)
	if j >= i {
		j++
	}
	if ready[j].cheaper(ready[i]) {
		i = j
	}
	return ready[i], again
}

var (
	// busyBackoff applies to a candidate that is busy or unreachable.
	busyBackoff = backoff.Policy{Initial: 5 * time.Millisecond, Max: time.Second, Factor: 2, Jitter: 0.5}
	// rejectedBackoff applies to a candidate that has rejected the caller.
	rejectedBackoff = backoff.Policy{Initial: 250 * time.Millisecond, Max: 15 * time.Second, Factor: 2}
)

// postpone excludes a busy or unreachable candidate for a random time, whose mean doubles with each failure
// in a row.
func (c *candidate) postpone(now time.Time, random float64) { c.backOff(busyBackoff, now, random) }

func (c *candidate) backOff(p backoff.Policy, now time.Time, random float64) {
	base, delay := p.Next(c.backoff, random)
	c.backoff, c.retryAt = base, now.Add(delay)
}

// answered records an answer. A full candidate stays excluded: Caller.passOn gives its capacity to waiting
// calls first.
func (c *candidate) answered(load uint64) {
	c.load, c.refused = load, nil
	if !c.full {
		c.readmit()
	}
}

// readmit makes the candidate available to all calls.
func (c *candidate) readmit() { c.full, c.backoff, c.retryAt = false, 0, time.Time{} }

// refuse records that the candidate rejects this caller.
func (c *candidate) refuse(why error, now time.Time) {
	c.refused = why
	c.backOff(rejectedBackoff, now, 0)
}

// clearRefusal makes a candidate available again that has rejected the caller. It reports whether it had.
func (c *candidate) clearRefusal() bool {
	if c.refused == nil {
		return false
	}
	c.refused = nil
	c.readmit()
	return true
}
