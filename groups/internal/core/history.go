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

// Raft index and term at which a history begins.
const (
	firstIndex = 1
	firstTerm  = 1
)

// start begins a history: the log stands at the founders' configuration, and everything else comes as entries.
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

// enter notes of which history the member is part.
func (r *Replica) enter(o wire.Ancestry) { r.historyID, r.ancestry, r.origin = o.HistoryID, o, nil }

// run starts the raft library on the log, from what was handed out.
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

// beginAnew gives up a history that has taken this member out, most likely because it was silent for too long. It joins
// again as a new member, with a fresh state machine.
func (r *Replica) beginAnew() {
	r.bootstrap.former = true
	r.startAnew()
	r.leaveHistory()
	r.forgetHistory()
	r.hellos.announce()
	r.bootstrap.askToJoin()
}

// startAnew sets the driver's state machine back to its beginning. What was decided before is applied before; reads
// that wait for it are asked again.
func (r *Replica) startAnew() {
	r.out.Reset, r.out.ResetAfter = true, len(r.out.Apply)
	r.reads.TakeBack()
}

// leaveHistory leaves the history. Calls wait for the next one.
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

// forgetHistory makes a member that has left its history remember just that.
func (r *Replica) forgetHistory() {
	if !r.cfg.Durable {
		return
	}
	r.bootstrap.former = true
	b := logstore.Forget()
	b.Record = r.record()
	if seq, _ := r.disk.submit(b); seq != 0 {
		// Until the log is forgotten for good it may need its snapshots.
		r.disk.waiting = append(r.disk.waiting, synced{seq: seq, drop: r.out.Drop})
		r.out.Drop = nil
	}
}

// continueIn goes over to a history that was forked off from the present one, as the given member. The log stays, and
// so does the state machine; state is what the library begins with. Nothing is sent before all of that is safe.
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
	// One batch, so that a crash leaves the one history or the other. Others hear of the new one only when it is safe,
	// since they then leave the old one.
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

// moveTo leaves a history that has ended for another one. final says that this member has followed the old one to its
// last entry, so that it knows which of its calls that took in.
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

// goneMost bounds the histories that a member remembers to be over.
const goneMost = 16

// isGone reports whether this member knows the history to be over. One that was merely left for a fork may live on.
func (e *env) isGone(g wire.HistoryID) bool {
	return slices.ContainsFunc(e.gone, func(x wire.Gone) bool { return x.From == g && x.Round == 0 })
}

// noteGone remembers that a history has ended. Forks are remembered by those who took part in them only: to others the
// history that was left may be as good as the one that was begun.
func (r *Replica) noteGone(x wire.Gone) {
	if r.addGone(x) {
		r.keepRecord(func() {})
	}
}

// addGone does the same, but for the durable record. It reports whether that changes.
func (e *env) addGone(x wire.Gone) bool {
	if x.From.IsZero() || x.Into.IsZero() || x.From == x.Into {
		return false
	}
	same := func(o wire.Gone) bool { return o.From == x.From && o.Into == x.Into && o.Round == x.Round }
	i := slices.IndexFunc(e.gone, same)
	if i >= 0 && (e.gone[i].Lost || !x.Lost) {
		return false
	}
	e.gone = slices.DeleteFunc(slices.Clone(e.gone), same) // hellos that were sent hold the old ones
	if len(e.gone) >= goneMost {
		e.gone = e.gone[1:]
	}
	e.gone = append(e.gone, x)
	return true
}

// onGone follows news of histories that are over. It reports whether this member's was among them.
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

// mergedInto returns the history that one is part of now, as far as this member knows.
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

// EventKind tells news apart.
type EventKind uint8

const (
	// EventAbsorbed: this member's history has taken in From, with Commands commands.
	EventAbsorbed EventKind = iota + 1
	// EventMerged: this member's history From, with Commands commands, has ended; the member joins Into, with a fresh
	// state machine.
	EventMerged
	// EventDivergence: Items, which were committed in From, are not taken over into Into as they are. With State they
	// are only the last ones; the driver must keep the state of the machine, as it is when all of From is applied and
	// before the reset that comes with these news.
	EventDivergence
	// EventForked: this member has forked Into off from From, because Lost will not come back, as Reason says.
	EventForked
	// EventFollowed: this member leaves From for Into, which another survivor has forked off.
	EventFollowed
	// EventQuorumLost: the voters Lost are missing, so there is no majority. EventQuorumRestored: there is one again.
	EventQuorumLost
	EventQuorumRestored
)

// News is something about the group's history that its users may want to know.
type Event struct {
	Kind       EventKind
	From, Into HistoryID
	Commands   Index
	Items      []Item
	Lost       []id.PeerID
	Lossy      bool // acknowledged commands may be missing, or, of a merge, were not taken over
	State      bool
	Reason     string
}
