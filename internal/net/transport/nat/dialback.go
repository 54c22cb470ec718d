package nat

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// DialBackProtocol lets a host learn its observed address and test whether it can be dialed there. Each message is one
// frame of package link:
//
//	client -> dialBackRequest{ports}
//	server -> observedEndpoint{address}
//	server -> dialBackResult{open ports}    omitted on a relayed connection
const DialBackProtocol = "reach/1"

const (
	// DialBackTimeout bounds the dials for one request.
	DialBackTimeout = 2 * time.Second

	maxDialBackFrame = 256 // bytes
	maxPorts         = 8   // per request
	maxQueries       = 3   // concurrent requests of a client
	maxDialBacks     = 8   // concurrent requests on a server, at most one per peer
)

// dialBackRequest asks the server to dial the ports at the source address of the connection.
type dialBackRequest struct{ ports []Port }

func (m *dialBackRequest) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, &m.ports, maxPorts, 2, func(p *Port, c *wirefmt.Coder) {
		c.Bool(&p.UDP)
		wirefmt.Uint(c, &p.Number)
	})
}

// observedEndpoint is the source address of the connection as the server observes it.
type observedEndpoint struct {
	addr netip.AddrPort // invalid if the connection is relayed
	udp  bool
}

func (m *observedEndpoint) Fields(c *wirefmt.Coder) {
	ip, port := m.addr.Addr().As16(), m.addr.Port()
	c.Array(ip[:])
	wirefmt.Uint(c, &port)
	c.Bool(&m.udp)
	if c.Writes() {
		return
	}
	if ip == [16]byte{} {
		if port != 0 {
			c.Fail("a port has no address")
		}
	} else {
		m.addr = netip.AddrPortFrom(netip.AddrFrom16(ip).Unmap(), port)
	}
}

// dialBackResult lists the ports at which the server reached the client.
type dialBackResult struct{ ports []Port }

func (m *dialBackResult) Fields(c *wirefmt.Coder) { (*dialBackRequest)(m).Fields(c) }

// query is a dial-back request in flight.
type query struct {
	outdated bool // the host's address may have changed since the request was sent
}

// queryPeers starts dial-back requests to the peers whose observations are missing or due for a refresh.
func (m *Manager) queryPeers() {
	conns, now := m.host.DirectConns(), time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observed.expire(now)
	for _, c := range conns {
		if len(m.queries) >= maxQueries {
			return
		}
		p := c.Peer()
		if m.queries[p] != nil || !m.observed.shouldQuery(p, now) || m.backoffs.waiting(p, opDialBack) {
			continue
		}
		m.queries[p] = new(query)
		if !m.host.Go(func() { m.queryPeer(c) }) {
			return
		}
	}
}

// queryPeer requests a dial-back and records the result.
func (m *Manager) queryPeer(c Conn) {
	m.mu.Lock()
	generation := m.mapping.generation
	m.mu.Unlock()
	o, err := m.requestDialBack(c)
	m.mu.Lock()
	outdated := m.queries[c.Peer()].outdated || generation != m.mapping.generation
	delete(m.queries, c.Peer())
	if err != nil {
		m.backoffs.recordFailure(c.Peer(), opDialBack, peerBackoff)
	} else if o != nil {
		m.backoffs.reset(c.Peer(), opDialBack)
		m.observed.scheduleConfirmation(c.Peer(), o)
		if outdated {
			o.invalidate()
		}
		m.observeLocked(c.Peer(), o)
	}
	m.mu.Unlock()
	if err != nil {
		m.cfg.Logger.Debug("dial-back request failed", "peer", c.Peer(), "err", err)
	}
	m.Wake()
	m.host.RefreshAddrs()
}

