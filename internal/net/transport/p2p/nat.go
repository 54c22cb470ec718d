package p2p

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/quic-go/quic-go"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// This file adapts the host and its connections to the interfaces of package nat.

// newNATManager returns the NAT manager for a host with [transport.ReachInternet].
func (h *host) newNATManager() *nat.Manager {
	return nat.NewManager(h.ctx, natHost{h}, nat.Config{
		Logger:             h.log,
		Metrics:            h.metrics.nat,
		Transient:          h.cfg.Transient,
		AdvertisedPorts:    portsOf(h.advertised),
		WithoutRelaying:    h.cfg.WithoutRelaying,
		WithoutPortMapping: h.cfg.WithoutPortMapping,
	})
}

// NAT returns the host's NAT manager, or nil if it has none. The tests of package nat use it.
func (h *host) NAT() *nat.Manager { return h.nat }

// Reachability implements [transport.Host].
func (h *host) Reachability() (out transport.Reachability) {
	if h.nat != nil {
		out = h.nat.Status()
	}
	out.Reach = h.cfg.Reach
	return out
}

// serveDialBack handles a stream of [nat.DialBackProtocol].
func (h *host) serveDialBack(s transport.Stream) {
	var remote netip.AddrPort
	var udp bool
	if c := s.(*stream).conn; c.circuit == nil {
		remote, udp = c.remoteEndpoint()
	}
	h.dialBacks.Serve(h.ctx, s, remote, udp)
}

