package p2p

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// This file is the part of finding out who can reach a host that only computes. A host asks some peers from where they see
// its packets come, and whether they can dial it there.

// Limits of what is asked and remembered.
const (
	portsMax   = 8
	sightsMax  = 16               // of so many peers
	sightValid = 10 * time.Minute // then it is forgotten
	sightFresh = 3 * time.Minute  // then the peer is asked again
)

// port is one that a host listens on, or that a router forwards to it.
type port struct {
	udp    bool
	number uint16
}

// question is what a host asks: to be dialled at these ports, at the address from which it asks.
type question struct{ ports []port }

func (m *question) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, &m.ports, portsMax, 2, func(p *port, c *wirefmt.Cursor) {
		c.Bool(&p.udp)
		wirefmt.Uint(c, &p.number)
	})
}

// seen is the first part of the answer: from where the question came.
type seen struct {
	at  netip.AddrPort // invalid: through a relay, which says nothing
	udp bool
}

func (m *seen) Fields(c *wirefmt.Cursor) {
	ip, number := m.at.Addr().As16(), m.at.Port()
	c.Array(ip[:])
	wirefmt.Uint(c, &number)
	c.Bool(&m.udp)
	if c.Writes() {
		return
	}
	if ip == [16]byte{} {
		if number != 0 {
			c.Fail("a port without an address")
		}
	} else {
		m.at = netip.AddrPortFrom(netip.AddrFrom16(ip).Unmap(), number)
	}
}

// dialled is the second part of the answer: the ports at which this host answered.
type dialled struct{ ports []port }

func (m *dialled) Fields(c *wirefmt.Cursor) { (*question)(m).Fields(c) }

// sight is how a peer sees this host.
type sight struct {
	ip    netip.Addr
	own   bool           // it is the address of one of the machine's interfaces
	udp   netip.AddrPort // where packets of the QUIC socket come from; invalid: not known
	tried bool           // the peer has tried to dial; until then the rest is open
	open  []port         // at which it got an answer
	at    time.Time
}

// outlook is what a host knows of how others can reach it. It has no lock.
type outlook map[id.PeerID]*sight

// add notes how a peer sees the host.
func (o outlook) add(p id.PeerID, s *sight) {
	if _, known := o[p]; !known && len(o) >= sightsMax {
		var first id.PeerID
		for q, old := range o {
			if first.IsZero() || old.at.Before(o[first].at) {
				first = q
			}
		}
		delete(o, first)
	}
	o[p] = s
}

// wants reports whether the peer should be asked now.
func (o outlook) wants(p id.PeerID, now time.Time) bool {
	s := o[p]
	return s == nil && len(o) < sightsMax || s != nil && now.Sub(s.at) > sightFresh
}

func (o outlook) expire(now time.Time) {
	for p, s := range o {
		if now.Sub(s.at) > sightValid {
			delete(o, p)
		}
	}
}

// front is an address at which peers see a host, and what they have tried there.
type front struct {
	ip           netip.Addr
	own          bool
	open, closed int    // peers
	ports        []port // that answered
}

// fronts returns the addresses at which peers see the host, public ones first.
func (o outlook) fronts() []front {
	var out []front
	for _, s := range o {
		at := slices.IndexFunc(out, func(f front) bool { return f.ip == s.ip })
		if at < 0 {
			at = len(out)
			out = append(out, front{ip: s.ip, own: s.own})
		}
		f := &out[at]
		switch {
		case len(s.open) > 0:
			f.open++
		case s.tried || !s.own: // behind a router that translates addresses the answer is known in advance, mostly
			f.closed++
		}
		for _, x := range s.open {
			if !slices.Contains(f.ports, x) {
				f.ports = append(f.ports, x)
			}
		}
	}
	slices.SortFunc(out, func(a, b front) int {
		return cmp.Or(cmp.Compare(farness(a.ip), farness(b.ip)), a.ip.Compare(b.ip))
	})
	for _, f := range out {
		slices.SortFunc(f.ports, func(a, b port) int { return cmp.Compare(flag(a.udp), flag(b.udp)) })
	}
	return out
}

// tried reports whether any peer has an answer.
func (f *front) tried() bool { return f.open+f.closed > 0 }

// reachable reports whether most peers that tried could dial the host there.
func (f *front) reachable() bool { return f.open > f.closed }

// judge says whether the host can be reached wherever peers see it. known is false as long as no peer has tried.
//
// Public addresses decide alone, if peers see any: who sees a private one then is behind a router of its own, which shows
// it another sender, as the networks of containers do. Those of IPv4 count together, as do those of IPv6.
func judge(all []front) (known, open bool) {
	var four, six front
	for _, f := range all {
		sum := &six
		if f.ip.Is4() {
			sum = &four
		}
		if farness(f.ip) == 0 {
			sum.open += f.open
			sum.closed += f.closed
		}
	}
	if four.tried() || six.tried() {
		all = []front{four, six}
	}
	open = true
	for _, f := range all {
		if f.tried() {
			known = true
			open = open && f.reachable()
		}
	}
	return known, known && open
}

// farness is 0 for addresses that mean the same machine everywhere, and more for those of smaller networks.
func farness(ip netip.Addr) int {
	switch {
	case ip.IsLoopback():
		return 3
	case ip.IsLinkLocalUnicast():
		return 2
	case transport.Private(ip):
		return 1
	default:
		return 0
	}
}

// flag is 0 for true, which comes first.
func flag(b bool) int {
	if b {
		return 0
	}
	return 1
}
