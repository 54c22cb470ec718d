package nat

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

const (
	// desiredRelays is the number of reservations that an unreachable host holds.
	desiredRelays = 2
	// maxAddrsPerRelay bounds the circuit addresses that the host publishes for each relay.
	maxAddrsPerRelay = 2

	reserveTimeout = 10 * time.Second
	// minReservationLifetime is how long a reservation must last. If the relay revokes it earlier, that counts as a failure.
	minReservationLifetime = time.Minute
	// connCloseGrace is how long after its streams a broken connection may report that it is closed.
	connCloseGrace = 100 * time.Millisecond
)

var errNoRelayAddress = errors.New("relay offered no dialable address")

// reservation is this host's reservation at a relay.
type reservation struct {
	stream transport.Stream // the reservation lasts as long as this stream
	addrs  []string         // this host's circuit addresses through the relay
	since  time.Time        // when the relay granted the reservation
}

// ipv6Only reports whether all circuit addresses of the reservation use IPv6.
func (r *reservation) ipv6Only() bool {
	return !slices.ContainsFunc(r.addrs, func(a string) bool { return !strings.HasPrefix(a, "/ip6/") })
}

// needsRelays reports whether some peers cannot dial the host directly. publicIPv4 is [Host.PublicIPv4Addrs].
func needsRelays(addrs []observedAddr, publicIPv4 func() []string) bool {
	known, reachable := reachability(addrs)
	return known && (!reachable || onlyIPv6Tested(addrs) && len(publicIPv4()) == 0)
}

// lacksIPv4RelayLocked reports whether the host has desiredRelays reservations, but none at a relay with an IPv4 address.
// The host then searches for one more relay.
func (m *Manager) lacksIPv4RelayLocked() bool {
	for _, r := range m.reservations {
		if !r.ipv6Only() {
			return false
		}
	}
	return len(m.reservations) >= desiredRelays
}

// reconcileReservations releases the reservations of a reachable host, and starts a search for relays if an unreachable
// host has too few. It reports whether the host has enough reservations.
func (m *Manager) reconcileReservations() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	addrs := m.observed.addrs()
	_, reachable := reachability(addrs)
	needed := needsRelays(addrs, m.host.PublicIPv4Addrs)
	if reachable && !needed {
		m.recentRelays = nil
		for _, r := range m.reservations {
			// Aborting a stream can block, so leave that to watchReservation, which does not hold the mutex.
			r.stream.SetReadDeadline(time.Now())
		}
	}
	m.redialLostRelaysLocked()
	if !needed || m.cfg.Transient {
		return len(m.lostRelaysLocked()) == 0
	}
	enough := len(m.reservations) >= desiredRelays
	if !m.searching && (!enough || m.lacksIPv4RelayLocked()) {
		m.searching = m.host.Go(m.findRelays)
	}
	return enough
}

// findRelays requests reservations from connected peers until the host has enough. It then starts to dial a few other peers.
func (m *Manager) findRelays() {
	for _, c := range m.host.DirectConns() {
		if m.shouldReserve(c.Peer()) {
			m.reserve(c)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.searching = false
	if !m.dialing {
		onlyIPv4 := m.lacksIPv4RelayLocked()
		m.dialing = m.host.Go(func() { m.dialCandidates(onlyIPv4) })
	}
}

// shouldReserve reports whether the host needs another reservation and may request it from the peer.
func (m *Manager) shouldReserve(p id.PeerID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	needed := len(m.reservations) < desiredRelays || m.lacksIPv4RelayLocked()
	return needed && m.reservations[p] == nil && !m.backoffs.waiting(p, opReserve) && m.ctx.Err() == nil
}

// reserve requests a reservation from a peer and records the result.
func (m *Manager) reserve(c Conn) {
	ctx, cancel := context.WithTimeout(m.ctx, reserveTimeout)
	defer cancel()
	s, err := c.Open(ctx, relay.ServerProtocol)
	var relayAddrs []string
	if err == nil {
		relayAddrs, err = relay.Reserve(ctx, s)
	}
	r := &reservation{stream: s, since: time.Now()}
	for _, a := range relayAddrs {
		if addr, err := m.host.CircuitAddr(c.Peer(), a); err == nil && len(r.addrs) < maxAddrsPerRelay {
			r.addrs = append(r.addrs, addr)
		}
	}
	if err == nil && len(r.addrs) == 0 {
		s.Abort(link.CodeProtocolViolation)
		err = errNoRelayAddress
	}
	m.mu.Lock()
	m.load.recordReservation(c.Peer(), err)
	surplus := err == nil && len(m.reservations) >= desiredRelays && r.ipv6Only()
	if err != nil || surplus {
		m.backoffs.recordFailure(c.Peer(), opReserve, peerBackoff)
	} else {
		m.reservations[c.Peer()] = r
		m.rememberRelayLocked(c.Peer())
	}
	m.mu.Unlock()
	if surplus {
		s.Abort(link.CodeSuccess)
		return
	}
	if err != nil {
		m.cfg.Logger.Debug("relay reservation failed", "peer", c.Peer(), "err", err)
		return
	}
	m.cfg.Logger.Debug("relay reservation granted", "peer", c.Peer())
	m.host.RefreshAddrs()
	m.host.Go(func() { m.watchReservation(c, r) })
}

// watchReservation waits until a reservation is lost or released, removes it, and wakes the manager to replace it.
func (m *Manager) watchReservation(c Conn, r *reservation) {
	m.cfg.Metrics.Relays.Inc()
	defer m.cfg.Metrics.Relays.Dec()
	r.stream.Read(make([]byte, 1))
	r.stream.Abort(link.CodeSuccess)
	revoked := false
	select {
	case <-c.Done(): // The relay has stopped and may restart, so no backoff applies.
	case <-time.After(connCloseGrace):
		revoked = true
	}
	p := c.Peer()
	m.mu.Lock()
	if m.reservations[p] == r {
		delete(m.reservations, p)
	}
	if revoked && time.Since(r.since) < minReservationLifetime {
		// Avoid flapping: each address change is announced to the whole network.
		m.backoffs.recordFailure(p, opReserve, peerBackoff)
	} else {
		delete(m.backoffs, p)
	}
	for _, lost := range m.lostRelaysLocked() {
		m.backoffs.reset(lost, opDial) // From now on, lostRelayBackoff applies.
	}
	m.mu.Unlock()
	m.cfg.Logger.Debug("relay reservation closed", "peer", p)
	m.host.RefreshAddrs()
	m.Wake()
}
