package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// delayFactor allows for one announced delay, which is a sync latency or a lag.
const delayFactor = timeouts.SyncsPerWrite

// latency returns the timeouts.Latency of the bond to a peer, or zero if there is no bond.
func (e *env) latency(peerID id.PeerID) time.Duration {
	if !e.bondedWith(peerID) {
		return 0
	}
	return timeouts.Latency(e.rtt(peerID))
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
	return fixed + timeouts.Response.For(e.groupLatency())
}

// durableTimeout is like responseTimeout, for a response that follows a write on both sides.
func (r *Replica) durableTimeout(fixed time.Duration) time.Duration {
	return fixed + timeouts.DurableResponse.ForDisk(r.groupLatency(), r.groupSync())
}

// changeTimeout extends a fixed time by the round trips and the writes for a change of the leader or the members.
func (r *Replica) changeTimeout(fixed time.Duration) time.Duration {
	return fixed + timeouts.GroupChange.ForDisk(r.groupLatency(), r.quorumSync())
}

// responseOverdue reports whether a fixed time and the round trips for a peer's response have passed since start. It
// calls Config.RTT only after the fixed time.
func (e *env) responseOverdue(peerID id.PeerID, start, fixed time.Duration) bool {
	late := e.now - start - fixed
	return late >= 0 && late >= timeouts.Response.For(e.latency(peerID))
}

// syncLatency returns the time that a peer, which may be nil, announces for a write. It is zero unless its disk works.
func (p *peer) syncLatency() time.Duration {
	if !p.isUp() || p.announces(wire.Stalled) {
		return 0
	}
	return min(p.condition.Delays().Sync, maxSyncLatency)
}

// workingVoters yields the other voters that are connected and whose disks are not stalled.
func (ms *membership) workingVoters(yield func(*peer) bool) {
	for _, v := range ms.conf.GetVoters() {
		peerID, _ := ms.peerOf(v)
		p := ms.peers[peerID]
		// The voter's node may have returned in another history or under another member ID, and then it cannot vote.
		present := p.announcesHistory(ms.historyID) && p.hello.Member == v
		if present && !p.announces(wire.Stalled) && !yield(p) {
			return
		}
	}
}

// groupSync returns the longest time for a write on this member or a peer.
func (r *Replica) groupSync() time.Duration {
	highest := r.disk.latency()
	for _, p := range r.peers {
		highest = max(highest, p.syncLatency())
	}
	return highest
}

// voterSync is like groupSync, but ignores the peers that do not vote.
func (r *Replica) voterSync() time.Duration {
	highest := r.disk.latency()
	for p := range r.workingVoters {
		highest = max(highest, p.syncLatency())
	}
	return highest
}

// quorumSync returns the announced time in which a quorum of the voters makes a write durable. It is zero without such a quorum.
func (r *Replica) quorumSync() time.Duration {
	all := make([]time.Duration, 0, 8)
	if r.isVoter() && !r.disk.stalled() {
		all = append(all, r.hellos.announced.Delays().Sync)
	}
	for p := range r.workingVoters {
		all = append(all, p.syncLatency())
	}
	slices.Sort(all)
	if half := len(r.conf.GetVoters()) / 2; half < len(all) {
		return all[half]
	}
	return 0
}
