package core

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Raft index and term at which a history starts.
const (
	firstIndex = 1
	firstTerm  = 1
)

// start enters a history with an empty log and the initial configuration. All later state arrives as entries.
func (r *Replica) start(o wire.Ancestry) {
	index, term := uint64(firstIndex), uint64(firstTerm)
	start := &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: firstConf(o.Founders)}
	r.enter(o)
	r.joiner.onEntered()
	if _, ok := r.disk.submit(logstore.Batch{
		Begin: start, State: &raftpb.HardState{Term: &term, Commit: &index}, Record: r.record(),
	}); !ok {
		return
	}
	r.table = member.NewTable(o.Founders, member.NewSessions(0))
	r.mergeState, r.policy = genesis.MergeState{}, o.Policy
	r.userIndex = 0
	r.time = 0
	r.delivered = index
	r.applied = index
	r.commitIndex = index
	r.term = term
	r.startRaft(start.ConfState)
}

func firstConf(founders []wire.Member) *raftpb.ConfState {
	s := new(raftpb.ConfState)
	for _, f := range founders {
		s.Voters = append(s.Voters, f.ID)
	}
	return s
}

// enter sets the current history.
func (r *Replica) enter(o wire.Ancestry) {
	r.historyID = o.HistoryID
	r.ancestry = o
	r.ancestryCopy = nil
}

// startRaft starts raft on the log, from the last delivered entry.
func (r *Replica) startRaft(conf *raftpb.ConfState) {
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        r.self,
		ElectionTick:              int(r.cfg.ElectionTimeout / r.cfg.Tick),
		HeartbeatTick:             int(r.cfg.Heartbeat / r.cfg.Tick),
		Storage:                   raftStorage{r.log, r, conf},
		Applied:                   r.delivered,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             raftMessageBytes,
		MaxCommittedSizePerReady:  raftCommittedBytes,
		MaxUncommittedEntriesSize: r.cfg.MaxUncommitted,
		MaxInflightMsgs:           raftInflight,
		MaxInflightBytes:          cmp.Or(r.cfg.MaxInflightBytes, raftInflightBytes),
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    raftLogger{r.cfg.Log},
	})
	if err != nil {
		r.abort(fmt.Errorf("core: start raft: %w", err))
		return
	}
	r.rn, r.conf = &raftNode{RawNode: rn, rounds: &r.rounds, mayBeReady: true}, conf
	r.seeder.drop()
	r.bootstrapper.reset()
	r.seeder.seed = seed{}
	r.recoverer, r.rounds = recoverer{component: r.recoverer.component}, recoveryRounds{component: r.rounds.component}
	r.deadMembers, r.departed = make(map[uint64]string), make(map[uint64]bool)
	r.catchUpIndex, r.minApplied = 0, 0
	r.statusChanged()
}

// rejoin abandons a history that has removed this member, usually after a long silence, or whose state it has released.
// The member joins again under a new ID, with an empty state machine.
func (r *Replica) rejoin() {
	if r.dissolution != nil && !r.fetcher.released {
		return // the member leaves once it has saved its state
	}
	r.joiner.removed = true
	retained := r.retainLog()
	r.resetStateMachine()
	r.leaveHistory()
	if !retained {
		r.forgetHistory()
	}
	r.hellos.announce()
	r.joiner.joinBest()
}

// resetStateMachine tells the driver to reset the state machine after it has applied the entries delivered so far.
// Reads that are waiting for those entries are restarted.
func (r *Replica) resetStateMachine() {
	r.out.Reset, r.out.ResetAfter = true, len(r.out.Apply)
	r.fetcher.released = false
	r.reads.RequeueConfirmed()
}

