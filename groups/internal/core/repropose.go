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

// scanBatchBytes limits the entries that callsAfter reads from the log at once.
const scanBatchBytes = 4 << 20

// Handover describes what a merge does with the commands of the losing history. The driver counts dropped writes from it.
type Handover struct {
	Shared  Index // the winning history has the commands up to this index
	Overlap bool  // it may also have some of the later commands

	// Discarded reports that the merge carries over none of the later commands. It is false on a member that cannot count them.
	Discarded bool

	// Calls holds the reproposed calls. If Resolving is set, Resolved is proposed in their place.
	Calls     []Item
	Resolving bool
	Resolved  []Item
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
	n.Items, n.Handover = mg.itemsOf(calls), mg.discardedCommands(into)
	mg.out.Events = append(mg.out.Events, n)
}

func (mg *merger) itemsOf(calls []loggedCall) (items []Item) {
	for _, c := range calls {
		items = append(items, Item{First: c.index, Count: int(c.Count), Payload: c.Payload, Types: mg.policy.Types})
	}
	return items
}

// discardedCommands describes the commands that this history loses in a merge that does not repropose them.
func (mg *merger) discardedCommands(into wire.HistoryID) *Handover {
	h, state := new(Handover), &mg.mergeState
	known := mg.findShared(h, into)
	// A member that has missed the freeze lacks the last commands. A freeze for a merge into another history may have been thawed since.
	complete := state.Into == into && (state.Phase == genesis.Frozen || state.Phase == genesis.Dissolved)
	resolved := mg.policy.Merge == MergeResolve && !state.Key.Compacted // Resolve cannot run on a compacted log
	reproposedEarlier := state.Attempt > 1 && mg.policy.Merge != MergeSurface
	h.Overlap = h.Overlap || reproposedEarlier
	// Without the winner's ancestry, the number of shared commands is unknown. Only the leader then reports the loss, as an upper limit.
	reportsLoss := known || mg.isLeader()
	// Resolved commands are not lost, because their replacements are proposed; see toRepropose.
	h.Discarded = complete && !resolved && reportsLoss
	return h
}

// findShared sets h.Shared and h.Overlap for a merge into another history. known is false if no peer has announced that history.
func (mg *merger) findShared(h *Handover, into wire.HistoryID) (known bool) {
	winner, known := mg.ancestryOf(into)
	h.Shared, h.Overlap = mg.sharedCommands(winner), !known
	// A fork inherits entries that its parent may never have committed. If the log still has them, they are in doubt unless
	// the winner is known to have them.
	common := wire.CommonPrefix(&mg.ancestry, winner)
	switch base := genesis.BranchOf(winner, &mg.ancestry).Base; {
	case mg.inheritedBy(winner):
	case !compactedPast(mg.compactedIndex(), common):
		if calls, _ := mg.callsAfter(common); len(calls) > 0 && calls[0].index <= h.Shared {
			h.Shared, h.Overlap = calls[0].index-1, true
		}
	case h.Shared == mg.userIndex && !mg.r.uptime.commandsInherited(&base, common):
		// Commands of this history have replaced such entries. Their number is lost with the log, but it must not be zero.
		h.Shared, h.Overlap = 0, true
	}
	return known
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

// toRepropose returns the calls to send to the absorbing history, according to the merge policy. It reports them to the
// driver.
func (mg *merger) toRepropose() ([]loggedCall, error) {
	if mg.policy.Merge == MergeSurface || mg.mergeState.Key.Compacted {
		return nil, nil // the policy or the lack of a log leaves the commands to the application; see surface
	}
	cannotResolve := mg.policy.Merge == MergeResolve && mg.cfg.Resolve == nil
	if cannotResolve {
		mg.reportHandover(&Handover{Discarded: true})
		return nil, nil
	}
	if compactedPast(mg.compactedIndex(), mg.commonIndex) {
		return nil, errCompacted // the leader that froze the history had a longer log
	}
	calls, err := mg.callsAfter(mg.commonIndex)
	if err != nil {
		return nil, err
	}
	items := mg.itemsOf(calls)
	if mg.policy.Merge == MergeRepropose {
		mg.reportHandover(&Handover{Calls: items})
		return calls, nil
	}
	// The resolved calls get a separate session, derived from the history ID so that it is the same on every member.
	session := max(binary.BigEndian.Uint64(mg.historyID[:]), 1)
	var out []loggedCall
	for i, x := range mg.cfg.Resolve(items) {
		out = append(out, loggedCall{ReproposedCall: wire.ReproposedCall{
			Session: session, Number: uint64(i + 1), Item: wire.Item{Count: uint32(x.Count), Payload: x.Payload},
		}})
	}
	mg.reportHandover(&Handover{Calls: items, Resolving: true, Resolved: mg.itemsOf(out)})
	return out, nil
}

// reportHandover emits an EventReproposing for the attempt in progress.
func (mg *merger) reportHandover(h *Handover) {
	into := mg.mergeState.Into
	mg.findShared(h, into)
	mg.out.Events = append(mg.out.Events, Event{Kind: EventReproposing, From: mg.historyID, Into: into, Commands: mg.userIndex, Handover: h})
}

// callsAfter returns the calls that took effect after raft index from, up to the last delivered entry.
func (mg *merger) callsAfter(from uint64) ([]loggedCall, error) {
	first, err := mg.log.FirstIndex()
	if err != nil {
		return nil, err
	}
	var out []loggedCall
	end := logScanner{controlState: controlState{policy: mg.ancestry.Policy}, sessions: member.NewSessions(0)}
	if first > firstIndex+1 {
		end.lastSeq, end.policy = make(map[uint64]uint64), mg.policy
	}
	for at := first; at <= mg.delivered; {
		entries, err := mg.log.Entries(at, mg.delivered+1, scanBatchBytes)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			at = e.GetIndex() + 1
			if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
				continue
			}
			err := end.scan(e, func(session, number uint64, it Item) {
				if e.GetIndex() > from {
					again := wire.ReproposedCall{Session: session, Number: number,
						Item: wire.Item{Count: uint32(it.Count), Payload: mg.selfContained(e.GetIndex(), &it)}}
					out = append(out, loggedCall{ReproposedCall: again, index: it.First})
				}
			})
			if err != nil {
				return nil, err
			}
		}
	}
	for i := range out {
		out[i].index += mg.userIndex - end.userIndex // add the commands in the compacted part of the log
	}
	return out, nil
}
