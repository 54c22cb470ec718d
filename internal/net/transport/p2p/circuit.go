package p2p

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

var circuitListenAddr = ma.StringCast(transport.RelaySuffix)

// circuitTransport is a libp2p transport for relayed connections; see package relay. They use the same TLS and stream
// multiplexer as TCP connections.
type circuitTransport struct {
	host     *host
	upgrader tpt.Upgrader
	limits   network.ResourceManager
	sessions *relay.Sessions // inbound relayed connections
	accepted chan tpt.CapableConn
}

// errNestedRelay reports a relay that is itself behind a relay.
var errNestedRelay = errors.New("the relay is reachable only through another relay")

// addCircuitTransport lets the host dial through relays. With reach Internet, the host also accepts relayed connections
// and gets a NAT manager.
func (h *host) addCircuitTransport() error {
	t := &circuitTransport{
		host: h, upgrader: h.stack.upgrader, limits: h.stack.limits,
		sessions: relay.NewSessions(h.spawn), accepted: make(chan tpt.CapableConn),
	}
	h.circuits = t
	if err := h.stack.swarm.AddTransport(t); err != nil {
		return err
	}
	h.dialBacks = nat.NewDialBackServer(natHost{h})
	h.handlers[nat.DialBackProtocol] = h.serveDialBack
	h.handlers[nat.HolePunchProtocol] = h.serveHolePunch
	h.handlers[nat.AddrChangeProtocol] = h.serveAddrChange
	if h.cfg.Reach != transport.ReachInternet {
		return nil
	}
	h.nat = h.newNATManager()
	h.handlers[relay.ServerProtocol] = h.nat.ServeRelay
	h.handlers[relay.CarrierProtocol] = t.handleCarrier
	return h.stack.swarm.AddListenAddr(circuitListenAddr)
}

// circuitConn is the raw connection below TLS on a relayed connection.
type circuitConn struct {
	*relay.Conn
	peer          id.PeerID // the remote peer; zero for an inbound connection
	local, remote ma.Multiaddr
	transport     string // "tcp" or "quic": the transport of the first carrier
}

func (c *circuitConn) LocalAddr() net.Addr           { return circuitAddr{c.local} }
func (c *circuitConn) RemoteAddr() net.Addr          { return circuitAddr{c.remote} }
func (c *circuitConn) LocalMultiaddr() ma.Multiaddr  { return c.local }
func (c *circuitConn) RemoteMultiaddr() ma.Multiaddr { return c.remote }

type circuitAddr struct{ ma.Multiaddr }

func (circuitAddr) Network() string { return "relay" }

// circuitOf returns the circuit below a connection, or nil if the connection is direct.
func circuitOf(e *activityConn) *circuitConn {
	if e == nil {
		return nil
	}
	if secure, ok := e.Conn.(*coalescedConn); ok {
		c, _ := secure.raw.Conn.(*circuitConn)
		return c
	}
	return nil
}

// Dial implements [tpt.Transport].
func (t *circuitTransport) Dial(ctx context.Context, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	peerID, err := fromLibp2pID(p)
	if err != nil {
		return nil, err
	}
	t.host.setRelayRejection(peerID, nil)
	s, err := t.openCircuit(ctx, to, peerID)
	if err != nil {
		return nil, err
	}
	raw, err := relay.Dial(ctx, s, t.host.spawn)
	if link.CodeOf(err) == link.CodeOverloaded {
		err = &transport.RelayFullError{Relay: t.host.cfg.Names.Describe(s.Peer())}
		t.host.setRelayRejection(peerID, &relayRejection{err, time.Now()})
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("through relay %s: %w", t.host.cfg.Names.Describe(s.Peer()), err)
	}
	c := &circuitConn{Conn: raw, peer: peerID, local: circuitListenAddr, remote: to, transport: s.Transport()}
	up, err := t.upgrade(ctx, c, network.DirOutbound, p)
	if err != nil {
		return nil, err
	}
	t.host.spawn(func() { t.monitorPath(c) })
	return up, nil
}

// relayRejection is a full relay's rejection of a dial.
type relayRejection struct {
	err error
	at  time.Time
}

func (h *host) setRelayRejection(p id.PeerID, r *relayRejection) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.peerLocked(p).rejection = r
}

// withRelayRejection adds a recent rejection by a relay to the error of an interrupted dial. The swarm reports no errors
// until all addresses have failed, and the direct addresses of a peer behind a NAT usually outlast the caller's deadline.
func (h *host) withRelayRejection(p id.PeerID, err error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[p]; st != nil && st.rejection != nil && time.Since(st.rejection.at) < dialTimeout {
		return fmt.Errorf("%w; then %w", st.rejection.err, err)
	}
	return err
}

// upgrade adds TLS and the stream multiplexer to c. It closes c on failure.
func (t *circuitTransport) upgrade(ctx context.Context, c *circuitConn, dir network.Direction, p peer.ID) (tpt.CapableConn, error) {
	scope, err := t.limits.OpenConnection(dir, false, circuitListenAddr)
	if err != nil {
		c.Close()
		return nil, err
	}
	if p != "" {
		if err := scope.SetPeer(p); err != nil {
			scope.Done()
			c.Close()
			return nil, err
		}
	}
	return t.upgrader.Upgrade(ctx, t, c, dir, p, scope)
}

