package nat

import (
	"fmt"
	"net/netip"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Port is a port that a host listens on, or that a router forwards to it.
type Port struct {
	UDP    bool // true for QUIC, false for TCP
	Number uint16
}

// Multiaddr returns the TCP or QUIC multiaddr of the port at ip.
func (p Port) Multiaddr(ip netip.Addr) string {
	if p.UDP {
		return fmt.Sprintf("%s/udp/%d/quic-v1", transport.Multiaddr(ip), p.Number)
	}
	return fmt.Sprintf("%s/tcp/%d", transport.Multiaddr(ip), p.Number)
}

// Scope is the part of the network in which an IP address is valid. Wider scopes sort first.
type Scope int

// The scopes, from widest to narrowest.
const (
	ScopePublic Scope = iota
	ScopePrivate
	ScopeLinkLocal
	ScopeLoopback
)

// ScopeOf returns the scope of ip.
func ScopeOf(ip netip.Addr) Scope {
	switch {
	case ip.IsLoopback():
		return ScopeLoopback
	case ip.IsLinkLocalUnicast():
		return ScopeLinkLocal
	case transport.Private(ip):
		return ScopePrivate
	default:
		return ScopePublic
	}
}

func isPublicUnicastIPv4(ip netip.Addr) bool {
	return ip.Is4() && ip.IsGlobalUnicast() && ScopeOf(ip) == ScopePublic
}