// serveHolePunch handles a stream of [nat.HolePunchProtocol]. Only the dialer of a relayed connection may open it.
func (h *host) serveHolePunch(s transport.Stream) {
	c := s.(*stream).conn
	if c.circuit == nil || c.dialed {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	c.puncher.Serve(natConn{c}, s, h.log)
}

// natHost implements [nat.Host] and [nat.Prober].
type natHost struct{ *host }

func (h natHost) Go(fn func()) bool { return h.spawn(fn) }
func (h natHost) RefreshAddrs()     { h.refreshAddrs() }

func (h natHost) DirectConns() []nat.Conn {
	type ranked struct {
		conn *conn
		rtt  time.Duration
	}
	var all []ranked
	h.mu.Lock()
	for _, st := range h.peers {
		if c := st.best(); c != nil && c.circuit == nil {
			all = append(all, ranked{c, st.rtt})
		}
	}
	h.mu.Unlock()
	scope := func(r ranked) nat.Scope { return nat.ScopeOf(addrIP(r.conn.raw.RemoteMultiaddr())) }
	slices.SortFunc(all, func(a, b ranked) int { return cmp.Or(cmp.Compare(scope(a), scope(b)), cmp.Compare(a.rtt, b.rtt)) })
	out := make([]nat.Conn, len(all))
	for i, r := range all {
		out[i] = natConn{r.conn}
	}
	return out
}

func (h natHost) DirectConn(p id.PeerID) nat.Conn {
	if c := h.directConn(p); c != nil {
		return natConn{c}
	}
	return nil
}

func (h natHost) DialDirect(ctx context.Context, p id.PeerID) (nat.Conn, error) {
	c, err := h.connectDirect(ctx, id.PeerAddr{ID: p})
	if err != nil {
		return nil, err
	}
	return natConn{c}, nil
}

// RelayCandidates examines a bounded sample of the peers, in the random order of map iteration.
func (h natHost) RelayCandidates(limit int, onlyIPv4 bool) (out []id.PeerID) {
	public := func(addr string) bool {
		a, err := parseDialAddr(addr)
		return err == nil && !isCircuit(a) && addrIP(a).IsValid() && nat.ScopeOf(addrIP(a)) == nat.ScopePublic &&
			(!onlyIPv4 || isPublicIPv4(a))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	examined := 0
	for p, st := range h.peers {
		examined++
		if len(out) == limit || examined > 64*limit {
			break
		}
		if len(st.usable) == 0 && slices.ContainsFunc(st.addrs, public) {
			out = append(out, p)
		}
	}
	return out
}

func (h natHost) ListenIPs() (out []netip.Addr) {
	for _, a := range expandWildcards(h.boundAddrs(), interfaces()) {
		out = append(out, addrIP(a))
	}
	return out
}

func (h natHost) PublicIPv4Addrs() (out []string) {
	for _, a := range slices.Concat(h.advertised, expandWildcards(h.boundAddrs(), interfaces())) {
		if isPublicIPv4(a) && !slices.Contains(out, a.String()) {
			out = append(out, a.String())
		}
	}
	return out
}

func (h natHost) IsLocalIP(ip netip.Addr) bool {
	_, ok := interfaces()[ip]
	return ok
}

func (h natHost) CircuitAddr(relay id.PeerID, relayAddr string) (string, error) {
	addr, err := formatCircuitAddr(relay, relayAddr)
	if err == nil {
		_, err = parseDialAddr(addr)
	}
	return addr, err
}

// Probe dials QUIC outside of the swarm, which would use the listen socket as the source port.
func (h natHost) Probe(ctx context.Context, ip netip.Addr, port nat.Port) (id.PeerID, error) {
	a, err := ma.NewMultiaddr(port.Multiaddr(ip))
	if err != nil {
		return id.PeerID{}, err
	}
	if !port.UDP {
		return h.identifyAddr(ctx, network.AddrDelay{Addr: a}, randomPeer())
	}
	config, _ := h.stack.identity.ConfigForPeer(randomPeer())
	config.NextProtos = []string{"libp2p"}
	endpoint := netip.AddrPortFrom(ip, port.Number).String()
	c, err := quic.DialAddr(ctx, endpoint, config, &quic.Config{HandshakeIdleTimeout: nat.DialBackTimeout})
	if err == nil {
		c.CloseWithError(0, "")
	}
	return peerFromDialError(a, err)
}

// natConn implements [nat.Conn] and [nat.RelayedConn].
type natConn struct{ *conn }

func (c natConn) Peer() id.PeerID       { return c.peer }
func (c natConn) Done() <-chan struct{} { return c.done }
func (c natConn) HasDirectConn() bool   { return c.host.directConn(c.peer) != nil }

func (c natConn) PathChanged() <-chan struct{} { return c.pathChanged }

func (c natConn) DirectLostAt() time.Time {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	return c.host.peerLocked(c.peer).directLostAt
}

func (c natConn) BehindSymmetricNAT() bool {
	r := c.host.Reachability()
	return r.SymmetricNAT && !r.Open
}

// UsedByService relies on the tags of [host.Protect]. Discovery uses the name of its protocol as the tag.
func (c natConn) UsedByService() bool {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	for tag := range c.host.peerLocked(c.peer).tags {
		if !strings.HasPrefix(tag, "discovery/") {
			return true
		}
	}
	return false
}

func (c natConn) Open(ctx context.Context, protocol string) (transport.Stream, error) {
	s, err := c.open(ctx, protocol)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (c natConn) LocalAddrs() []string {
	out := c.host.nat.HolePunchAddrs()
	for _, a := range parseDirectAddrs(c.host.Addr().Addrs) {
		out = append(out, a.String())
	}
	return out
}

func (c natConn) DialSimultaneous(addrs []string, client bool, timeout time.Duration) error {
	h := c.host
	p, err := toLibp2pID(c.peer)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(h.ctx, timeout)
	defer cancel()
	ctx = network.WithForceDirectDial(ctx, "punch")
	ctx = network.WithSimultaneousConnect(ctx, client, "punch")
	h.stack.swarm.Peerstore().AddAddrs(p, parseDirectAddrs(addrs), timeout)
	raw, err := h.stack.swarm.DialPeer(ctx, p)
	if err != nil {
		return dialFailure(err)
	}
	direct := h.connOf(raw)
	if !chans.Wait(ctx, direct.ready) {
		return ctx.Err()
	}
	if reason := direct.closeReason(); reason != nil {
		return reason
	}
	return nil
}

// errTCPServerRole fails the TCP dials of the side that has the server role in a hole punch.
var errTCPServerRole = errors.New("only the client dials TCP during a hole punch")

// punchedInbound marks a QUIC connection that the swarm has dialed in the server role of a hole punch. The host treats it as
// an accepted connection.
type punchedInbound struct{ tpt.CapableConn }

// As lets [host.connOf] detect the marker.
func (p *punchedInbound) As(target any) bool {
	if t, ok := target.(**punchedInbound); ok {
		*t = p
		return true
	}
	return p.CapableConn.As(target)
}

// parseDirectAddrs parses multiaddrs, and skips circuit addresses and addresses that are not dialable.
func parseDirectAddrs(addrs []string) (out []ma.Multiaddr) {
	for _, addr := range addrs {
		if a, err := parseDialAddr(addr); err == nil && !isCircuit(a) {
			out = append(out, a)
		}
	}
	return out
}

func isPublicIPv4(a ma.Multiaddr) bool {
	ip := addrIP(a)
	return ip.Is4() && nat.ScopeOf(ip) == nat.ScopePublic
}

// portsOf returns the TCP and UDP ports of multiaddrs, whose hosts may be DNS names.
func portsOf(addrs []ma.Multiaddr) (out []nat.Port) {
	for _, a := range addrs {
		for _, part := range a {
			if udp := part.Code() == ma.P_UDP; udp || part.Code() == ma.P_TCP {
				number, _ := strconv.ParseUint(part.Value(), 10, 16) // The multiaddr is valid.
				out = append(out, nat.Port{UDP: udp, Number: uint16(number)})
			}
		}
	}
	return out
}

// addrPortOf returns the IP address and port of a multiaddr, and whether it is a UDP port.
func addrPortOf(a ma.Multiaddr) (endpoint netip.AddrPort, udp bool) {
	network, hostPort, err := manet.DialArgs(a)
	if err != nil {
		return endpoint, false
	}
	endpoint, err = netip.ParseAddrPort(hostPort)
	if err != nil {
		return endpoint, false
	}
	return netip.AddrPortFrom(endpoint.Addr().Unmap().WithZone(""), endpoint.Port()), network[:3] == "udp"
}
