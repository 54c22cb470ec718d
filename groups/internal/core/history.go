package core

import (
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
	begin := &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: firstConf(o.Founders)}
	r.enter(o)
	r.bootstrap.former = false
	if _, ok := r.disk.submit(logstore.Batch{
		Begin: begin, State: &raftpb.HardState{Term: &term, Commit: &index}, Record: r.record(),
	}); !ok {
		return
	}
	r.table = member.NewTable(o.Founders, member.NewSessions(0))
	r.mergeState, r.policy = genesis.MergeState{}, o.Policy
	r.index, r.time, r.handed, r.applied, r.commits = 0, 0, index, index, index
	r.term = term
	r.run(begin.ConfState)
}

func firstConf(founders []wire.Member) *raftpb.ConfState {
	s := new(raftpb.ConfState)
	for _, f := range founders {
		s.Voters = append(s.Voters, f.ID)
	}
	return s
}

// enter sets the current history.
func (r *Replica) enter(o wire.Ancestry) { r.historyID, r.ancestry, r.origin = o.HistoryID, o, nil }

// startRaft starts raft on the log, from the last delivered entry.
func (r *Replica) run(conf *raftpb.ConfState) {
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        r.self,
		ElectionTick:              int(r.cfg.ElectionTimeout / r.cfg.Tick),
		HeartbeatTick:             int(r.cfg.Heartbeat / r.cfg.Tick),
		Storage:                   raftStorage{r.log, r, conf},
		Applied:                   r.handed,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             raftMessageBytes,
		MaxCommittedSizePerReady:  raftCommittedBytes,
		MaxUncommittedEntriesSize: r.cfg.MaxUncommitted,
		MaxInflightMsgs:           raftInflight,
		MaxInflightBytes:          raftInflightBytes,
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
	r.rn, r.conf = &library{rn, true}, conf
	r.seeding.drop()
	r.founding.reset()
	r.seeding.seed = seed{}
	r.recovering, r.rounds = recovering{part: r.recovering.part}, rounds{part: r.rounds.part}
	r.deadMembers, r.leavers = make(map[uint64]string), make(map[uint64]bool)
	r.target, r.floor = 0, 0
	r.statusChanged()
}

// rejoin abandons a history that has removed this member, usually after a long silence. The member joins again under a
// new ID, with an empty state machine.
func (r *Replica) beginAnew() {
	r.bootstrap.former = true
	r.startAnew()
	r.leaveHistory()
	r.forgetHistory()
	r.hellos.announce()
	r.bootstrap.askToJoin()
}

// resetStateMachine tells the driver to reset the state machine after it has applied the entries delivered so far.
// Reads that are waiting for those entries are restarted.
func (r *Replica) startAnew() {
	r.out.Reset, r.out.ResetAfter = true, len(r.out.Apply)
	r.reads.TakeBack()
}

// leaveHistory leaves the current history. Pending calls wait for the next history.
func (r *Replica) leaveHistory() {
	r.offset += r.handed
	r.bootstrap.last = r.historyID
	if r.policy.Valid() {
		r.bootstrap.wanted = r.policy
		r.bootstrap.wanted.Types, r.bootstrap.wanted.Revision, r.bootstrap.wanted.Change = "", 0, 0
	}
	r.clock.Leave()
	r.session.Part()
	r.session.SpellOut()
	r.snapshots.leave()
	r.seeding.drop()
	r.fetching.leave()
	r.disk.leave()
	r.membership, r.self = membership{env: &r.env}, r.newID()
	r.newProtocols()
	r.founding.reset()
	r.seeding.seed = seed{}
	r.historyID, r.mute = wire.HistoryID{}, false
	r.reads.Leave()
	r.bootstrap.unjoinedSince = r.now
	r.statusChanged()
}

// forgetHistory erases a durable log and keeps only the record that this member has left a history.
func (r *Replica) forgetHistory() {
	if !r.cfg.Durable {
		return
	}
	r.bootstrap.former = true
	b := logstore.Forget()
	b.Record = r.record()
	if seq, _ := r.disk.submit(b); seq != 0 {
		// The log may need its snapshots until the erasure is durable.
		r.disk.waiting = append(r.disk.waiting, synced{seq: seq, drop: r.out.Drop})
		r.out.Drop = nil
	}
}