// openCircuit opens a stream to the peer through the relay that the address names.
func (t *circuitTransport) openCircuit(ctx context.Context, to ma.Multiaddr, peerID id.PeerID) (transport.Stream, error) {
	relayID, addr, err := splitCircuitAddr(to)
	if err != nil {
		return nil, err
	}
	c, err := t.host.connectDirect(ctx, id.PeerAddr{ID: relayID, Addrs: []string{addr}})
	if err != nil {
		return nil, err
	}
	s, err := c.open(ctx, relay.ServerProtocol)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	if err := relay.RequestCircuit(s, peerID); err != nil {
		s.Abort(link.CodeOf(err))
		return nil, err
	}
	return s, nil
}

func (t *circuitTransport) CanDial(a ma.Multiaddr) bool                    { return isCircuit(a) }
func (t *circuitTransport) Protocols() []int                               { return []int{ma.P_CIRCUIT} }
func (t *circuitTransport) Proxy() bool                                    { return true }
func (t *circuitTransport) SkipResolve(context.Context, ma.Multiaddr) bool { return true }
func (t *circuitTransport) Listen(ma.Multiaddr) (tpt.Listener, error) {
	return &circuitListener{circuitTransport: t, closed: make(chan struct{})}, nil
}

// circuitListener passes inbound relayed connections to the swarm.
type circuitListener struct {
	*circuitTransport
	closed  chan struct{}
	closing atomic.Bool
}

func (l *circuitListener) Accept() (tpt.CapableConn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, tpt.ErrListenerClosed
	}
}

func (l *circuitListener) Close() error {
	if l.closing.CompareAndSwap(false, true) {
		close(l.closed)
	}
	return nil
}

func (l *circuitListener) Addr() net.Addr          { return circuitAddr{circuitListenAddr} }
func (l *circuitListener) Multiaddr() ma.Multiaddr { return circuitListenAddr }

// handleCarrier handles a stream of [relay.CarrierProtocol]. The stream carries either a new inbound connection or an
// existing connection that changes its path.
func (t *circuitTransport) handleCarrier(s transport.Stream) {
	raw, _, err := t.sessions.Accept(s)
	if err != nil {
		t.host.log.Debug("inbound circuit rejected", "from", s.Peer(), "err", err)
	}
	if raw == nil {
		return
	}
	c := &circuitConn{Conn: raw, local: circuitListenAddr, remote: circuitListenAddr, transport: s.Transport()}
	ctx, cancel := context.WithTimeout(t.host.ctx, acceptTimeout)
	defer cancel()
	up, err := t.upgrade(ctx, c, network.DirInbound, "")
	if err != nil {
		return
	}
	select {
	case t.accepted <- up:
	case <-ctx.Done():
		up.Close()
	}
}

// isCircuit reports whether a is a circuit address, which reaches a peer through a relay.
func isCircuit(a ma.Multiaddr) bool {
	return len(a) > 0 && a[len(a)-1].Code() == ma.P_CIRCUIT
}

// formatCircuitAddr returns the circuit address for a relay and one of the relay's addresses.
func formatCircuitAddr(relayID id.PeerID, relayAddr string) (string, error) {
	p, err := toLibp2pID(relayID)
	if err != nil {
		return "", err
	}
	return relayAddr + "/p2p/" + p.String() + transport.RelaySuffix, nil
}

// splitCircuitAddr returns the relay in a circuit address, and the relay's own address.
func splitCircuitAddr(a ma.Multiaddr) (relayID id.PeerID, addr string, err error) {
	if n := len(a); n > 2 && isCircuit(a) && a[n-2].Code() == ma.P_P2P {
		p, err := peer.Decode(a[n-2].Value())
		if err != nil {
			return relayID, "", err
		}
		relayID, err = fromLibp2pID(p)
		return relayID, a[:n-2].String(), err
	}
	return relayID, "", fmt.Errorf("address %s: want a relay address followed by /p2p/, the relay's identity and %s", a, transport.RelaySuffix)
}

// parseCircuit parses and validates a circuit address.
func parseCircuit(addr string) (ma.Multiaddr, error) {
	a, err := ma.NewMultiaddr(addr)
	if err != nil {
		return nil, err
	}
	_, relayAddr, err := splitCircuitAddr(a)
	if err != nil {
		return nil, err
	}
	if strings.Contains(relayAddr, "/p2p") {
		return nil, errNestedRelay
	}
	_, err = parseDialAddr(relayAddr)
	return a, err
}

// relay returns the relay that currently carries the connection, or zero if the path is direct.
func (c *conn) relay() id.PeerID {
	if c.circuit == nil {
		return id.PeerID{}
	}
	if via := c.circuit.Via(); via != c.peer {
		return via
	}
	return id.PeerID{}
}

// bindKey derives the key that authenticates path changes from the TLS session, so that no relay knows it.
func (c *circuitConn) bindKey(secure sec.SecureConn) error {
	s, ok := secure.(*tlsConn)
	if !ok {
		return fmt.Errorf("relayed connection is secured with %T, want TLS", secure)
	}
	state := s.Conn.ConnectionState()
	key, err := state.ExportKeyingMaterial("mosaik circuit v1", nil, 32)
	if err == nil {
		c.SetKey(key)
	}
	return err
}
