package dht

import (
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// Limits of a search. They bound the work that hostile nodes can cause.
const (
	numClosest          = 8   // number of nodes that store the data for a target (Kademlia's k)
	maxQueries          = 100 // nodes queried in one search
	maxPerIP            = 2   // candidates with the same IP address
	maxNodesPerResponse = 16  // candidates accepted from one response
	maxInFlight         = 6   // queries in flight, not counting slow ones (Kademlia's alpha)

	slowAfter = 500 * time.Millisecond // after this time, other nodes are queried too
	lateAfter = time.Second            // after this time, the search may finish without the response
)

// search is the state of an iterative Kademlia lookup, which finds the nodes closest to a target. It decides which node
// to query next and does no I/O.
type search struct {
	target     krpc.ID
	allowed    func(netip.AddrPort) bool
	candidates []candidate // nodes with unknown ids first, then by distance from the target
	queried    int
	perIP      map[netip.Addr]int // number of candidates per IP address
}

// candidate is a DHT node that a search knows of.
type candidate struct {
	krpc.Node
	hasID      bool // whether ID is known
	state      candidateState
	sentAt     time.Time // when the query was sent
	slow       bool      // the query has been in flight for longer than slowAfter
	token      []byte
	observedIP netip.Addr // this host's address as the node sees it; invalid if not reported
	referrer   *referrer
}

// referrer counts how many of the candidates from one response have responded (good) or not (bad).
type referrer struct{ good, bad int }

// suspect reports whether so few of the referrer's candidates responded that the rest should be skipped. A hostile node
// can list any number of nonexistent nodes that are closer to the target than all honest nodes.
func (r *referrer) suspect() bool { return r.bad >= 4 && r.bad > 2*r.good }

type candidateState uint8

const (
	stateNew candidateState = iota
	stateWaiting
	stateFailed
	stateResponded
)

func newSearch(target krpc.ID, allowed func(netip.AddrPort) bool, seeds []netip.AddrPort) *search {
	s := &search{target: target, allowed: allowed, perIP: make(map[netip.Addr]int)}
	for _, a := range seeds {
		s.add(candidate{Addr: a, referrer: new(referrer)})
	}
	return s
}

// add inserts a candidate unless it is out of scope, is a duplicate, or exceeds the limit for its IP address.
func (s *search) add(p candidate) {
	ip := p.Addr.Addr()
	if !s.allowed(p.Addr) || s.perIP[ip] >= maxPerIP || s.find(p.Addr) != nil {
		return
	}
	s.perIP[ip]++
	at, _ := slices.BinarySearchFunc(s.candidates, p, s.order)
	s.candidates = slices.Insert(s.candidates, at, p)
}

func (s *search) order(a, b candidate) int {
	switch {
	case a.hasID && b.hasID:
		return s.target.CompareDistance(a.ID, b.ID)
	case a.hasID:
		return 1
	case b.hasID:
		return -1
	default:
		return 0
	}
}

func (s *search) find(a netip.AddrPort) *candidate {
	i := slices.IndexFunc(s.candidates, func(p candidate) bool { return p.Addr == a })
	if i < 0 {
		return nil
	}
	return &s.candidates[i]
}

// next returns a node to query now, if there is one. Slow nodes do not count against the concurrency limit.
func (s *search) next(now time.Time) (a netip.AddrPort, ok bool) {
	near, busy := 0, 0
	for i := range s.candidates {
		p := &s.candidates[i]
		if p.state == stateWaiting && !p.slow && now.Sub(p.sentAt) >= slowAfter {
			p.slow = true
			p.referrer.bad++
		}
		switch {
		case p.state == stateNew && p.referrer.suspect():
		case p.state == stateNew && (s.queried >= maxQueries || busy >= maxInFlight):
			return netip.AddrPort{}, false
		case p.state == stateNew:
			s.queried++
			p.state, p.sentAt = stateWaiting, now
			return p.Addr, true
		case p.state == stateWaiting && !p.slow:
			near++
			busy++
		case p.state == stateResponded:
			near++
		}
		if near >= numClosest {
			break
		}
	}
	if busy == 0 && near < numClosest && s.retrySuspects() {
		return s.next(now)
	}
	return netip.AddrPort{}, false
}

// retrySuspects makes the candidates of suspect referrers eligible again and reports whether there were any. It is the
// last resort of a search with too few responses, because honest nodes also list many nodes that have left the DHT.
func (s *search) retrySuspects() (found bool) {
	for _, p := range s.candidates {
		if p.state == stateNew && p.referrer.suspect() {
			p.referrer.bad, found = 0, true
		}
	}
	return found
}

// nextDeadline returns when to call next again if no response arrives first. Zero means that the search has finished.
func (s *search) nextDeadline(now time.Time) (next time.Time) {
	late := lateAfter
	if s.numResponses() == 0 {
		late = queryTimeout // wait longer, because a failed search costs seconds of backoff
	}
	for _, p := range s.candidates {
		at := p.sentAt.Add(slowAfter)
		if !at.After(now) {
			at = p.sentAt.Add(late)
		}
		if p.state == stateWaiting && at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// onResponse records a response and adds the nodes that it lists.
func (s *search) onResponse(from netip.AddrPort, m krpc.Message) {
	i := slices.IndexFunc(s.candidates, func(p candidate) bool { return p.Addr == from })
	p := s.candidates[i]
	p.state, p.token, p.observedIP = stateResponded, m.Token, m.SeenAt.Addr()
	p.referrer.good++
	if p.slow {
		p.referrer.bad--
	}
	p.ID, p.hasID = m.ID, true // the node's own id overrides the id that its referrer gave
	s.candidates = slices.Delete(s.candidates, i, i+1)
	at, _ := slices.BinarySearchFunc(s.candidates, p, s.order)
	s.candidates = slices.Insert(s.candidates, at, p)
	ref := new(referrer)
	for _, n := range m.Nodes[:min(len(m.Nodes), maxNodesPerResponse)] {
		s.add(candidate{Node: n, hasID: true, referrer: ref})
	}
}

// onFailure records that a query failed or timed out.
func (s *search) onFailure(from netip.AddrPort) {
	p := s.find(from)
	p.state = stateFailed
	if !p.slow {
		p.referrer.bad++
	}
}

// storageNodes returns the closest nodes that responded with a write token. These nodes store the data for the target.
func (s *search) storageNodes() (out []candidate) {
	for _, p := range s.candidates {
		if p.state == stateResponded && len(p.token) > 0 && len(out) < numClosest {
			out = append(out, p)
		}
	}
	return out
}

// sparse reports whether the search found too few storage nodes although the DHT has more nodes. Its result is then
// unreliable.
func (s *search) sparse() bool {
	return len(s.storageNodes()) < numClosest && slices.ContainsFunc(s.candidates, func(p candidate) bool { return p.hasID && p.state != stateResponded })
}

// seenAt returns the IP address at which most nodes see this host. It is invalid if no node has reported one.
func (s *search) seenAt() (best netip.Addr) {
	votes := make(map[netip.Addr]int)
	for _, p := range s.candidates {
		if p.observedIP.IsValid() {
			votes[p.observedIP]++
			if votes[p.observedIP] > votes[best] {
				best = p.observedIP
			}
		}
	}
	return best
}

// numResponses returns how many nodes have responded.
func (s *search) numResponses() (n int) {
	for _, p := range s.candidates {
		if p.state == stateResponded {
			n++
		}
	}
	return n
}
