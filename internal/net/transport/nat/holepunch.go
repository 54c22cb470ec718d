package nat

import (
	"context"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// HolePunchProtocol synchronizes a simultaneous dial between two hosts behind NATs. Each host's outgoing packets open its
// NAT for the packets of the other host. The protocol runs on their relayed connection:
//
//	dialer   -> offer{addresses}    possible external addresses of the dialer
//	acceptor -> offer{addresses}
//	dialer   -> offer{role}         the acceptor starts in this role; the dialer waits for half a round trip
//
// Both sides then dial. Over QUIC, one side is the client, and the other only sends packets that open its NAT. The roles
// alternate between attempts. The client also dials the TCP addresses.
const HolePunchProtocol = "punch/1"

// The acceptor's roles. The last message carries the role in place of an address.
const (
	roleClient = "client"
	roleServer = "server"
)

const (
	maxOfferAddrs = 12
	maxOfferBytes = maxOfferAddrs*128 + 64

	punchExchangeTimeout = 5 * time.Second // bounds the three messages
	punchDialTimeout     = 4 * time.Second // bounds the simultaneous dial
)

// offer is the only message of [HolePunchProtocol].
type offer struct{ addrs []string }

func (m *offer) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, &m.addrs, maxOfferAddrs, 1, func(a *string, c *wirefmt.Coder) { c.Text(a, 128) })
}

// RelayedConn is a connection through a relay, together with the operations that hole punching needs.
type RelayedConn interface {
	Conn
	// HasDirectConn reports whether there is also a direct connection to the peer.
	HasDirectConn() bool
	// DirectLostAt returns when a direct connection to the peer last broke, or the zero time.
	DirectLostAt() time.Time
	// UsedByService reports whether a service other than discovery has a link to the peer.
	UsedByService() bool
	// BehindSymmetricNAT reports whether this host appears to be reachable only through a symmetric NAT.
	BehindSymmetricNAT() bool
	// PathChanged returns a channel that is signaled when a direct connection to the peer breaks, or when the address of
	// either side changes.
	PathChanged() <-chan struct{}
	// LocalAddrs returns the addresses to offer, best first: [Manager.HolePunchAddrs], and then the host's direct addresses.
	LocalAddrs() []string
	// DialSimultaneous dials the peer at addrs while the peer dials this host. client selects the QUIC role. It blocks until
	// the connection is usable or the timeout expires.
	DialSimultaneous(addrs []string, client bool, timeout time.Duration) error
}

// HolePuncher holds the hole punching state of one relayed connection. The side that dialed the connection calls Run, and
// the other side calls Serve. The zero value is ready to use.
type HolePuncher struct {
	serving atomic.Bool // set while Serve handles an attempt
	client  bool        // whether the dialer is the QUIC client in the next exchange; owned by Run
}

// Run attempts a hole punch whenever one is due and there is no direct connection. It returns when c closes, when ctx is
// canceled, or if the peer does not support the protocol.
func (hp *HolePuncher) Run(ctx context.Context, c RelayedConn, log *slog.Logger) {
	schedule := newPunchSchedule()
	timer := time.NewTimer(schedule.nextDelay())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.PathChanged():
			if !c.HasDirectConn() && schedule.restart() {
				timer.Reset(schedule.nextDelay())
			}
			continue
		case <-c.Done():
			return
		case <-ctx.Done():
			return
		}
		if !c.HasDirectConn() && schedule.claim(c) {
			err := hp.attempt(ctx, c)
			if err != nil {
				log.Debug("hole punch failed", "peer", c.Peer(), "err", err)
			}
			if link.CodeOf(err) == link.CodeUnknownProtocol {
				return
			}
		}
		timer.Reset(schedule.nextDelay())
	}
}

// attempt runs the dialer's side of one attempt.
func (hp *HolePuncher) attempt(ctx context.Context, c RelayedConn) error {
	ctx, cancel := context.WithTimeout(ctx, punchExchangeTimeout)
	defer cancel()
	s, err := c.Open(ctx, HolePunchProtocol)
	if err != nil {
		return err
	}
	defer s.Close()
	s.SetReadDeadline(time.Now().Add(punchExchangeTimeout))
	s.SetWriteDeadline(time.Now().Add(punchExchangeTimeout))
	plan, err := hp.propose(s, offeredAddrs(c))
	if err != nil {
		return err
	}
	backoff.Sleep(ctx, plan.delay)
	return c.DialSimultaneous(plan.addrs, plan.client, punchDialTimeout)
}

