package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// A member erases its log when it leaves a history that has merged into another. The winner may be lost before the member has its
// state, so the driver of a durable member first saves a copy, which is temporary unless the merge has dropped writes. Until then the
// member serves no calls, and stores nothing about the end of its history. After a crash it therefore resumes in that history, and
// learns of the end again. A removed member saves a copy in the same way if its history may lack its writes; see oldcopy.go.

// copyRetryInterval is the time between two attempts to save the copy. Each attempt may write the whole state.
const copyRetryInterval = 10 * time.Second

// dissolution is the state of a member that knows that its history has merged or has removed it, and has not left it yet.
type dissolution struct {
	gone    wire.Gone     // zero after a removal
	removal bool          // the history continues without this member
	lost    bool          // after a removal, the history is known to lack commands of this member
	saving  bool          // the driver is saving the copy
	saved   bool          // the copy is safe, or the member leaves without one
	failure string        // why the last attempt to save the copy has failed, or empty
	retryAt time.Duration // earliest time of the next attempt
}

// mergeOf describes the merge of this history for which state is frozen or dissolved.
func (mg *merger) mergeOf(state *genesis.MergeState) wire.Gone {
	return wire.Gone{From: mg.historyID, Into: state.Into, Lost: state.Key.Compacted, Surfaced: mg.policy.Merge != MergeRepropose,
		Dropped: state.Dropped}
}

// onDissolved handles the news that this history has merged into another. The member leaves it at once, or in a later call of
// leaveDissolved.
func (mg *merger) onDissolved(x wire.Gone) {
	if mg.dissolution == nil {
		mg.dissolution = &dissolution{gone: x}
		mg.statusChanged()
	}
	// The first peer may have restarted, and a later one may know the number.
	if d := mg.dissolution; d.gone.Dropped.Bound == wire.Uncounted && !d.saving && !d.saved && !d.removal {
		d.gone.Dropped = x.Dropped
	}
	mg.leaveDissolved()
}

// verdictWait is how long a removed member waits for a peer that can tell whether the history has its entries.
const verdictWait = 2 * time.Second

// onRemovedWithWrites handles the removal of a member whose store may have the last copy of some writes. lost means that
// the history is known to lack them.
func (mg *merger) onRemovedWithWrites(lost bool) {
	if mg.dissolution == nil {
		mg.dissolution = &dissolution{removal: true, lost: lost, retryAt: mg.now + verdictWait}
		mg.statusChanged()
	}
}

// leaveRemoved saves the copy of a removed member if it needs one, and then lets it join again.
func (mg *merger) leaveRemoved() {
	switch d := mg.dissolution; {
	case d.saved || mg.r.fetcher.released || (!d.lost && mg.r.stores.peersFound(wire.HoldsYourLog)):
		mg.dissolution = nil
		mg.r.rejoin()
	case mg.hasFinalState():
		e := Event{From: mg.historyID, Commands: mg.userIndex}
		if d.lost || mg.r.stores.peersFound(wire.LacksYourLog) {
			e.Dropped = wire.Drops{Writes: 1, Bound: wire.Uncounted}
		}
		mg.saveCopy(e)
	}
}

// saveCopy asks the driver for the copy that an event describes.
func (mg *merger) saveCopy(e Event) {
	if !mg.cfg.Snapshots && !e.Temporary {
		calls, err := mg.callsAfter(0) // commonIndex is unknown or outdated if this member has missed the Dissolve entry
		if err != nil {
			mg.abort(err)
			return
		}
		shared := mg.findShared(e.Into).Shared
		e.Items = mg.itemsOf(slices.DeleteFunc(calls, func(c loggedCall) bool { return c.index <= shared }))
	}
	e.Kind, mg.dissolution.saving = EventSaveCopy, true
	mg.out.Events = append(mg.out.Events, e)
}

// proposedDrops returns the number from a Dissolve entry that this member has stored but not delivered. The leader often leaves
// the history before the followers learn that the entry is committed. The entry may belong to an abandoned attempt, so the number
// holds for the commands of this member, but must not be passed on.
func (mg *merger) proposedDrops(into wire.HistoryID) wire.Drops {
	end := mg.newScanner()
	last, err := mg.log.LastIndex()
	if err == nil {
		err = mg.eachEntry(mg.delivered+1, last, func(e *raftpb.Entry) error { return end.scan(e, nil) })
	}
	if err != nil || end.mergeState.Into != into {
		return wire.Drops{}
	}
	return end.mergeState.Dropped
}