// leaveHistory leaves the current history. Pending calls wait for the next history.
func (r *Replica) leaveHistory() {
	r.offset += r.delivered
	r.joiner.lastHistory, r.joiner.successor = r.historyID, wire.HistoryID{}
	// A history on disk outlives its connections, so this member must not bootstrap a second one; see known.go. A seeded history that
	// still waits for members holds only its seed, and its bootstrap may be repeated.
	if r.table.Durable() && !r.awaitingMembers() && !r.cfg.Bugs.ForgetHistories {
		r.joiner.known = knownHistory{exists: true, id: r.historyID}
	}
	if r.policy.Valid() {
		r.joiner.initialPolicy = r.policy
		r.joiner.initialPolicy.Types = ""
		r.joiner.initialPolicy.Revision = 0
		r.joiner.initialPolicy.Change = 0
	}
	r.clock.LeaveHistory()
	r.session.LeaveHistory()
	r.session.ExpandTypes()
	r.snapshots.leaveHistory()
	r.seeder.drop()
	r.fetcher.leaveHistory()
	r.disk.leaveHistory()
	r.membership, r.self = membership{env: &r.env}, r.newID()
	r.resetComponents()
	*r.uptime = uptime{component: r.uptime.component}
	r.bootstrapper.reset()
	r.seeder.seed = seed{}
	r.historyID, r.muted = wire.HistoryID{}, false
	r.reads.LeaveHistory()
	r.joiner.unjoinedSince = r.now
	r.statusChanged()
}

// forgetHistory erases a durable log and keeps only the record that this member has left a history. It returns the
// sequence number of the write, or zero if there is nothing to wait for.
func (r *Replica) forgetHistory() (seq uint64) {
	if !r.cfg.Durable {
		return 0
	}
	r.joiner.removed = true
	b := logstore.Forget()
	b.Record = r.record()
	seq, _ = r.disk.submit(b)
	if seq != 0 {
		// The log may need its snapshots until the erasure is durable.
		r.disk.waiters = append(r.disk.waiters, syncWaiter{seq: seq, drop: r.out.Drop})
		r.out.Drop = nil
	}
	return seq
}

// enterFork moves to a fork of the current history under the member ID self. The log and the state machine are kept,
// and raft restarts with the given hard state. No message is sent until the change is durable.
func (r *Replica) enterFork(to *wire.Ancestry, self, round uint64, entries []*raftpb.Entry, state *raftpb.HardState, event *Event) {
	first, err := r.log.FirstIndex()
	if err != nil {
		r.abort(fmt.Errorf("core: fork: %w", err))
		return
	}
	at := first - 1
	term, err := r.log.Term(at)
	if err != nil {
		r.abort(fmt.Errorf("core: fork: %w", err))
		return
	}
	old, start := r.historyID, &raftpb.SnapshotMetadata{Index: &at, Term: &term, ConfState: firstConf(to.Founders)}
	r.self = self
	r.enter(*to)
	r.snapshots.inherit(old, start.ConfState)
	r.addEnded(wire.Gone{From: old, Into: to.HistoryID, Round: round})
	// Write a single batch, so that a crash leaves either the old history or the new one. Peers leave the old history
	// when they learn of the new one, so it is announced only once it is durable.
	b := logstore.Batch{Begin: start, State: state, Entries: entries, Record: r.record()}
	r.disk.addGuard(&b)
	seq, ok := r.disk.submit(b)
	if !ok {
		return
	}
	r.session.LeaveHistory()
	r.fetcher.leaveHistory()
	r.disk.leaveHistory()
	was := r.membership
	r.membership = membership{
		env:      &r.env,
		ancestry: *to, mergeState: was.mergeState, policy: was.policy, untyped: was.untyped, typedAt: was.typedAt,
		table:     member.NewTable(to.Founders, was.table.Sessions),
		userIndex: was.userIndex, time: was.time, delivered: was.delivered, applied: was.applied,
		term: state.GetTerm(), commitIndex: state.GetCommit(), commonIndex: was.commonIndex,
		lastLeaderContact: was.lastLeaderContact, resumed: was.resumed, hadVoters: was.hadVoters,
	}
	r.awaitsDurableSurvivor = !r.table.Durable() && was.hasDurableSurvivor(old, to.HistoryID)
	r.resetComponents()
	r.forker.pendingEvent, r.markers.latest = event, state.GetCommit()
	r.leaderChangedAt, r.muted = r.now, true
	r.reads.LeaveHistory()
	r.startRaft(start.ConfState)
	if r.inHistory() && r.fatal == nil { // otherwise raft has failed to start, and the fork must not be announced
		r.disk.afterSync(seq, r.forker.onSynced)
	}
}

