package core

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// This file counts the acknowledged writes that a merge drops. The losing leader knows which of its commands have succeeded, and
// asks the winning leader which of them have failed there. It writes the number into the Dissolve entry, and hellos pass it on to
// the members that miss that entry.

// countDrops counts the acknowledged writes of this history that a merge into another one drops. outgoing is what this member has
// sent as the leader, or nil. The member must have applied its commands; see effectsKnown.
func (mg *merger) countDrops(x wire.Gone, outgoing *outgoingMerge) wire.Drops {
	h := mg.findShared(x.Into)
	reproposed := !x.Lost && !x.Surfaced
	if reproposed && mg.effects() == nil {
		return wire.Drops{Bound: wire.Exact}
	}
	if outgoing != nil && outgoing.dropped.Bound != wire.Uncounted {
		return outgoing.dropped
	}
	d, state := mg.writesAfter(h.Shared), &mg.mergeState
	// A member that has missed the freeze lacks the last commands. A freeze for a merge into another history may have been thawed since.
	complete := state.Into == x.Into && (state.Phase == genesis.Frozen || state.Phase == genesis.Dissolved)
	// Each attempt may have carried commands over, unless the policy forbids that or the only attempt had a compacted log.
	mayHaveKept := mg.policy.Merge != MergeSurface && (state.Attempt > 1 || !x.Lost)
	switch {
	case !complete:
		d.Bound = wire.Uncounted
	case mayHaveKept || h.Overlap:
		d.Bound = wire.AtMost
	}
	return d
}

// effectsKnown reports whether the state machine has applied the commands whose effects countDrops needs.
func (mg *merger) effectsKnown() bool {
	return mg.effects() == nil || mg.applied >= mg.r.uptime.lastCommand.index
}

// writesAfter counts the acknowledged writes among the commands after a user index.
func (mg *merger) writesAfter(shared Index) wire.Drops {
	effects := mg.effects()
	if effects == nil {
		return wire.Drops{Writes: mg.userIndex - shared, Bound: wire.Exact}
	}
	d := wire.Drops{Bound: wire.Exact}
	for i := mg.userIndex; i > shared; i-- {
		switch effects.Effect(i) {
		case grouphistory.EffectWrite:
			d.Writes++
		case grouphistory.EffectUnknown: // the earlier effects are unknown too
			return wire.Drops{Writes: d.Writes + i - shared, Bound: wire.AtMost}
		}
	}
	return d
}

// inAuditOrder returns calls sorted by session and number.
func inAuditOrder(calls []loggedCall) []loggedCall {
	return slices.SortedFunc(slices.Values(calls), func(a, b loggedCall) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Number, b.Number))
	})
}

// sendAudit asks the winning leader for the effects of the reproposed calls. It returns false if no audit is needed or possible.
func (mg *merger) sendAudit(to id.PeerID, act genesis.Action) bool {
	out := &mg.tracker.outgoing
	if len(out.unaudited) == 0 || !mg.peers[to].hasSentHello() {
		return false
	}
	m := &wire.Audit{HistoryID: act.Target, From: mg.historyID, Attempt: act.Attempt}
	for _, c := range out.unaudited {
		if n := len(m.Calls); n == 0 || m.Calls[n-1].Session != c.Session {
			m.Calls = append(m.Calls, wire.CallRange{Session: c.Session, First: c.Number})
		}
		m.Calls[len(m.Calls)-1].Last = c.Number
	}
	if len(m.Calls) > wire.MaxAuditedSessions {
		return false
	}
	mg.send(to, m)
	return true
}

// onAudit responds with the effects that calls of another history have had in this history.
func (mg *merger) onAudit(from id.PeerID, m *wire.Audit) {
	if !mg.r.leader.established() || m.Attempt == 0 || m.Attempt != mg.mergeState.Grant(m.From) {
		return
	}
	// The scan is expensive, and the sender repeats its request until the response arrives.
	x := mg.tracker.incomingFrom(m.From, from, m.Attempt)
	if x.audited == nil && mg.applied >= x.auditAfter {
		x.audited, x.auditAfter = mg.audit(m)
	}
	if x.audited != nil {
		mg.send(from, x.audited)
	}
}

// audit returns the response to an Audit. It returns nil until the state machine has applied the raft index lastEntry.
func (mg *merger) audit(m *wire.Audit) (_ *wire.Audited, lastEntry uint64) {
	wanted, missing := make(map[uint64]wire.CallRange), uint64(0)
	for _, r := range m.Calls {
		wanted[r.Session] = r
		missing += r.Last + 1 - r.First
	}
	var found []loggedCall
	offset, err := mg.scanCalls(func(entry, session, number uint64, it Item) {
		if r := wanted[session]; r.First <= number && number <= r.Last {
			found = append(found, loggedCall{wire.ReproposedCall{Session: session, Number: number, Count: uint32(it.Count)}, it.First})
			lastEntry, missing = entry, missing-1
		}
	})
	if err != nil || mg.applied < lastEntry {
		return nil, lastEntry
	}
	response := &wire.Audited{HistoryID: m.From, Of: mg.historyID, Attempt: m.Attempt}
	if effects := mg.effects(); effects != nil && missing == 0 {
		response.Failed = failedCommands(inAuditOrder(found), offset, effects)
	}
	return response, lastEntry
}

// failedCommands returns [wire.Audited.Failed] for calls whose user indices are too low by offset.
func failedCommands(calls []loggedCall, offset Index, effects grouphistory.EffectRecorder) (bits []byte) {
	n := 0
	for _, c := range calls {
		for i := range Index(c.Count) {
			effect := effects.Effect(c.index + offset + i)
			if effect == grouphistory.EffectUnknown || n == wire.MaxAuditedCommands {
				return nil
			}
			if n%8 == 0 {
				bits = append(bits, 0)
			}
			if effect == grouphistory.EffectFailed {
				bits[n/8] |= 1 << (n % 8)
			}
			n++
		}
	}
	return bits
}

// onAudited counts the writes that have succeeded in this history and failed in the winning history.
func (mg *merger) onAudited(m *wire.Audited) {
	out, effects := &mg.tracker.outgoing, mg.effects()
	awaited := mg.tracker.prepared(m.Attempt) && len(out.unaudited) > 0 && m.Of == mg.mergeState.Into
	if !awaited || effects == nil || !mg.effectsKnown() {
		return // if the response is needed, the request is repeated
	}
	d, n := wire.Drops{Bound: wire.Exact}, 0
	for _, c := range out.unaudited {
		for i := range Index(c.Count) {
			failed := n/8 < len(m.Failed) && m.Failed[n/8]>>(n%8)&1 != 0
			switch own := effects.Effect(c.index + i); {
			case failed && own == grouphistory.EffectWrite:
				d.Writes++
			case failed && own == grouphistory.EffectUnknown:
				d.Writes, d.Bound = d.Writes+1, wire.AtMost
			}
			n++
		}
	}
	if len(m.Failed) == (n+7)/8 { // otherwise the winner does not know, and countDrops takes every write for dropped
		out.dropped = d
	}
	out.unaudited = nil
	mg.tracker.merger.HandleAudited(mg.now)
}
