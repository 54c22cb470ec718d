package mdns

import (
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Limits on the work that neighbors can cause. Dropping hints is harmless, because one reachable peer is enough to
// learn of all others.
const (
	maxNeighbors = 1024
	maxHints     = 8  // per neighbor
	maxChecks    = 64 // in flight in total; each neighbor has at most one
)

// checkBackoff delays repeated checks of an endpoint, and checks for a neighbor whose last hint was wrong.
var checkBackoff = backoff.Policy{Initial: time.Second, Max: time.Minute, Factor: 2}

// endpoint is the claimed address of a peer.
type endpoint struct {
	peer      id.PeerID
	ip        netip.Addr
	tcp, quic uint16
}

// hint is an endpoint that a neighbor has announced.
type hint struct {
	endpoint
	due       time.Time // when to check the endpoint; zero if no check is scheduled
	checks    int
	notBefore time.Time // no new check is scheduled before this time
}

// neighbor is the state of one source address on the link.
type neighbor struct {
	hints     []*hint
	busy      bool // whether a check is in flight
	fails     int  // consecutive failed checks
	notBefore time.Time
}

// hints holds the announced endpoints by neighbor. Each neighbor gets a fair share of the checks, and that share
// shrinks while its hints are wrong.
type hints map[netip.Addr]*neighbor

// add records that a neighbor announced an endpoint, and schedules a check after delay.
func (h hints) add(now time.Time, from netip.Addr, e endpoint, delay time.Duration) {
	n := h[from]
	if n == nil {
		if len(h) >= maxNeighbors && !h.evict() {
			return
		}
		n = new(neighbor)
		h[from] = n
	}
	if k := n.hint(e); k != nil && k.due.IsZero() && !now.Before(k.notBefore) {
		k.due = now.Add(delay)
	}
}

// hint returns the hint for an endpoint and creates it if necessary. It returns nil if the neighbor's table is full of
// scheduled hints.
func (n *neighbor) hint(e endpoint) *hint {
	var reusable *hint
	for _, k := range n.hints {
		if k.endpoint == e {
			return k
		}
		if k.due.IsZero() && (reusable == nil || k.notBefore.Before(reusable.notBefore)) {
			reusable = k
		}
	}
	switch {
	case len(n.hints) < maxHints:
		reusable = new(hint)
		n.hints = append(n.hints, reusable)
	case reusable == nil:
		return nil
	}
	*reusable = hint{endpoint: e}
	return reusable
}

// evict removes a random idle neighbor, so that a flood from many addresses cannot lock out later neighbors. It reports
// whether it removed one.
func (h hints) evict() bool {
	for from, n := range h { // in random order
		if !n.busy {
			delete(h, from)
			return true
		}
	}
	return false
}

// endBackoffs lets all endpoints be checked again, after this node's addresses have changed. Announcements do not end a
// backoff, because they are not authenticated.
func (h hints) endBackoffs(now time.Time) {
	for _, n := range h {
		n.notBefore = now
		for _, k := range n.hints {
			k.notBefore = now
		}
	}
}

// check is a request to verify an endpoint. Once it has run, ok holds the result.
type check struct {
	from netip.Addr
	endpoint
	ok bool
}

// next returns the checks to start now and the time of the next scheduled check. It cancels checks of endpoints for
// which wanted returns false.
func (h hints) next(now time.Time, wanted func(endpoint) bool) (due []check, at time.Time) {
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
		latest := n.notBefore
		for _, k := range n.hints {
			if !k.due.IsZero() && !wanted(k.endpoint) {
				k.due = time.Time{}
			}
			if !k.due.IsZero() && (first == nil || k.due.Before(first.due)) {
				first = k
			}
			if k.notBefore.After(latest) {
				latest = k.notBefore
			}
		}
		switch {
		case first == nil:
			if now.Sub(latest) > checkBackoff.Max {
				delete(h, from)
			}
		case now.Before(first.due):
			sooner(first.due)
		case now.Before(n.notBefore):
			sooner(n.notBefore)
		case busy < maxChecks: // otherwise, next is called again when a check completes
			busy++
			n.busy = true
			due = append(due, check{from: from, endpoint: first.endpoint})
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
	n.fails++
	if c.ok {
		n.fails = 0
	} else {
		n.notBefore = now.Add(checkBackoff.Delay(n.fails, 0))
	}
	if k := n.hint(c.endpoint); k != nil {
		k.due = time.Time{}
		k.checks++
		k.notBefore = now.Add(checkBackoff.Delay(k.checks, 0))
	}
}