// Serve runs the acceptor's side of one attempt on s, which is a stream of c, and closes the stream. A second concurrent
// attempt is rejected as a protocol violation.
func (hp *HolePuncher) Serve(c RelayedConn, s transport.Stream, log *slog.Logger) {
	if !hp.serving.CompareAndSwap(false, true) {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	defer hp.serving.Store(false)
	s.SetReadDeadline(time.Now().Add(punchExchangeTimeout))
	s.SetWriteDeadline(time.Now().Add(punchExchangeTimeout))
	plan, err := acceptPunch(s, offeredAddrs(c))
	if err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
	if err := c.DialSimultaneous(plan.addrs, plan.client, punchDialTimeout); err != nil {
		log.Debug("hole punch failed", "peer", c.Peer(), "err", err)
	}
}

// offeredAddrs returns as many distinct local addresses as fit in an offer.
func offeredAddrs(c RelayedConn) (out []string) {
	for _, a := range c.LocalAddrs() {
		if !slices.Contains(out, a) && len(out) < maxOfferAddrs {
			out = append(out, a)
		}
	}
	return out
}

// HolePunchAddrs returns the likely external multiaddrs of the host's QUIC sockets. The observed endpoints come first. The
// observed IP addresses with the host's own ports follow, because most NATs preserve the port.
func (m *Manager) HolePunchAddrs() (addrs []string) {
	if m == nil {
		return nil
	}
	ports := m.candidatePorts()
	m.mu.Lock()
	defer m.mu.Unlock()
	var endpoints []netip.AddrPort
	for _, o := range m.observed {
		if o.udp.IsValid() && !slices.Contains(endpoints, o.udp) {
			endpoints = append(endpoints, o.udp)
		}
	}
	for _, a := range m.observed.addrs() {
		for _, p := range ports {
			if e := netip.AddrPortFrom(a.ip, p.Number); p.UDP && !slices.Contains(endpoints, e) {
				endpoints = append(endpoints, e)
			}
		}
	}
	for _, e := range endpoints[:min(len(endpoints), maxOfferAddrs/2)] {
		addrs = append(addrs, Port{UDP: true, Number: e.Port()}.Multiaddr(e.Addr()))
	}
	return addrs
}

// punchPlan is the result of the message exchange for one side.
type punchPlan struct {
	addrs  []string      // the peer's addresses
	client bool          // this host is the QUIC client
	delay  time.Duration // how long to wait before dialing
}

// propose runs the dialer's side of the exchange.
func (hp *HolePuncher) propose(s io.ReadWriter, local []string) (punchPlan, error) {
	start := time.Now()
	if err := link.Send(s, &offer{local}); err != nil {
		return punchPlan{}, err
	}
	var remote offer
	if err := link.Receive(s, maxOfferBytes, &remote); err != nil {
		return punchPlan{}, err
	}
	plan := punchPlan{addrs: remote.addrs, client: hp.client, delay: time.Since(start) / 2}
	role := roleClient
	if plan.client {
		role = roleServer
	}
	if err := link.Send(s, &offer{[]string{role}}); err != nil {
		return punchPlan{}, err
	}
	hp.client = !hp.client
	return plan, nil
}

// acceptPunch runs the acceptor's side of the exchange.
func acceptPunch(s io.ReadWriter, local []string) (punchPlan, error) {
	var remote, role offer
	if err := link.Receive(s, maxOfferBytes, &remote); err != nil {
		return punchPlan{}, err
	}
	if err := link.Send(s, &offer{local}); err != nil {
		return punchPlan{}, err
	}
	if err := link.Receive(s, maxOfferBytes, &role); err != nil {
		return punchPlan{}, err
	}
	return punchPlan{addrs: remote.addrs, client: slices.Contains(role.addrs, roleClient)}, nil
}
