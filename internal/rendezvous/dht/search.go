package dht

import (
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// Limits of a search. They bound what hostile nodes can make of it.
const (
	nearest    = 8   // nodes that keep what belongs to a target
	askedMost  = 100 // nodes in one search
	askedAtHis = 2   // of them at one IP address
	fromAnswer = 16  // nodes that are taken from one answer
	atATime    = 6   // answers that are waited for

	slowAfter = 500 * time.Millisecond // then others are asked too
	lateAfter = time.Second            // then the search may end without the answer
)

// search finds the nodes that are nearest to a target, by asking those that it knows for nearer ones. It decides which
// node to ask next, and does no I/O.
type search struct {
	target krpc.ID
	may    func(netip.AddrPort) bool
	list   []place // nearest first; before them those whose ids are not known
	asked  int
	at     map[netip.Addr]int // how many of the list have the IP address
}

// place is a node in a search.
type place struct {
	krpc.Node
	named bool // the id is known
	state placeState
	since time.Time // when it was asked
	slow  bool      // it did not answer soon
	token []byte
	sees  netip.Addr // the address at which it sees this host; invalid: it did not say
	from  *giver
}

// giver is a node that named others, and how many of these answered.
type giver struct{ good, bad int }

// doubtful reports whether so few answered that the others are left out. A hostile node can name any number of nodes that
// do not exist, each nearer to the target than all honest ones.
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

// add takes note of a node, unless there are enough at its address.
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

// next returns a node to ask now, if there is one. Those that are slow do not hold up the others.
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

// forgive makes the nodes of doubtful givers eligible again, and reports whether there are any. It is the last resort of a
// search with too few responses: honest nodes also name many nodes that have left the DHT.
func (s *search) forgive() (some bool) {
	for _, p := range s.list {
		if p.state == fresh && p.from.doubtful() {
			p.from.bad, some = 0, true
		}
	}
	return some
}

// pending returns when to call next again if no answer arrives before; zero: the search is over.
func (s *search) pending(now time.Time) (next time.Time) {
	late := lateAfter
	if s.answers() == 0 {
		late = answerWithin // without any answer the node pauses for seconds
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

// heard records an answer.
func (s *search) heard(from netip.AddrPort, m krpc.Message) {
	i := slices.IndexFunc(s.list, func(p place) bool { return p.Addr == from })
	p := s.list[i]
	p.state, p.token, p.sees = answered, m.Token, m.SeenAt.Addr()
	p.from.good++
	if p.slow {
		p.from.bad--
	}
	p.ID, p.named = m.ID, true // what others said of it does not count
	s.list = slices.Delete(s.list, i, i+1)
	at, _ := slices.BinarySearchFunc(s.list, p, s.order)
	s.list = slices.Insert(s.list, at, p)
	named := new(giver)
	for _, n := range m.Nodes[:min(len(m.Nodes), fromAnswer)] {
		s.add(place{Node: n, named: true, from: named})
	}
}

// missed records that there was no answer.
func (s *search) missed(from netip.AddrPort) {
	p := s.find(from)
	p.state = silent
	if !p.slow {
		p.from.bad++
	}
}

// keepers returns the nearest nodes that answered with a token: those that keep what belongs to the target.
func (s *search) keepers() (out []place) {
	for _, p := range s.list {
		if p.state == answered && len(p.token) > 0 && len(out) < nearest {
			out = append(out, p)
		}
	}
	return out
}

// sparse reports whether the search found too few keepers although the DHT has more nodes. Its result is then unreliable.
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

// answers returns how many nodes answered.
func (s *search) answers() (n int) {
	for _, p := range s.list {
		if p.state == answered {
			n++
		}
	}
	return n
}
