package nat

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

const (
	// maxBackoffPeers bounds a backoffTable.
	maxBackoffPeers = 1024
	// minResetInterval is the minimum time between two resets of a peer's request backoffs. A peer that keeps
	// reconnecting therefore causes few requests.
	minResetInterval = 15 * time.Second
)

var (
	// peerBackoff applies to a peer after a failed dial or request. It starts short, because a peer that has just started
	// does not know yet that it can relay.
	peerBackoff = backoff.Exponential(time.Second, 5*time.Minute)
	// lostRelayBackoff applies to the dials to recent relays while the host has no reservation. It is short, because no
	// peer can reach such a host, so no event reports that the path has returned.
	lostRelayBackoff = backoff.Exponential(time.Second, 4*time.Second)
)

// operation is an action toward a peer that has its own backoff.
type operation int

const (
	opDial operation = iota
	opDialBack
	opReserve
	numOperations
)

// peerBackoffs holds the backoffs of one peer.
type peerBackoffs struct {
	states  [numOperations]backoff.State
	resetAt time.Time // when peerReachable last reset a request backoff
}

// backoffTable holds the backoffs of the peers for which an operation has failed. It is not safe for concurrent use.
type backoffTable map[id.PeerID]*peerBackoffs

// waiting reports whether it is too early to repeat the operation.
func (t backoffTable) waiting(p id.PeerID, op operation) bool {
	return t[p] != nil && time.Now().Before(t[p].states[op].NextAttempt)
}

// recordFailure starts or extends a backoff.
func (t backoffTable) recordFailure(p id.PeerID, op operation, policy backoff.Policy) {
	if t[p] == nil {
		if len(t) >= maxBackoffPeers {
			clear(t)
		}
		t[p] = new(peerBackoffs)
	}
	t[p].states[op].RecordFailure(policy, time.Now())
}

// reset clears the failures of one operation.
func (t backoffTable) reset(p id.PeerID, op operation) {
	if b := t[p]; b != nil {
		b.states[op] = backoff.State{}
	}
}

// peerReachable clears the failures of a peer, subject to minResetInterval.
func (t backoffTable) peerReachable(p id.PeerID) {
	t.reset(p, opDial)
	b := t[p]
	if b != nil && b.states[opDialBack].Failures+b.states[opReserve].Failures > 0 && time.Since(b.resetAt) >= minResetInterval {
		*b = peerBackoffs{resetAt: time.Now()}
	}
}

// PeerReachable ends the backoffs of a peer. The host calls it when the peer has connected directly, has restarted or has
// a new address.
func (m *Manager) PeerReachable(p id.PeerID) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.backoffs[p] != nil {
		m.backoffs.peerReachable(p)
		m.Wake()
	}
}
