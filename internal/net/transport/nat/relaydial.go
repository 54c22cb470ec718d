package nat

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// The dials in this file only connect. The new connection wakes the manager, which then requests a reservation, so a dial to
// an unresponsive peer never delays the request to a connected peer.

const (
	// maxRelayCandidates bounds the unconnected peers that one search dials.
	maxRelayCandidates = 4
	// maxRecentRelays bounds Manager.recentRelays.
	maxRecentRelays = desiredRelays + 1

	relayDialTimeout = 3 * time.Second
)

// rememberRelayLocked makes a peer the latest of the recent relays.
func (m *Manager) rememberRelayLocked(p id.PeerID) {
	others := slices.DeleteFunc(m.recentRelays, func(q id.PeerID) bool { return q == p })
	m.recentRelays = append(others[max(0, len(others)+1-maxRecentRelays):], p)
}

// lostRelaysLocked returns the recent relays if the host has lost all reservations, and nil otherwise.
func (m *Manager) lostRelaysLocked() []id.PeerID {
	if len(m.reservations) > 0 {
		return nil
	}
	return m.recentRelays
}

// redialLostRelaysLocked starts the dials to lost relays that are due.
func (m *Manager) redialLostRelaysLocked() {
	for _, p := range m.lostRelaysLocked() {
		if m.redialing[p] || m.backoffs.waiting(p, opDial) || m.host.DirectConn(p) != nil {
			continue
		}
		m.redialing[p] = m.host.Go(func() {
			m.dialRelay(p)
			m.mu.Lock()
			defer m.mu.Unlock()
			delete(m.redialing, p)
		})
	}
}

// dialCandidates dials a few possible relays in turn, until one connects.
func (m *Manager) dialCandidates(onlyIPv4 bool) {
	for _, p := range m.host.RelayCandidates(maxRelayCandidates, onlyIPv4) {
		m.mu.Lock()
		due := !m.backoffs.waiting(p, opDial) && !slices.Contains(m.lostRelaysLocked(), p)
		m.mu.Unlock()
		if due && m.shouldReserve(p) && m.dialRelay(p) {
			break
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dialing = false
}

// dialRelay connects to a peer and reports whether it has succeeded.
func (m *Manager) dialRelay(p id.PeerID) bool {
	ctx, cancel := context.WithTimeout(m.ctx, relayDialTimeout)
	defer cancel()
	_, err := m.host.DialDirect(ctx, p)
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.backoffs.recordFailure(p, opDial, m.dialBackoffLocked(p, err))
	}
	return err == nil
}

// dialBackoffLocked returns the backoff after a dial has failed with err.
func (m *Manager) dialBackoffLocked(p id.PeerID, err error) backoff.Policy {
	switch link.CodeOf(err) {
	case link.CodeBanned, link.CodeBadProof, link.CodeDifferentNetwork, link.CodeIncompatibleVersion:
		return peerBackoff
	}
	if slices.Contains(m.lostRelaysLocked(), p) {
		return lostRelayBackoff
	}
	return peerBackoff
}
