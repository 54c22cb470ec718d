package transport

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// Endpoint returns the host and port of a multiaddr in the form that messages use, such as 10.0.0.5:4001 or
// [fe80::1%eth0]:4001. It returns any other string unchanged.
func Endpoint(addr string) string {
	parts, zone := strings.Split(addr, "/"), ""
	if len(parts) >= 7 && parts[1] == "ip6zone" {
		parts, zone = parts[2:], "%"+parts[2]
	}
	if len(parts) < 5 {
		return addr
	}
	if strings.Contains(parts[2], ":") {
		return "[" + parts[2] + zone + "]:" + parts[4]
	}
	return parts[2] + ":" + parts[4]
}

// IPOf returns the IP address at the start of a multiaddr. The result is invalid if there is none.
func IPOf(addr string) netip.Addr {
	at, _ := netip.ParseAddrPort(Endpoint(addr))
	return at.Addr()
}

// DirectSites groups multiaddrs by their [Endpoint], in the order given. It omits relayed addresses, and omits loopback
// addresses unless there are no others.
func DirectSites(addrs []string) (sites []Site) {
	for _, a := range addrs {
		if strings.Contains(a, RelaySuffix) {
			continue
		}
		if i := slices.IndexFunc(sites, func(s Site) bool { return Endpoint(s[0]) == Endpoint(a) }); i >= 0 {
			sites[i] = append(sites[i], a)
		} else {
			sites = append(sites, Site{a})
		}
	}
	loopback := func(s Site) bool { return IPOf(s[0]).IsLoopback() }
	if others := slices.DeleteFunc(slices.Clone(sites), loopback); len(others) > 0 {
		return others
	}
	return sites
}

// Endpoints returns the endpoints of the [DirectSites], separated by commas.
func Endpoints(addrs []string) string {
	var out []string
	for _, s := range DirectSites(addrs) {
		out = append(out, Endpoint(s[0]))
	}
	return strings.Join(out, ", ")
}

// DialProblem describes in one clause why no node was reached at an endpoint. err is the error of the dial, or nil if
// the dial is still in flight.
func DialProblem(endpoint string, err error) string {
	if other, ok := errors.AsType[*OtherPeerError](err); ok {
		return endpoint + " belongs to another node, " + other.Peer.Short()
	}
	switch {
	case platform.IsConnRefused(err):
		return endpoint + " refuses the connection"
	case platform.IsUnreachable(err):
		return "there is no route to " + endpoint
	default:
		return endpoint + " does not respond"
	}
}

// HasRelay reports whether any of a peer's addresses leads through a relay.
func HasRelay(addrs []string) bool {
	return slices.ContainsFunc(addrs, func(a string) bool { return strings.HasSuffix(a, RelaySuffix) })
}
