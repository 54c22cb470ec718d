package p2p

import (
	"time"

	libcontrol "github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// gater implements libp2p's ConnectionGater. It rejects identities that are not Ed25519 keys, and all peers once the
// host is closing. It also applies the [acceptLimiter]. Banned peers pass the gater, so that the hello can report the
// ban to them.
type gater host

func (g *gater) allows(p peer.ID) bool {
	_, err := fromLibp2pID(p)
	return err == nil && !(*host)(g).isClosing()
}

func (g *gater) InterceptPeerDial(p peer.ID) bool                                   { return g.allows(p) }
func (g *gater) InterceptAddrDial(peer.ID, ma.Multiaddr) bool                       { return true }
func (g *gater) InterceptUpgraded(network.Conn) (bool, libcontrol.DisconnectReason) { return true, 0 }

// InterceptAccept is called before the handshake. For QUIC, libp2p calls it again after the handshake, and that call is
// ignored; see [stack.addQUIC].
func (g *gater) InterceptAccept(c network.ConnMultiaddrs) bool {
	if _, err := c.RemoteMultiaddr().ValueForProtocol(ma.P_QUIC_V1); err == nil {
		return true
	}
	from := sourceIP(c)
	ok, shouldLog := g.acceptLimiter.allow(from, time.Now())
	if !ok {
		g.metrics.countRejection(&link.CloseError{Code: link.CodeOverloaded})
	}
	if shouldLog && g.logLimiter.Allow() {
		g.log.Warn("rate limiting connections from an address because too many of its peers were rejected", "address", from)
	}
	return ok
}

// InterceptSecured is called after the handshake.
func (g *gater) InterceptSecured(dir network.Direction, p peer.ID, c network.ConnMultiaddrs) bool {
	if !g.allows(p) {
		return false
	}
	if dir == network.DirInbound && g.atConnLimit(p) {
		g.acceptLimiter.recordRejection(sourceIP(c), time.Now())
	}
	return true
}

// atConnLimit reports whether a peer has reached its connection limit, so that libp2p will close the next connection.
func (g *gater) atConnLimit(p peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.conns[p]) >= maxConnsPerPeer-1 // One more connection may be in progress.
}
