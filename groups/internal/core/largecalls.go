package core

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A member of v0.14 replicates and applies calls of any size, but as the leader it drops a forwarded call above
// Config.MaxEntryBytes without a response. A session therefore sends no such call to it.
//
// That release also cannot restore the snapshot of a collection with large values, and would skip the commands that store them. Such
// a command is submitted only once the types of the history end with wire.LargeValues. The leader adds that mark on request, when
// no member runs v0.14. Without a large value, a collection never gets the mark, so v0.14 can still join it. A history
// whose seed has large values starts with the mark.

// SetPreviousLimit implements Engine.
func (r *Replica) SetPreviousLimit(peerID id.PeerID) { r.peers[peerID].previousLimit = true }

// hasPreviousLimit reports whether a peer, which may be nil, ran v0.14 when it last bonded.
func (p *peer) hasPreviousLimit() bool { return p != nil && p.previousLimit }

// unblockSession starts a new session if a large call was sent to an earlier leader, and the current leader of v0.14 lacks it.
func (r *Replica) unblockSession(leader id.PeerID) {
	if !r.session.Blocked() || !r.peers[leader].hasPreviousLimit() || !r.inHistory() {
		return
	}
	// The entries of earlier leaders precede the first entry of this term, so the call would have left the session by then.
	if term, err := r.log.Term(r.delivered); err == nil && term == r.term {
		r.session.Renew(r.newID())
	}
}

// allAcceptLargeValues reports whether no member or joining peer is known or suspected to run v0.14.
func (pm *policyManager) allAcceptLargeValues() bool {
	if len(pm.bondedIf(func(p *peer) bool { return p.previousLimit && !pm.r.conflicts.conflictsWith(p) })) > 0 {
		return false
	}
	for _, row := range pm.table.All() {
		switch p := pm.peers[row.Peer]; {
		case row.Peer == pm.cfg.Self || p.isUp():
		case pm.r.monitor.timedOut(row): // a lost member must not block large values forever
		case p == nil || p.previousLimit:
			return false
		}
	}
	return true
}

// allowLargeValuesOfRivals makes the leader add the mark if another history has it, because that history can merge only then.
func (pm *policyManager) allowLargeValuesOfRivals() {
	mg, next := pm.r.merger, pm.policy
	if !mg.hasRivals || next.Types == "" || next.Types.AllowsLargeValues() {
		return
	}
	if slices.ContainsFunc(mg.rivalLeaders(), func(p *peer) bool { return p.hello.Types.AllowsLargeValues() }) {
		next.Types, next.Revision = next.Types.WithLargeValues(), next.Revision+1
		pm.onSetPolicy(pm.cfg.Self, &wire.SetPolicy{HistoryID: pm.historyID, Policy: next})
	}
}
