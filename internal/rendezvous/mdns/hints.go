package mdns

import (
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Limits of what neighbours can make a node do. One peer that answers is enough to learn of all others, so honest
// neighbours do not miss what is left out.
const (
	neighboursMax = 1024
	hintsMax      = 8  // of one neighbour
	checksMax     = 64 // under way at a time, one for each neighbour
)

// rests are the pauses before the next check of a place, and of a neighbour that was wrong.
var rests = backoff.Policy{Initial: time.Second, Max: time.Minute, Factor: 2}

// place is where a peer is said to be.
type place struct {
	peer      id.PeerID
	ip        netip.Addr
	tcp, quic uint16
}

// hint is a place that a neighbour named.
type hint struct {
	place
	due    time.Time // of the check; zero: there is none to do
	checks int
	rest   time.Time // until then it is not checked again
}

// neighbour is an address on the link from which hints come.
type neighbour struct {
	hints []*hint
	busy  bool // a check is under way
	fails int  // in a row
	rest  time.Time
}

// hints are the places that neighbours named. Each neighbour has its share of the checks, and less and less of it while
// what it says is wrong.
type hints map[netip.Addr]*neighbour

// hear takes in that a neighbour names a place, to be checked after a delay.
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

// hint returns what is known of a place, which may be nothing yet. It returns nil if there is no room for more.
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

// forget makes room for a neighbour, at the expense of any other: a flood from many addresses cannot shut out who comes
// later.
func (h hints) forget() bool {
	for from, n := range h { // in random order
		if !n.busy {
			delete(h, from)
			return true
		}
	}
	return false
}

// check is one that is to be made, or how it ended.
type check struct {
	from netip.Addr
	place
	ok bool
}

// next returns the checks to make now, and when there is one again. wanted says whether a place is of use still.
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
		case busy < checksMax: // otherwise the end of one asks again
			busy++
			n.busy = true
			due = append(due, check{from: from, place: first.place})
		}
	}
	return due, at
}

// checked records how a check ended, after which next may have more to do.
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
