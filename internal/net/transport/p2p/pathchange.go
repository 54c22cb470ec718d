package p2p

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// This file detects that the path to a peer has changed, and informs the NAT manager, the hole punchers and the peer.

// minAddrReportInterval is the minimum time between two reports of a peer's new address on one connection.
const minAddrReportInterval = 5 * time.Second

// remoteEndpoint returns the peer's current address on a direct connection, and whether the port is a UDP port. libp2p keeps
// the address of the handshake, but a QUIC connection follows its dialer to a new address.
func (c *conn) remoteEndpoint() (endpoint netip.AddrPort, udp bool) {
	var q *quic.Conn
	if c.raw.As(&q) {
		if a, ok := q.RemoteAddr().(*net.UDPAddr); ok {
			return netip.AddrPortFrom(a.AddrPort().Addr().Unmap().WithZone(""), a.AddrPort().Port()), true
		}
	}
	return addrPortOf(c.raw.RemoteMultiaddr())
}

// remoteAddrTracker follows the peer's address on an inbound QUIC connection. It is not safe for concurrent use.
type remoteAddrTracker struct {
	known      netip.AddrPort
	reportedAt time.Time
}

// check informs the peer if its address has changed.
func (t *remoteAddrTracker) check(c *conn) {
	if c.dialed || c.activity != nil {
		return
	}
	if !t.known.IsValid() {
		t.known, _ = addrPortOf(c.raw.RemoteMultiaddr())
	}
	if current, _ := c.remoteEndpoint(); current != t.known && time.Since(t.reportedAt) >= minAddrReportInterval {
		t.known, t.reportedAt = current, time.Now()
		c.host.spawn(c.reportAddrChange)
	}
}

// reportAddrChange opens a stream of [nat.AddrChangeProtocol]. If that fails, the peer's periodic attempts find the change.
func (c *conn) reportAddrChange() {
	ctx, cancel := context.WithTimeout(c.host.ctx, openTimeout)
	defer cancel()
	s, err := c.open(ctx, nat.AddrChangeProtocol)
	if err != nil {
		return
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	s.CloseWrite()
	s.Read(make([]byte, 1)) // The peer closes the stream when it has handled the report.
}

// serveAddrChange handles a stream of [nat.AddrChangeProtocol].
func (h *host) serveAddrChange(s transport.Stream) {
	defer s.Close()
	if c := s.(*stream).conn; c.circuit != nil {
		chans.Signal(c.pathChanged)
	} else {
		h.nat.Requery(c.peer)
	}
}

// RetryHolePunches implements [nat.Host]. Only the dialer of a relayed connection can start a hole punch.
func (h natHost) RetryHolePunches() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, st := range h.peers {
		for _, c := range st.usable {
			if c.circuit != nil && !c.dialed {
				h.spawnLocked(c.reportAddrChange)
			}
		}
		st.signalPathChange()
	}
}

// signalPathChange ends the backoff of this host's hole punches to the peer.
func (st *peerState) signalPathChange() {
	for _, c := range st.usable {
		chans.Signal(c.pathChanged)
	}
}

// recordPathLossLocked handles a usable connection that has closed with the code. If a direct connection broke, the cause
// may be a new address of this host.
func (h *host) recordPathLossLocked(c *conn, code link.Code) {
	st := h.peers[c.peer]
	if st == nil || c.circuit != nil || code != link.CodeTimeout && code != link.CodeUnexpectedClose {
		return
	}
	st.directLostAt = time.Now()
	st.signalPathChange()
	if h.nat != nil {
		h.spawnLocked(func() { h.nat.Requery(c.peer) }) // The manager's mutex must be locked before h.mu.
	}
}