// leaveDissolved leaves a history that has merged, unless the member must first count the dropped writes or save a copy.
func (mg *merger) leaveDissolved() {
	d := mg.dissolution
	if d.saving || (!d.saved && mg.now < d.retryAt) {
		return
	}
	if d.removal {
		mg.leaveRemoved()
		return
	}
	x, dropped := d.gone, d.gone.Dropped
	// A member without commands of its own may still have the last copy of the shared ones.
	mayHaveState := mg.userIndex > 0 || mg.replaying() || !wire.SeedOf(mg.ancestry.Parents).IsZero()
	needsTemporaryCopy := mg.cfg.SavesTemporaryCopies && mayHaveState && !mg.r.fetcher.released
	if (!dropsNothing(dropped) || needsTemporaryCopy) && !mg.hasFinalState() {
		return
	}
	// Only a deletion surfaces the commands against the policy. No history absorbs them, and the deleted data must not stay on disk.
	if isDeleted := x.Surfaced && mg.policy.Merge == MergeRepropose; isDeleted {
		needsTemporaryCopy = false
	}
	if dropped.Bound == wire.Uncounted {
		dropped = mg.proposedDrops(x.Into)
	}
	if dropped.Bound == wire.Uncounted {
		dropped = mg.countDrops(x, nil)
	}
	// A member that has stopped before the histories diverged has nothing to report. Neither has one that has released its state.
	hasOwnCommands := dropped.Writes > 0 && mg.userIndex > mg.findShared(x.Into).Shared && !mg.r.fetcher.released
	event := Event{From: x.From, Into: x.Into, Commands: mg.userIndex, Dropped: dropped}
	if needsCopy := (hasOwnCommands && mg.cfg.SavesCopies) || needsTemporaryCopy; needsCopy && !d.saved {
		event.Temporary = !hasOwnCommands
		mg.saveCopy(event)
		return
	}
	if hasOwnCommands {
		event.Kind = EventDropped
		mg.out.Events = append(mg.out.Events, event)
	}
	mg.r.moveTo(x, mg.mergeState.Phase == genesis.Dissolved)
}

// hasFinalState reports whether this member has delivered its commands, and has applied them if their count or a copy needs that.
func (mg *merger) hasFinalState() bool {
	delivered := !mg.replaying() || mg.mergeState.Phase == genesis.Dissolved // no commands follow the end
	needsState := mg.cfg.SavesCopies || mg.effects() != nil
	return mg.r.fetcher.released || (delivered && (!needsState || mg.applied >= mg.r.uptime.lastCommand.index))
}

// onCopySaved handles the driver's response to an EventSaveCopy.
func (mg *merger) onCopySaved(q *Request) {
	d := mg.dissolution
	if d == nil || q.History != mg.historyID {
		return
	}
	d.saving = false
	d.failure, d.retryAt = q.Failure, mg.now+copyRetryInterval
	d.saved = q.Failure == "" || mg.acceptsLoss()
	mg.statusChanged()
	mg.leaveDissolved()
}

// reportAbsorptions tells the driver which of the ended histories are part of this member's log, once that is durable.
func (mg *merger) reportAbsorptions() {
	// The entry that adds this member follows the absorption of the history that it has left.
	if !mg.cfg.SavesTemporaryCopies || slices.Equal(mg.absorptionsChecked, mg.endedHistories) || mg.joining() {
		return
	}
	mg.absorptionsChecked = mg.endedHistories
	for _, x := range mg.endedHistories {
		if x.Round == 0 && mg.hasCommandsOf(x) {
			mg.r.disk.afterPendingSyncs(func() {
				mg.out.Events = append(mg.out.Events, Event{Kind: EventAbsorptionStored, From: x.From, Into: mg.historyID})
			})
		}
	}
}

// hasCommandsOf reports whether this history has the result of a merge: it has absorbed the loser itself, or through further merges that
// are known to have dropped nothing. A fork of the winner counts only if it has inherited the absorption.
func (mg *merger) hasCommandsOf(x wire.Gone) bool {
	for range maxEndedHistories {
		if mg.mergeState.Finalized(x.From, mg.mergeState.Grant(x.From)) {
			return true
		}
		i := slices.IndexFunc(mg.endedHistories, func(next wire.Gone) bool { return next.From == x.Into && next.Round == 0 })
		if i < 0 {
			break
		}
		x = mg.endedHistories[i]
		if !dropsNothing(x.Dropped) {
			break
		}
	}
	return false
}

func dropsNothing(d wire.Drops) bool { return d.Writes == 0 && d.Bound != wire.Uncounted }

// acceptsLoss reports whether the group prefers a merge that loses writes to one that waits for an operator.
func (ms *membership) acceptsLoss() bool {
	return ms.policy.Merge != MergeRepropose || ms.policy.Available != 0 || ms.cfg.Transient
}

// reason explains why the member is offline.
func (d *dissolution) reason() reason.Reason {
	const removed = "removed from the group, which may lack writes of this member: "
	switch {
	case d.removal && d.failure != "":
		return reason.New(status.CodeMergeBlocked, removed+"cannot save a copy of the state: "+d.failure)
	case d.removal:
		return reason.New(status.CodeRemoved, removed+"saving a copy of the state")
	}
	if d.failure != "" {
		return reason.Newf(status.CodeMergeBlocked, "merge blocked: this member cannot save a copy of its state "+
			"before it joins history %x: %s", d.gone.Into[:5], d.failure)
	}
	return reason.Newf(status.CodeMerging, "merging into history %x: saving a copy of the state", d.gone.Into[:5])
}