// hasDurableSurvivor reports whether a durable member of the history parent is connected, and is in that history or in the given fork.
// The receiver is the membership of parent.
func (ms *membership) hasDurableSurvivor(parent, fork wire.HistoryID) bool {
	return ms.awaitsDurableSurvivor || slices.ContainsFunc(ms.table.All(), func(row *member.Row) bool {
		p := ms.peers[row.Peer]
		return row.Durable && (p.announcesHistory(parent) || p.announcesHistory(fork))
	})
}

// moveTo leaves a history that has ended and joins its successor. final means that this member has applied the old
// history to its last entry, so it knows which of its calls were committed there.
func (r *Replica) moveTo(x wire.Gone, final bool) {
	event := Event{Kind: EventMerged, From: x.From, Into: x.Into, Commands: r.userIndex, Lossy: x.Lost}
	if x.Round != 0 {
		event.Kind = EventFollowed
	}
	r.out.Events = append(r.out.Events, event)
	// A fork inherits the log, and a merge carries the commands over unless they are surfaced or lost. Otherwise the successor lacks
	// this member's earlier calls and would reject the next one as out of order, so the member needs a new session.
	reproposed := !x.Surfaced && !x.Lost
	kept := x.Round != 0 || reproposed
	if !kept {
		r.merger.surface(x.Into)
	}
	r.addEnded(x)
	if final {
		r.session.MarkUnsent()
	}
	r.leaveHistory()
	r.forgetHistory()
	r.resetStateMachine()
	if !kept {
		r.session.Renew(r.newID())
	}
	r.joiner.successor = x.Into
	r.hellos.announce()
	r.joiner.joinBest()
}

// maxEndedHistories limits how many ended histories a member remembers.
const maxEndedHistories = 16

// hasEnded reports whether history g is known to have merged into another. A history that was only forked may still be
// alive.
func (e *env) hasEnded(g wire.HistoryID) bool {
	return slices.ContainsFunc(e.endedHistories, func(x wire.Gone) bool { return x.From == g && x.Round == 0 })
}

// recordEnded durably records that a history has ended. Only the participants of a fork record it, because to other
// members the parent may be as valid as the fork.
func (r *Replica) recordEnded(x wire.Gone) {
	if r.addEnded(x) {
		r.saveRecord(func() {})
	}
}

// addEnded adds x to endedHistories without writing the record. It reports whether the list changed.
func (e *env) addEnded(x wire.Gone) bool {
	if x.From.IsZero() || x.Into.IsZero() || x.From == x.Into {
		return false // x may come from a peer, and must name two different histories
	}
	// Round is zero for a merge and nonzero for a fork. Only a merge proves that From has ended, so both records are kept.
	same := func(o wire.Gone) bool { return o.From == x.From && o.Into == x.Into && o.Round == x.Round }
	i := slices.IndexFunc(e.endedHistories, same)
	// A repeated report is news only if it adds that the data was lost.
	if i >= 0 && (e.endedHistories[i].Lost || !x.Lost) {
		if e.endedHistories[i].Dropped.Bound == wire.Uncounted && x.Dropped.Bound != wire.Uncounted { // the record does not hold the number
			e.endedHistories = slices.Clone(e.endedHistories)
			e.endedHistories[i].Dropped = x.Dropped
		}
		return false
	}
	e.endedHistories = slices.DeleteFunc(slices.Clone(e.endedHistories), same) // queued hellos share the old slice
	if len(e.endedHistories) >= maxEndedHistories {
		e.endedHistories = e.endedHistories[1:]
	}
	e.endedHistories = append(e.endedHistories, x)
	return true
}