// enterFork moves to a fork of the current history under the member ID self. The log and the state machine are kept,
// and raft restarts with the given hard state. No message is sent until the change is durable.
func (r *Replica) continueIn(to *wire.Ancestry, self, round uint64, entries []*raftpb.Entry, state *raftpb.HardState, news *Event) {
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
	old, begin := r.historyID, &raftpb.SnapshotMetadata{Index: &at, Term: &term, ConfState: firstConf(to.Founders)}
	r.self = self
	r.enter(*to)
	r.snapshots.handDown(old, begin.ConfState)
	r.addGone(wire.Gone{From: old, Into: to.HistoryID, Round: round})
	// Write a single batch, so that a crash leaves either the old history or the new one. Peers leave the old history
	// when they learn of the new one, so it is announced only once it is durable.
	seq, ok := r.disk.submit(logstore.Batch{Begin: begin, State: state, Entries: entries, Record: r.record()})
	if !ok {
		return
	}
	r.session.Part()
	r.fetching.leave()
	r.disk.leave()
	was := r.membership
	r.membership = membership{
		env:      &r.env,
		ancestry: *to, mergeState: was.mergeState, policy: was.policy, untyped: was.untyped, typedAt: was.typedAt, table: member.NewTable(to.Founders, was.table.Sessions),
		index: was.index, time: was.time, handed: was.handed, applied: was.applied,
		term: state.GetTerm(), commits: state.GetCommit(), common: was.common, heardLead: was.heardLead, resumed: was.resumed,
	}
	r.newProtocols()
	r.forking.news, r.markers.latest = news, state.GetCommit()
	r.leadAt, r.mute = r.now, true
	r.reads.Leave()
	r.run(begin.ConfState)
	if r.rn != nil && r.fatal == nil {
		r.disk.then(seq, r.forking.safe)
	}
}

// moveTo leaves a history that has ended and joins its successor. final means that this member has applied the old
// history to its last entry, so it knows which of its calls were committed there.
func (r *Replica) moveTo(x wire.Gone, final bool) {
	news := Event{Kind: EventMerged, From: x.From, Into: x.Into, Commands: r.index, Lossy: x.Lost}
	if x.Round != 0 {
		news.Kind = EventFollowed
	}
	r.out.Events = append(r.out.Events, news)
	kept := x.Round != 0 || !x.Surfaced && !x.Lost
	if !kept {
		r.merging.surface(x.Into)
	}
	r.addGone(x)
	if final {
		r.session.Unsend()
	}
	r.leaveHistory()
	r.forgetHistory()
	r.startAnew()
	if !kept {
		r.session.Renew(r.newID())
	}
	r.bootstrap.home = x.Into
	r.hellos.announce()
	r.bootstrap.askToJoin()
}

// maxEndedHistories limits how many ended histories a member remembers.
const goneMost = 16

// hasEnded reports whether history g is known to have merged into another. A history that was only forked may still be
// alive.
func (e *env) isGone(g wire.HistoryID) bool {
	return slices.ContainsFunc(e.gone, func(x wire.Gone) bool { return x.From == g && x.Round == 0 })
}

// recordEnded durably records that a history has ended. Only the participants of a fork record it, because to other
// members the parent may be as valid as the fork.
func (r *Replica) noteGone(x wire.Gone) {
	if r.addGone(x) {
		r.keepRecord(func() {})
	}
}

// addEnded adds x to endedHistories without writing the record. It reports whether the list changed.
func (e *env) addGone(x wire.Gone) bool {
	if x.From.IsZero() || x.Into.IsZero() || x.From == x.Into {
		return false
	}
	same := func(o wire.Gone) bool { return o.From == x.From && o.Into == x.Into && o.Round == x.Round }
	i := slices.IndexFunc(e.gone, same)
	if i >= 0 && (e.gone[i].Lost || !x.Lost) {
		return false
	}
	e.gone = slices.DeleteFunc(slices.Clone(e.gone), same) // queued hellos share the old slice
	if len(e.gone) >= goneMost {
		e.gone = e.gone[1:]
	}
	e.gone = append(e.gone, x)
	return true
}

// onEndedHistories handles the ended histories in a hello. It reports whether this member has left its history as a
// result.
func (r *Replica) onGone(from id.PeerID, m *wire.Hello) bool {
	for _, x := range m.Gone {
		mine := !r.historyID.IsZero() && x.From == r.historyID
		switch {
		case !mine && x.Round == 0:
			r.noteGone(x)
		case mine && x.Round == 0:
			r.moveTo(x, false)
			return true
		case mine && r.rounds.takesPart(x.Round):
			return r.forking.leaveFor(from, m, x)
		}
	}
	return false
}

// mergedInto returns the history that g is now part of, as far as this member knows.
func (e *env) mergedInto(g wire.HistoryID) wire.HistoryID {
	for range goneMost {
		i := slices.IndexFunc(e.gone, func(x wire.Gone) bool { return x.From == g && x.Round == 0 })
		if i < 0 {
			break
		}
		g = e.gone[i].Into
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
}
