package dht

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// scope is a set of address classes. A client accepts only nodes and peers in the same classes as its routers. The
// public DHT therefore cannot make a node send packets into its LAN, and a DHT on loopback stays on the host.
type scope uint8

const (
	public scope = 1 << iota
	private
	loopback
)

// reserved lists special-purpose ranges that would otherwise count as public.
var reserved = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),
	netip.MustParsePrefix("192.0.0.0/24"),
	netip.MustParsePrefix("192.0.2.0/24"),
	netip.MustParsePrefix("192.88.99.0/24"),
	netip.MustParsePrefix("198.18.0.0/15"),
	netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"),
	netip.MustParsePrefix("240.0.0.0/4"),
	netip.MustParsePrefix("64:ff9b::/96"),
	netip.MustParsePrefix("64:ff9b:1::/48"),
	netip.MustParsePrefix("100::/64"),
	netip.MustParsePrefix("2001::/23"),
	netip.MustParsePrefix("2001:db8::/32"),
	netip.MustParsePrefix("2002::/16"),
	netip.MustParsePrefix("3fff::/20"),
	netip.MustParsePrefix("fec0::/10"),
}

// scopeOf returns the class of an address, or 0 if the address does not identify a single host.
func scopeOf(a netip.Addr) scope {
	a = a.Unmap()
	switch {
	case a.IsLoopback():
		return loopback
	case transport.Private(a):
		return private
	case !a.IsGlobalUnicast(), a.Zone() != "", slices.ContainsFunc(reserved, func(p netip.Prefix) bool { return p.Contains(a) }):
		return 0
	default:
		return public
	}
}

func (s scope) has(a netip.AddrPort) bool { return a.Port() > 0 && s&scopeOf(a.Addr()) != 0 }

// family is an address family. IPv4 and IPv6 nodes form separate DHTs.
type family struct {
	udp  string // network name for sockets
	ip   string // network name for DNS lookups
	ipv6 bool
}

var families = []family{{"udp4", "ip4", false}, {"udp6", "ip6", true}}

func (f family) has(a netip.Addr) bool { return a.Unmap().Is6() == f.ipv6 }

// portsOf returns the ports that a node announces in a DHT of the given family and scope, TCP first. It returns at most
// two ports, which is enough to reach the node.
//
// A node without a public address may still be dialable, because clouds map public addresses to private ones and
// routers forward ports. Such a node is therefore announced unless it has determined that it needs relays.
func portsOf(addrs []string, f family, s scope) []uint16 {
	var ports, privatePorts []uint16
	relayed := false
	for _, addr := range addrs {
		parts := strings.Split(addr, "/")
		viaRelay := strings.Contains(addr, transport.RelaySuffix)
		relayed = relayed || viaRelay
		if viaRelay || len(parts) < 5 {
			continue
		}
		ip, err := netip.ParseAddr(parts[2])
		port, portErr := strconv.ParseUint(parts[4], 10, 16)
		switch {
		case portErr != nil || port == 0:
		case strings.HasPrefix(parts[1], "dns") && s == public, err == nil && f.has(ip) && s&scopeOf(ip) != 0:
			ports = append(ports, uint16(port))
		case err == nil && ip.Is4() && !f.ipv6 && s == public && scopeOf(ip) == private:
			privatePorts = append(privatePorts, uint16(port))
		}
	}
	if len(ports) == 0 && !relayed {
		ports = privatePorts
	}
	var out []uint16
	for _, p := range ports {
		if !slices.Contains(out, p) && len(out) < 2 {
			out = append(out, p)
		}
	}
	return out
}

// siteOf returns the TCP and QUIC addresses at which an announced node may listen.
func siteOf(a netip.AddrPort) transport.Site { return transport.SiteOf(a.Addr(), a.Port(), a.Port()) }