// onEndedHistories handles the ended histories in a hello. It reports whether this member's history is
// among them.
func (r *Replica) onEndedHistories(from id.PeerID, m *wire.Hello) bool {
	for _, x := range m.Gone {
		mine := !r.historyID.IsZero() && x.From == r.historyID
		switch {
		case !mine && x.Round == 0:
			r.recordEnded(x) // a merge is committed, so it holds for every member that learns of it
		case mine && x.Round == 0:
			r.merger.onDissolved(x)
			return true
		case mine && r.rounds.pausedBy(x.Round):
			// Only the participants of a recovery follow its fork. For any other member, this history may still have a quorum.
			return r.forker.leaveFor(from, m, x)
		}
	}
	return false
}

// mergedInto returns the history that g is now part of, as far as this member knows.
func (e *env) mergedInto(g wire.HistoryID) wire.HistoryID {
	for range maxEndedHistories {
		i := slices.IndexFunc(e.endedHistories, func(x wire.Gone) bool { return x.From == g && x.Round == 0 })
		if i < 0 {
			break
		}
		g = e.endedHistories[i].Into
	}
	return g
}

// EventKind is the type of an Event.
type EventKind uint8

const (
	// EventAbsorbed reports that this member's history has absorbed history From, which had Commands commands.
	EventAbsorbed EventKind = iota + 1
	// EventMerged reports that this member's history From, which had Commands commands, has ended. The member joins
	// Into with an empty state machine.
	EventMerged
	// EventDivergence reports that Items were committed in From but are not carried over unchanged to Into. If State is
	// set, Items are only the most recent commands, and the driver must save the state machine after applying all of
	// From and before the accompanying reset.
	EventDivergence
	// EventForked reports that this member has forked Into from From because the voters in Lost will not return. Reason
	// explains the decision.
	EventForked
	// EventFollowed reports that this member is leaving From for Into, which another survivor has forked.
	EventFollowed
	// EventQuorumLost reports that there is no quorum because the voters in Lost are missing.
	EventQuorumLost
	// EventQuorumRestored reports that there is a quorum again.
	EventQuorumRestored
	// EventSuperseded reports that this member is discarding From, which had Commands commands, for a restored backup.
	EventSuperseded
	// EventDowntime reports that the group time has jumped by more than clock.MaxUnconfirmedJump to a wall clock that
	// nothing confirms. Reason is the size of the jump.
	EventDowntime
	// EventSaveCopy asks the driver to save the current state, before the member leaves From for Into. The driver has applied the
	// commands, and responds with a RequestCopySaved. Into is zero if From has removed the member. For a state machine without
	// snapshots, the driver saves Items.
	EventSaveCopy
	// EventDropped reports that the merge of From into Into has dropped acknowledged writes.
	EventDropped
	// EventAbsorptionStored reports that this member's disk has the commands of From again, so that its temporary copy is obsolete.
	// It may be repeated, and the member need not have such a copy.
	EventAbsorptionStored
	// EventOldCopy reports that this member's store has lost entries of From, so that it joins again as a new member. Reason has
	// the evidence.
	EventOldCopy
)

// Event is a change to the group's history that is reported to users.
type Event struct {
	Kind       EventKind
	From, Into HistoryID
	Commands   Index
	Items      []Item
	Lost       []id.PeerID
	Lossy      bool // acknowledged commands may be missing or, in a merge, were not carried over
	State      bool
	Reason     string
	Handover   Handover   // for EventDivergence
	Dropped    wire.Drops // for EventSaveCopy and EventDropped
	Temporary  bool       // for EventSaveCopy: the merge drops nothing, so the copy is needed only until EventAbsorptionStored
}
