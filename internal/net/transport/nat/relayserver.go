package nat

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

// ServeRelay handles a stream of [relay.ServerProtocol]. It blocks until the reservation or circuit is closed. The host
// grants reservations only while it is reachable.
func (m *Manager) ServeRelay(s transport.Stream) { m.server.Serve(m.ctx, s, s.Peer()) }

// RelayLoad returns the number of reservations and circuits on the host's relay server.
func (m *Manager) RelayLoad() (reservations, circuits int) { return m.server.Load() }

// relayAddrs returns the addresses that the host offers as a relay. ok is false if the host does not relay at present.
func (m *Manager) relayAddrs() (addrs []string, ok bool) {
	m.mu.Lock()
	observed := m.observed.addrs()
	m.mu.Unlock()
	if _, reachable := reachability(observed); !reachable || m.cfg.WithoutRelaying {
		return nil, false
	}
	if onlyIPv6Tested(observed) {
		addrs = m.host.PublicIPv4Addrs() // These go first, because peers publish only the first few addresses.
	}
	for _, a := range observed {
		for _, p := range a.ports {
			addrs = append(addrs, p.Multiaddr(a.ip))
		}
	}
	return addrs, len(addrs) > 0
}

// revokeStaleReservations revokes the reservations that were granted with an address at which the host has become
// unreachable.
func (m *Manager) revokeStaleReservations() {
	m.mu.Lock()
	known, _ := reachability(m.observed.addrs())
	m.mu.Unlock()
	if known {
		addrs, _ := m.relayAddrs()
		m.server.RevokeStale(addrs)
	}
}

// relayHost adapts a [Manager] to [relay.Host].
type relayHost struct{ m *Manager }

func (h relayHost) OpenCarrier(ctx context.Context, p id.PeerID) (link.Stream, error) {
	c := h.m.host.DirectConn(p)
	if c == nil {
		return nil, transport.ErrUnreachable
	}
	return c.Open(ctx, relay.CarrierProtocol)
}

func (h relayHost) RelayAddrs() (addrs []string, ok bool) { return h.m.relayAddrs() }

func (h relayHost) AddMetrics(reservations, circuits, bytes int) {
	metrics := &h.m.cfg.Metrics
	metrics.RelayedPeers.Add(float64(reservations))
	metrics.Circuits.Add(float64(circuits))
	metrics.RelayedBytes.Add(float64(bytes))
}
