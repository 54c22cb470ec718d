package p2p

import (
	ma "github.com/multiformats/go-multiaddr"
)

// A link-local multiaddr starts with a zone, which names the local interface: /ip6zone/eth0/ip6/fe80::1. The swarm
// filters out such addresses, although its transports can dial them. Doubling the zone masks the address from that
// filter. The transports in this package remove the extra zone.

// maskLinkLocal doubles the zone of a link-local address. It returns other addresses unchanged.
func maskLinkLocal(a ma.Multiaddr) ma.Multiaddr {
	if countZones(a) == 1 {
		return append(ma.Multiaddr{a[0]}, a...)
	}
	return a
}

// unmaskLinkLocal reverses maskLinkLocal.
func unmaskLinkLocal(a ma.Multiaddr) ma.Multiaddr {
	if n := countZones(a); n > 1 {
		return a[n-1:]
	}
	return a
}

// countZones returns the number of zones at the start of an address.
func countZones(a ma.Multiaddr) int {
	for i := range a {
		if a[i].Code() != ma.P_IP6ZONE {
			return i
		}
	}
	return 0
}

// CanDial reports whether a is a TCP address, ignoring any zones.
func (t *tcpTransport) CanDial(a ma.Multiaddr) bool { return t.TcpTransport.CanDial(a[countZones(a):]) }

// CanDial reports whether a is a QUIC address, ignoring any zones.
func (t *quicTransport) CanDial(a ma.Multiaddr) bool { return t.Transport.CanDial(a[countZones(a):]) }
