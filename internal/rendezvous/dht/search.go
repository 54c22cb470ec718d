package dht

import (
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// Limits of a search. They bound the work that hostile nodes can cause.
const (
	nearest    = 8   // number of nodes that store the data for a target (Kademlia's k)
	askedMost  = 100 // nodes queried in one search
	askedAtHis = 2   // candidates with the same IP address
	fromAnswer = 16  // candidates accepted from one response
	atATime    = 6   // queries in flight, not counting slow ones (Kademlia's alpha)

	slowAfter = 500 * time.Millisecond // after this time, other nodes are queried too
	lateAfter = time.Second            // after this time, the search may finish without the response
)

// search is the state of an iterative Kademlia lookup, which finds the nodes closest to a target. It decides which node
// to query next and does no I/O.
type search struct {
	target krpc.ID
	may    func(netip.AddrPort) bool
	list   []place // nodes with unknown ids first, then by distance from the target
	asked  int
	at     map[netip.Addr]int // number of candidates per IP address
}

// candidate is a DHT node that a search knows of.
type place struct {
	krpc.Node
	named bool // whether ID is known
	state placeState
	since time.Time // when the query was sent
	slow  bool      // the query has been in flight for longer than slowAfter
	token []byte
	sees  netip.Addr // this host's address as the node sees it; invalid if not reported
	from  *giver
}

// referrer counts how many of the candidates from one response have responded (good) or not (bad).
type giver struct{ good, bad int }

// suspect reports whether so few of the referrer's candidates responded that the rest should be skipped. A hostile node
// can list any number of nonexistent nodes that are closer to the target than all honest nodes.
func (g *giver) doubtful() bool { return g.bad >= 4 && g.bad > 2*g.good }

type placeState uint8

const (
	fresh placeState = iota
	waiting
	silent
	answered
)

func newSearch(target krpc.ID, may func(netip.AddrPort) bool, begin []netip.AddrPort) *search {
	s := &search{target: target, may: may, at: make(map[netip.Addr]int)}
	for _, a := range begin {
		s.add(place{Node: krpc.Node{Addr: a}, from: new(giver)})
	}
	return s
}

// add inserts a candidate unless it is out of scope, is a duplicate, or exceeds the limit for its IP address.
func (s *search) add(p place) {
	ip := p.Addr.Addr()
	if !s.may(p.Addr) || s.at[ip] >= askedAtHis || s.find(p.Addr) != nil {
		return
	}
	s.at[ip]++
	at, _ := slices.BinarySearchFunc(s.list, p, s.order)
	s.list = slices.Insert(s.list, at, p)
}

func (s *search) order(a, b place) int {
	switch {
	case a.named && b.named:
		return s.target.Closer(a.ID, b.ID)
	case a.named:
		return 1
	case b.named:
		return -1
	default:
		return 0
	}
}

func (s *search) find(a netip.AddrPort) *place {
	i := slices.IndexFunc(s.list, func(p place) bool { return p.Addr == a })
	if i < 0 {
		return nil
	}
	return &s.list[i]
}

// next returns a node to query now, if there is one. Slow nodes do not count against the concurrency limit.
func (s *search) next(now time.Time) (a netip.AddrPort, ok bool) {
	near, busy := 0, 0
	for i := range s.list {
		p := &s.list[i]
		if p.state == waiting && !p.slow && now.Sub(p.since) >= slowAfter {
			p.slow = true
			p.from.bad++
		}
		switch {
		case p.state == fresh && p.from.doubtful():
		case p.state == fresh && (s.asked >= askedMost || busy >= atATime):
			return netip.AddrPort{}, false
		case p.state == fresh:
			s.asked++
			p.state, p.since = waiting, now
			return p.Addr, true
		case p.state == waiting && !p.slow:
			near++
			busy++
		case p.state == answered:
			near++
		}
		if near >= nearest {
			break
		}
	}
	if busy == 0 && near < nearest && s.forgive() {
		return s.next(now)
	}
	return netip.AddrPort{}, false
}

// retrySuspects makes the candidates of suspect referrers eligible again and reports whether there were any. It is the
// last resort of a search with too few responses, because honest nodes also list many nodes that have left the DHT.
func (s *search) forgive() (some bool) {
	for _, p := range s.list {
		if p.state == fresh && p.from.doubtful() {
			p.from.bad, some = 0, true
		}
	}
	return some
}

// nextDeadline returns when to call next again if no response arrives first. Zero means that the search has finished.
func (s *search) pending(now time.Time) (next time.Time) {
	late := lateAfter
	if s.answers() == 0 {
		late = answerWithin // wait longer, because a failed search costs seconds of backoff
	}
	for _, p := range s.list {
		at := p.since.Add(slowAfter)
		if !at.After(now) {
			at = p.since.Add(late)
		}
		if p.state == waiting && at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// onResponse records a response and adds the nodes that it lists.
func (s *search) heard(from netip.AddrPort, m krpc.Message) {
	i := slices.IndexFunc(s.list, func(p place) bool { return p.Addr == from })
	p := s.list[i]
	p.state, p.token, p.sees = answered, m.Token, m.SeenAt.Addr()
	p.from.good++
	if p.slow {
		p.from.bad--
	}
	p.ID, p.named = m.ID, true // the node's own id overrides the id that its referrer gave
	s.list = slices.Delete(s.list, i, i+1)
	at, _ := slices.BinarySearchFunc(s.list, p, s.order)
	s.list = slices.Insert(s.list, at, p)
	named := new(giver)
	for _, n := range m.Nodes[:min(len(m.Nodes), fromAnswer)] {
		s.add(place{Node: n, named: true, from: named})
	}
}

// onFailure records that a query failed or timed out.
func (s *search) missed(from netip.AddrPort) {
	p := s.find(from)
	p.state = silent
	if !p.slow {
		p.from.bad++
	}
}

// storageNodes returns the closest nodes that responded with a write token. These nodes store the data for the target.
func (s *search) keepers() (out []place) {
	for _, p := range s.list {
		if p.state == answered && len(p.token) > 0 && len(out) < nearest {
			out = append(out, p)
		}
	}
	return out
}

// sparse reports whether the search found too few storage nodes although the DHT has more nodes. Its result is then
// unreliable.
func (s *search) sparse() bool {
	return len(s.keepers()) < nearest && slices.ContainsFunc(s.list, func(p place) bool { return p.named && p.state != answered })
}

// seenAt returns the IP address at which most nodes see this host. It is invalid if no node has reported one.
func (s *search) seenAt() (best netip.Addr) {
	votes := make(map[netip.Addr]int)
	for _, p := range s.list {
		if p.sees.IsValid() {
			if votes[p.sees]++; votes[p.sees] > votes[best] {
				best = p.sees
			}
		}
	}
	return best
}

// numResponses returns how many nodes have responded.
func (s *search) answers() (n int) {
	for _, p := range s.list {
		if p.state == answered {
			n++
		}
	}
	return n
}
