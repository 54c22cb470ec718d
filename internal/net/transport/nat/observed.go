package nat

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

const (
	// maxObservations is the number of peers whose observations are kept.
	maxObservations = 16
	// observationRefresh is the age at which a peer is queried again.
	observationRefresh = 3 * time.Minute
	// confirmationDelay replaces observationRefresh after the first failed dial-back to a local address.
	confirmationDelay = 5 * time.Second
	// observationTTL is the age at which an observation is discarded.
	observationTTL = 10 * time.Minute
	// replacedAddrTTL is how long the other peers have to confirm an address after one peer has seen it change.
	replacedAddrTTL = 5 * time.Second
)

// observation is one peer's report about this host.
type observation struct {
	ip     netip.Addr     // the source address that the peer observes
	local  bool           // ip belongs to a local interface, so there is no NAT on the path
	udp    netip.AddrPort // the observed endpoint of the QUIC socket; invalid if the peer is connected over TCP
	tested bool           // the dial-back has completed
	open   []Port         // the ports at which the dial-back succeeded
	at     time.Time      // when the report arrived
}

// makeDue makes the observation due for a refresh.
func (o *observation) makeDue() { o.backdate(observationRefresh + time.Second) }

// backdate gives the observation at least the given age.
func (o *observation) backdate(age time.Duration) {
	if at := time.Now().Add(-age); o.at.After(at) {
		o.at = at
	}
}

// invalidate makes the observation due for a refresh. Until then, a failed dial-back counts as not tested.
func (o *observation) invalidate() {
	o.makeDue()
	o.tested = len(o.open) > 0
}

// failed reports whether there is an observation whose dial-back has reached no port.
func (o *observation) failed() bool { return o != nil && o.tested && len(o.open) == 0 }

// observations holds the latest observation of each peer. It is not safe for concurrent use.
type observations map[id.PeerID]*observation

// add records a peer's observation. If the table is full, it evicts the oldest observation.
func (obs observations) add(p id.PeerID, o *observation) {
	if _, known := obs[p]; !known && len(obs) >= maxObservations {
		var oldest id.PeerID
		for q, other := range obs {
			if oldest.IsZero() || other.at.Before(obs[oldest].at) {
				oldest = q
			}
		}
		delete(obs, oldest)
	}
	obs[p] = o
}

// scheduleConfirmation makes a peer's next observation due early if it is the first failure on a path without NAT. A busy
// host or a lost packet causes the same timeout as a firewall.
func (obs observations) scheduleConfirmation(p id.PeerID, next *observation) {
	if next.local && next.failed() && !obs[p].failed() {
		next.at = next.at.Add(confirmationDelay - observationRefresh)
	}
}

// shouldQuery reports whether the peer's observation is due for a refresh, or is missing and fits in the table.
func (obs observations) shouldQuery(p id.PeerID, now time.Time) bool {
	o := obs[p]
	return o == nil && len(obs) < maxObservations || o != nil && now.Sub(o.at) > observationRefresh
}

// expire discards old observations. It keeps the latest observation from the internet if that shows a NAT that peers cannot
// pass, so that the host still knows that it needs relays after a long outage.
func (obs observations) expire(now time.Time) {
	var latest *observation
	for _, o := range obs {
		if o.ip.IsGlobalUnicast() && ScopeOf(o.ip) == ScopePublic && (latest == nil || o.at.After(latest.at)) {
			latest = o
		}
	}
	maps.DeleteFunc(obs, func(_ id.PeerID, o *observation) bool {
		keep := o == latest && !o.local && len(o.open) == 0
		return !keep && now.Sub(o.at) > observationTTL
	})
}

// expireSoon makes the observations of an address due for a refresh, and lets them expire after replacedAddrTTL.
func (obs observations) expireSoon(ip netip.Addr) {
	for _, o := range obs {
		if o.ip == ip {
			o.backdate(observationTTL - replacedAddrTTL)
		}
	}
}

// observedAddr sums up the observations of one IP address.
type observedAddr struct {
	ip                netip.Addr
	local             bool   // ip belongs to a local interface
	succeeded, failed int    // the number of peers with each dial-back result
	ports             []Port // the ports at which a dial-back succeeded, UDP first
}

// addrs groups the observations by IP address. Public addresses come first.
func (obs observations) addrs() []observedAddr {
	var out []observedAddr
	for _, o := range obs {
		i := slices.IndexFunc(out, func(a observedAddr) bool { return a.ip == o.ip })
		if i < 0 {
			i = len(out)
			out = append(out, observedAddr{ip: o.ip, local: o.local})
		}
		a := &out[i]
		switch {
		case len(o.open) > 0:
			a.succeeded++
		case o.tested || !o.local: // Behind a NAT, a pending dial-back will most likely fail.
			a.failed++
		}
		for _, p := range o.open {
			if !slices.Contains(a.ports, p) {
				a.ports = append(a.ports, p)
			}
		}
	}
	slices.SortFunc(out, func(a, b observedAddr) int {
		return cmp.Or(cmp.Compare(ScopeOf(a.ip), ScopeOf(b.ip)), a.ip.Compare(b.ip))
	})
	for _, a := range out {
		slices.SortFunc(a.ports, udpFirst)
	}
	return out
}

func udpFirst(a, b Port) int {
	switch {
	case a.UDP == b.UDP:
		return 0
	case a.UDP:
		return -1
	default:
		return 1
	}
}

// tested reports whether there is any dial-back result for the address.
func (a *observedAddr) tested() bool { return a.succeeded+a.failed > 0 }

// reachable reports whether most dial-backs to the address succeeded.
func (a *observedAddr) reachable() bool { return a.succeeded > a.failed }

// reachability reports whether the host is reachable at all of its tested addresses. known is false until an address has
// been tested.
//
// If public addresses have been tested, they alone decide, with one vote count for IPv4 and one for IPv6. A peer that
// observes a private address in that case is behind a NAT that rewrites the source address, as container networks do.
func reachability(addrs []observedAddr) (known, reachable bool) {
	var v4, v6 observedAddr
	for _, a := range addrs {
		sum := &v6
		if a.ip.Is4() {
			sum = &v4
		}
		if ScopeOf(a.ip) == ScopePublic {
			sum.succeeded += a.succeeded
			sum.failed += a.failed
		}
	}
	if v4.tested() || v6.tested() {
		addrs = []observedAddr{v4, v6}
	}
	reachable = true
	for _, a := range addrs {
		if a.tested() {
			known = true
			reachable = reachable && a.reachable()
		}
	}
	return known, known && reachable
}

// onlyIPv6Tested reports whether peers have tested a public IPv6 address of the host, but no public IPv4 address. A peer
// can test only the address family of its connection, so the host may still be unreachable for IPv4-only peers.
func onlyIPv6Tested(addrs []observedAddr) bool {
	tested := func(inFamily func(netip.Addr) bool) bool {
		return slices.ContainsFunc(addrs, func(a observedAddr) bool {
			return inFamily(a.ip) && ScopeOf(a.ip) == ScopePublic && a.tested()
		})
	}
	return tested(netip.Addr.Is6) && !tested(netip.Addr.Is4)
}
