package p2p

import (
	"net/netip"
	"slices"
	"strings"

	ma "github.com/multiformats/go-multiaddr"
)

// A peer can only test the address family over which it is connected. If all peers of a host use IPv6, a successful
// dial-back says nothing about callers that have only IPv4.

// onlyIPv6Tested reports whether peers have tested a public IPv6 address of the host, and no public IPv4 address.
func onlyIPv6Tested(fronts []front) bool {
	tested := func(is func(netip.Addr) bool) bool {
		return slices.ContainsFunc(fronts, func(f front) bool { return is(f.ip) && farness(f.ip) == 0 && f.tried() })
	}
	return tested(netip.Addr.Is6) && !tested(netip.Addr.Is4)
}

// needsRelays reports whether some callers cannot dial the host directly. ownIPv4 returns the result of [host.publicIPv4].
func needsRelays(fronts []front, ownIPv4 func() []string) bool {
	known, open := judge(fronts)
	return known && (!open || onlyIPv6Tested(fronts) && len(ownIPv4()) == 0)
}

// publicIPv4 returns the public IPv4 addresses that the host advertises or listens on.
func (h *host) publicIPv4() (out []string) {
	for _, a := range slices.Concat(h.advertised, spellOut(h.listening(), interfaces())) {
		if isPublicIPv4(a) && !slices.Contains(out, a.String()) {
			out = append(out, a.String())
		}
	}
	return out
}

func isPublicIPv4(a ma.Multiaddr) bool {
	ip := ipIn(a)
	return ip.Is4() && farness(ip) == 0
}

// overIPv6Only reports whether all addresses that lead through the relay are IPv6 addresses.
func (p *heldPlace) overIPv6Only() bool {
	return !slices.ContainsFunc(p.addrs, func(a string) bool { return !strings.HasPrefix(a, "/ip6/") })
}

// lacksIPv4RelayLocked reports whether the host has the usual number of reservations, but none at a relay with an IPv4
// address. It then looks for one more relay.
func (o *outside) lacksIPv4RelayLocked() bool {
	for _, p := range o.held {
		if !p.overIPv6Only() {
			return false
		}
	}
	return len(o.held) >= relaysWanted
}