// requestDialBack runs the client side of [DialBackProtocol]. It returns nil, nil if the peer observes no address.
func (m *Manager) requestDialBack(c Conn) (*observation, error) {
	ctx, cancel := context.WithTimeout(m.ctx, 3*DialBackTimeout)
	defer cancel()
	s, err := c.Open(ctx, DialBackProtocol)
	if err != nil {
		return nil, err
	}
	defer s.Abort(link.CodeSuccess)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	ports := m.candidatePorts()
	var endpoint observedEndpoint
	if err := link.Send(s, &dialBackRequest{ports}); err != nil {
		return nil, err
	}
	if err := link.Receive(s, maxDialBackFrame, &endpoint); err != nil || !endpoint.addr.IsValid() {
		return nil, err
	}
	o := &observation{ip: endpoint.addr.Addr(), at: time.Now()}
	o.local = m.host.IsLocalIP(o.ip)
	if endpoint.udp {
		o.udp = endpoint.addr
	}
	// The observed address alone reveals a NAT, so the search for relays can start before the dial-back completes.
	partial := *o
	partial.invalidate() // The request is repeated if its result does not arrive.
	m.mu.Lock()
	if m.observed[c.Peer()] == nil {
		m.observeLocked(c.Peer(), &partial)
	}
	m.mu.Unlock()
	m.Wake()
	var result dialBackResult
	if err := link.Receive(s, maxDialBackFrame, &result); err != nil {
		return nil, err
	}
	o.tested = len(ports) > 0
	for _, p := range result.ports {
		if slices.Contains(ports, p) {
			o.open = append(o.open, p)
		}
	}
	return o, nil
}

// candidatePorts returns the listen ports, the mapped ports and the advertised ports.
func (m *Manager) candidatePorts() []Port {
	out := m.listenPorts()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range slices.Concat(m.mapping.ports(), m.cfg.AdvertisedPorts) {
		if !slices.Contains(out, p) && len(out) < maxPorts {
			out = append(out, p)
		}
	}
	return out
}

// listenPorts returns the ports that the host listens on. It leaves half of maxPorts for their mappings.
func (m *Manager) listenPorts() (out []Port) {
	for _, l := range m.host.Listeners() {
		if p := (Port{l.Transport == "quic", l.Port}); !slices.Contains(out, p) && len(out) < maxPorts/2 {
			out = append(out, p)
		}
	}
	return out
}

// Prober dials ports for a [DialBackServer]. It must be safe for concurrent use.
type Prober interface {
	// Go is as in [Host].
	Go(fn func()) bool
	// Probe returns the peer that listens at ip and port. It must dial from a fresh source port, because a NAT admits
	// packets from any endpoint that the peer has sent to.
	Probe(ctx context.Context, ip netip.Addr, port Port) (id.PeerID, error)
}

// DialBackServer serves [DialBackProtocol]. It is safe for concurrent use.
type DialBackServer struct {
	prober Prober

	mu     sync.Mutex
	active map[id.PeerID]bool // peers with a request in progress; guarded by mu
}

// NewDialBackServer returns a server that dials with p.
func NewDialBackServer(p Prober) *DialBackServer {
	return &DialBackServer{prober: p, active: make(map[id.PeerID]bool)}
}

// Serve handles one request and closes the stream. remote is the source address of the stream's connection, and udp is set
// for QUIC. For a relayed connection, remote must be the zero value.
//
// The server dials only the IP address of remote, so a peer cannot direct it at a third party.
func (d *DialBackServer) Serve(ctx context.Context, s transport.Stream, remote netip.AddrPort, udp bool) {
	if !d.acquire(s.Peer()) {
		s.Abort(link.CodeOverloaded)
		return
	}
	defer d.release(s.Peer())
	deadline := time.Now().Add(2 * DialBackTimeout)
	s.SetReadDeadline(deadline)
	s.SetWriteDeadline(deadline)
	var req dialBackRequest
	if err := link.Receive(s, maxDialBackFrame, &req); err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	err := link.Send(s, &observedEndpoint{remote, udp})
	if err == nil && remote.IsValid() {
		ctx, cancel := context.WithTimeout(ctx, DialBackTimeout)
		err = link.Send(s, &dialBackResult{d.probePorts(ctx, s.Peer(), remote.Addr(), req.ports)})
		cancel()
	}
	if err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}

// acquire registers a request of the peer. It returns false if that would exceed a concurrency limit.
func (d *DialBackServer) acquire(p id.PeerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.active[p] || len(d.active) >= maxDialBacks {
		return false
	}
	d.active[p] = true
	return true
}

func (d *DialBackServer) release(p id.PeerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.active, p)
}

// probePorts dials all ports concurrently and returns the ports at which the peer responds.
func (d *DialBackServer) probePorts(ctx context.Context, peer id.PeerID, ip netip.Addr, ports []Port) (open []Port) {
	type result struct {
		port Port
		ok   bool
	}
	results := make(chan result, len(ports))
	started := 0
	for _, p := range ports {
		if d.prober.Go(func() {
			got, err := d.prober.Probe(ctx, ip, p)
			results <- result{p, err == nil && got == peer}
		}) {
			started++
		}
	}
	for range started {
		if r := <-results; r.ok {
			open = append(open, r.port)
		}
	}
	return open
}
