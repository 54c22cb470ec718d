package transport

import (
	"fmt"
	"net/netip"
)

// Listener is a socket on which a host accepts connections.
type Listener struct {
	Transport string     // "tcp" or "quic"
	IP        netip.Addr // unspecified means all interfaces of that address family
	Port      uint16
}

// Multiaddr returns the multiaddr prefix for an IP address, such as /ip4/10.0.0.5 or /ip6zone/eth0/ip6/fe80::1.
func Multiaddr(ip netip.Addr) string {
	switch ip = ip.Unmap(); {
	case ip.Is4():
		return "/ip4/" + ip.String()
	case ip.Zone() == "":
		return "/ip6/" + ip.String()
	default:
		return "/ip6zone/" + ip.Zone() + "/ip6/" + ip.WithZone("").String()
	}
}

// SiteOf returns the site for an IP address and its TCP and QUIC ports. A zero port is omitted. A link-local IPv6
// address keeps its zone, which names a local interface, so such a site is valid only on this host.
func SiteOf(ip netip.Addr, tcp, quic uint16) (s Site) {
	host := Multiaddr(ip)
	if tcp != 0 {
		s = append(s, fmt.Sprintf("%s/tcp/%d", host, tcp))
	}
	if quic != 0 {
		s = append(s, fmt.Sprintf("%s/udp/%d/quic-v1", host, quic))
	}
	return s
}
