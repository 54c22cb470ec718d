package core

import (
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// This file applies the merge policy to the commands of a history that loses a merge.

// Handover describes which commands of a losing history the winning history has from a common ancestor.
type Handover struct {
	Shared  Index // the winning history has the commands up to this index
	Overlap bool  // it may also have some of the later commands
}

// surface reports to the driver the commands of this history that were not carried over, as far as the log still has
// them. If the log was compacted, the driver saves the state as well.
func (mg *merger) surface(into wire.HistoryID) {
	calls, err := mg.callsAfter(mg.commonIndex)
	if err != nil {
		mg.abort(err)
		return
	}
	n := Event{Kind: EventDivergence, From: mg.historyID, Into: into, Commands: mg.userIndex,
		State: compactedPast(mg.compactedIndex(), mg.commonIndex)}
	n.Items, n.Handover = mg.itemsOf(calls), mg.findShared(into)
	mg.out.Events = append(mg.out.Events, n)
}

func (mg *merger) itemsOf(calls []loggedCall) (items []Item) {
	for _, c := range calls {
		items = append(items, Item{First: c.index, Count: int(c.Count), Payload: c.Payload, Types: mg.policy.Types})
	}
	return items
}

// findShared returns the commands that this history shares with another. It has none if no peer has announced that history.
func (mg *merger) findShared(into wire.HistoryID) (h Handover) {
	winner, known := mg.ancestryOf(into)
	h.Shared, h.Overlap = mg.sharedCommands(winner), !known
	// A fork inherits entries that its parent may never have committed. If the log still has them, they are in doubt unless
	// the winner is known to have them.
	common := wire.CommonPrefix(&mg.ancestry, winner)
	switch base := genesis.BranchOf(winner, &mg.ancestry).Base; {
	case mg.inheritedBy(winner) || h.Shared == 0:
	case !compactedPast(mg.compactedIndex(), common):
		if calls, _ := mg.callsAfter(common); len(calls) > 0 && calls[0].index <= h.Shared {
			h.Shared, h.Overlap = calls[0].index-1, true
		}
	case !mg.r.uptime.commandsInherited(&base, common):
		// Commands of this history have replaced such entries. Their number is lost with the log, so any command may be missing.
		h.Shared, h.Overlap = 0, true
	}
	return h
}

// ancestryOf returns the parents of another history. known is false if no peer has announced that history.
func (mg *merger) ancestryOf(other wire.HistoryID) (a *wire.Ancestry, known bool) {
	for _, peerID := range mg.bonded() {
		if p := mg.peers[peerID]; p.announcesHistory(other) {
			return helloAncestry(p.hello), true
		}
	}
	return &wire.Ancestry{HistoryID: other}, false
}

// sharedCommands returns the number of commands that this history and another have from a common ancestor.
func (mg *merger) sharedCommands(other *wire.Ancestry) Index {
	byCommands := func(a *wire.Ancestry) *wire.Ancestry {
		parents := slices.Clone(a.Parents)
		for i := range parents {
			parents[i].Raft = parents[i].Commands
		}
		return &wire.Ancestry{HistoryID: a.HistoryID, Parents: parents}
	}
	return min(wire.CommonPrefix(byCommands(&mg.ancestry), byCommands(other)), mg.userIndex)
}

// inheritedBy reports whether another history was forked from this history at an entry that is in this member's log.
func (mg *merger) inheritedBy(other *wire.Ancestry) bool {
	return slices.ContainsFunc(other.Parents, func(p wire.Parent) bool {
		// The index alone proves nothing, because a later leader may have replaced the entry.
		term, err := mg.log.Term(p.Last)
		return p.HistoryID == mg.historyID && err == nil && term == p.Term
	})
}

// errCompacted reports that the log no longer reaches back to the point where the histories diverged.
var errCompacted = errors.New("core: cannot repropose commands: the log was compacted")

// toRepropose returns the calls to send to the absorbing history, according to the merge policy.
func (mg *merger) toRepropose() (out outgoingMerge, err error) {
	cannotResolve := mg.policy.Merge == MergeResolve && mg.cfg.Resolve == nil
	if mg.policy.Merge == MergeSurface || mg.mergeState.Key.Compacted || cannotResolve {
		return out, nil // the policy or the lack of a log leaves the commands to the application; see surface
	}
	if compactedPast(mg.compactedIndex(), mg.commonIndex) {
		return out, errCompacted // the leader that froze the history had a longer log
	}
	calls, err := mg.callsAfter(mg.commonIndex)
	if err != nil {
		return out, err
	}
	shared := mg.findShared(mg.mergeState.Into).Shared
	own := slices.DeleteFunc(slices.Clone(calls), func(c loggedCall) bool { return c.index <= shared })
	if mg.policy.Merge == MergeRepropose {
		out.calls = calls
		if mg.effects() != nil {
			out.unaudited = inAuditOrder(own)
		}
		return out, nil
	}
	// The resolved calls get a separate session, derived from the history ID so that it is the same on every member.
	session := max(binary.BigEndian.Uint64(mg.historyID[:]), 1)
	for i, x := range mg.cfg.Resolve(mg.itemsOf(calls)) {
		out.calls = append(out.calls, loggedCall{
			Session: session, Number: uint64(i + 1), Count: uint32(x.Count), Payload: x.Payload})
	}
	if a := mg.auditor; a != nil { // the function may have preserved a write in a different command
		out.dropped = wire.Drops{Writes: uint64(a.Omitted(mg.itemsOf(own), mg.itemsOf(out.calls))), Bound: wire.AtMost}
	}
	return out, nil
}

// callsAfter returns the calls that took effect after raft index from, up to the last delivered entry.
func (mg *merger) callsAfter(from uint64) ([]loggedCall, error) {
	var out []loggedCall
	offset, err := mg.scanCalls(func(entry, session, number uint64, it Item) {
		if entry > from {
			again := wire.ReproposedCall{Session: session, Number: number,
				Count: uint32(it.Count), Payload: mg.selfContained(entry, &it)}
			out = append(out, loggedCall{ReproposedCall: again, index: it.First})
		}
	})
	if err != nil {
		return nil, err
	}
	for i := range out {
		out[i].index += offset
	}
	return out, nil
}

// scanCalls calls visit for each call in the log that took effect, up to the last delivered entry. entry is its raft index. The user
// indices of the items are too low by offset, which is the number of commands in the compacted part of the log.
func (mg *merger) scanCalls(visit func(entry, session, number uint64, it Item)) (offset Index, err error) {
	first, err := mg.log.FirstIndex()
	if err != nil {
		return 0, err
	}
	end := logScanner{policy: mg.ancestry.Policy, sessions: member.NewSessions(0)}
	if first > firstIndex+1 {
		end.lastSeq, end.policy = make(map[uint64]uint64), mg.policy
	}
	err = mg.eachEntry(first, mg.delivered, func(e *raftpb.Entry) error {
		return end.scan(e, func(session, number uint64, it Item) { visit(e.GetIndex(), session, number, it) })
	})
	return mg.userIndex - end.userIndex, err
}
