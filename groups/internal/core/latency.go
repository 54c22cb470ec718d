package core

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// A wait for a peer lasts a fixed time, which allows for busy hosts and disks, plus a number of round trips.
const (
	// responseRoundTrips allows for one response. A lost packet is retransmitted after one round trip, and again after
	// two more.
	responseRoundTrips = 4
	// ChangeRoundTrips allows for a request whose response follows an election or a commit.
	ChangeRoundTrips = 8
)

const (
	minLatency = 20 * time.Millisecond // the fixed times cover shorter round trips
	maxLatency = 3 * time.Second       // keeps a peer from extending a wait without limit
)

// Latency returns the time that a wait allows for each round trip, given the measured round-trip time. It is zero on a
// fast link.
func Latency(rtt time.Duration) time.Duration {
	if rtt < minLatency {
		return 0
	}
	return min(rtt, maxLatency)
}

// latency returns the Latency of the bond to a peer, or zero if there is no bond.
func (e *env) latency(peerID id.PeerID) time.Duration {
	if !e.bondedWith(peerID) {
		return 0
	}
	return Latency(e.rtt(peerID))
}

// groupLatency returns the highest latency of all bonds.
func (e *env) groupLatency() (highest time.Duration) {
	for peerID := range e.peers {
		highest = max(highest, e.latency(peerID))
	}
	return highest
}

// voterLatency returns the highest latency of the bonds to voters.
func (ms *membership) voterLatency() (highest time.Duration) {
	for _, v := range ms.conf.Voters {
		peerID, _ := ms.peerOf(v)
		highest = max(highest, ms.latency(peerID))
	}
	return highest
}

// responseTimeout extends a fixed time by the round trips for a response from any peer.
func (e *env) responseTimeout(fixed time.Duration) time.Duration {
	return fixed + responseRoundTrips*e.groupLatency()
}

// changeTimeout extends a fixed time by the round trips for a change of the leader or the members.
func (e *env) changeTimeout(fixed time.Duration) time.Duration {
	return fixed + ChangeRoundTrips*e.groupLatency()
}

// responseOverdue reports whether a fixed time and the round trips for a peer's response have passed since start. It
// calls Config.RTT only after the fixed time.
func (e *env) responseOverdue(peerID id.PeerID, start, fixed time.Duration) bool {
	late := e.now - start - fixed
	return late >= 0 && late >= responseRoundTrips*e.latency(peerID)
}
