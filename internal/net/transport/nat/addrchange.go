package nat

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// AddrChangeProtocol reports that a NAT has given a host another address. The stream carries no message.
//
// On a direct connection, the sender has seen the receiver's address change. QUIC survives that change, so the receiver
// would not notice it otherwise. On a relayed connection, the sender's own address has changed, and the receiver repeats
// the hole punch.
const AddrChangeProtocol = "moved/1"

// The manager reacts to a burst of addrChangeBurst new addresses, and then to one per addrChangeInterval, because a peer
// can report any address.
const (
	addrChangeBurst    = 4
	addrChangeInterval = time.Minute
)

// Requery makes a peer's observation due for a refresh. The host calls it when the peer has reported a change, or when its
// connection has broken.
func (m *Manager) Requery(p id.PeerID) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if q := m.queries[p]; q != nil {
		q.outdated = true
	}
	if o := m.observed[p]; o != nil {
		o.makeDue()
		m.Wake()
	}
}

// observeLocked records an observation. An unknown IP address is evidence that the host's network has changed, so it ends
// all backoffs.
func (m *Manager) observeLocked(p id.PeerID, o *observation) {
	previous := m.observed[p]
	known := slices.ContainsFunc(m.observed.addrs(), func(a observedAddr) bool { return a.ip == o.ip })
	m.observed.add(p, o)
	if known || !m.addrChanges.Allow() {
		return
	}
	if previous != nil && previous.ip.Is4() == o.ip.Is4() && ScopeOf(previous.ip) == ScopeOf(o.ip) {
		m.observed.expireSoon(previous.ip)
	}
	clear(m.backoffs)
	m.host.RetryHolePunches()
}
