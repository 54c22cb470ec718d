package mdns

import (
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Limits on the work that neighbors can cause. Dropping hints is harmless, because one reachable peer is enough to
// learn of all others.
const (
	neighboursMax = 1024
	hintsMax      = 8  // per neighbor
	checksMax     = 64 // in flight in total; each neighbor has at most one
)

// checkBackoff delays repeated checks of an endpoint, and checks for a neighbor whose last hint was wrong.
var rests = backoff.Policy{Initial: time.Second, Max: time.Minute, Factor: 2}

// endpoint is the claimed address of a peer.
type place struct {
	peer      id.PeerID
	ip        netip.Addr
	tcp, quic uint16
}

// hint is an endpoint that a neighbor has announced.
type hint struct {
	place
	due    time.Time // when to check the endpoint; zero if no check is scheduled
	checks int
	rest   time.Time // no new check is scheduled before this time
}

// neighbor is the state of one source address on the link.
type neighbour struct {
	hints []*hint
	busy  bool // whether a check is in flight
	fails int  // consecutive failed checks
	rest  time.Time
}

// hints holds the announced endpoints by neighbor. Each neighbor gets a fair share of the checks, and that share
// shrinks while its hints are wrong.
type hints map[netip.Addr]*neighbour

// add records that a neighbor announced an endpoint, and schedules a check after delay.
func (h hints) hear(now time.Time, from netip.Addr, p place, delay time.Duration) {
	n := h[from]
	if n == nil {
		if len(h) >= neighboursMax && !h.forget() {
			return
		}
		n = new(neighbour)
		h[from] = n
	}
	if k := n.hint(p); k != nil && k.due.IsZero() && !now.Before(k.rest) {
		k.due = now.Add(delay)
	}
}

// hint returns the hint for an endpoint and creates it if necessary. It returns nil if the neighbor's table is full of
// scheduled hints.
func (n *neighbour) hint(p place) *hint {
	var done *hint
	for _, k := range n.hints {
		if k.place == p {
			return k
		}
		if k.due.IsZero() && (done == nil || k.rest.Before(done.rest)) {
			done = k
		}
	}
	switch {
	case len(n.hints) < hintsMax:
		done = new(hint)
		n.hints = append(n.hints, done)
	case done == nil:
		return nil
	}
	*done = hint{place: p}
	return done
}

// evict removes a random idle neighbor, so that a flood from many addresses cannot lock out later neighbors. It reports
// whether it removed one.
func (h hints) forget() bool {
	for from, n := range h { // in random order
		if !n.busy {
			delete(h, from)
			return true
		}
	}
	return false
}

// check is a request to verify an endpoint. Once it has run, ok holds the result.
type check struct {
	from netip.Addr
	place
	ok bool
}

// next returns the checks to start now and the time of the next scheduled check. It cancels checks of endpoints for
// which wanted returns false.
func (h hints) next(now time.Time, wanted func(place) bool) (due []check, at time.Time) {
	sooner := func(t time.Time) {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	busy := 0
	for _, n := range h {
		if n.busy {
			busy++
		}
	}
	for from, n := range h { // in random order
		if n.busy {
			continue
		}
		var first *hint
		latest := n.rest
		for _, k := range n.hints {
			if !k.due.IsZero() && !wanted(k.place) {
				k.due = time.Time{}
			}
			if !k.due.IsZero() && (first == nil || k.due.Before(first.due)) {
				first = k
			}
			if k.rest.After(latest) {
				latest = k.rest
			}
		}
		switch {
		case first == nil:
			if now.Sub(latest) > rests.Max {
				delete(h, from)
			}
		case now.Before(first.due):
			sooner(first.due)
		case now.Before(n.rest):
			sooner(n.rest)
		case busy < checksMax: // otherwise, next is called again when a check completes
			busy++
			n.busy = true
			due = append(due, check{from: from, place: first.place})
		}
	}
	return due, at
}

// checked records the result of a check. The caller should then call next.
func (h hints) checked(now time.Time, c check) {
	n := h[c.from]
	if n == nil {
		return
	}
	n.busy = false
	if n.fails++; c.ok {
		n.fails = 0
	} else {
		n.rest = now.Add(rests.Delay(n.fails, 0))
	}
	if k := n.hint(c.place); k != nil {
		k.due = time.Time{}
		k.checks++
		k.rest = now.Add(rests.Delay(k.checks, 0))
	}
}
