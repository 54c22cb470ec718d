package core

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// A history can begin with a state that the driver has, such as a backup. A member that is about to found one asks for
// a snapshot of that state first. It is the only founder of the history: others get the state from it, as every member
// that joins a history whose log was cut. With more than one member expected they vote for that history as for any
// other.
//
// The log begins behind the snapshot, and the record that makes this member a part of the history is written in the
// same batch. A member that restarts before that is in no history; it keeps the snapshot if it has voted for the
// history.
//
// The state counts as a history of its own, from which the new one was forked off. So two histories that began with one
// state have a common past, and merge without handing anything over.

// At first the founder alone has what such a history acknowledges. So the history takes its first command once it has
// as many members as found any other one. Until then nothing is lost with its founder, and others may found it again.

// Unjoined reports whether this member is part of no history.
func (r *Replica) Unjoined() bool { return r.historyID.IsZero() }

// seedIndex is the raft index of the state: behind the first, so that the log counts as cut.
const seedIndex = firstIndex + 1

// Pauses before a seed that failed is asked for again.
const (
	seedRetry     = time.Second
	seedRetryMost = 30 * time.Second
)

// seeding is how a member founds a history that begins with a state that its driver has, see the comment above.
type seeding struct {
	part
	seed // dropped when the member is in a history
}

// seed is the snapshot that an unjoined member would begin a history with.
type seed struct {
	marker uint64        // names the snapshot, zero if there is none
	state  *State        // the engine's part of it, nil while it is written
	root   Root          // of the snapshot, once it is written
	tries  int           // that failed, since the last that did not
	next   time.Duration // not asked for before
}

// ready reports whether the seed is here, and asks for it if not.
func (s *seeding) ready() bool {
	if s.state != nil && (s.state.Ancestry.Founders[0] == s.voter() && s.state.Policy == s.r.founding.foundingPolicy(s.r.founding.expected()) || s.state.Ancestry.HistoryID == s.r.founding.ballot.Value.HistoryID) {
		return true
	}
	if s.marker != 0 && s.state == nil || s.now < s.next {
		return false
	}
	s.drop()
	s.marker = s.r.snapshots.newID()
	ancestry := wire.Ancestry{HistoryID: s.newHistoryID(), Founders: []wire.Member{s.voter()}, Policy: s.r.founding.foundingPolicy(s.r.founding.expected())}
	state := &State{
		Ancestry: ancestry, Policy: ancestry.Policy, Index: seedIndex, Term: firstTerm, Conf: firstConf(ancestry.Founders), Table: member.NewTable(ancestry.Founders, member.NewSessions(0)),
	}
	// The name of the snapshot in the store is its own: this member may fetch another founder's state at the same
	// index.
	s.out.Seed = &Marker{ID: s.marker, Index: ^s.marker, Chunk: s.cfg.ChunkBytes, State: state.Encode()}
	return false
}

// SeedState returns the engine's part of the snapshot that Output.Seed asks for, given what names the state, and the
// index and the time of the last command in it.
func SeedState(state []byte, of id.ID, user Index, at clock.Time) ([]byte, error) {
	s, err := DecodeState(state)
	if err != nil {
		return nil, err
	}
	s.UserIndex, s.Time = user, at
	s.Ancestry.Parents = []wire.Parent{{
		HistoryID: wire.HistoryID(of[:len(wire.HistoryID{})]), Raft: seedIndex, Last: seedIndex, Term: firstTerm, Commands: user, Reason: wire.Restored,
	}}
	return s.Encode(), nil
}

// Seeded implements Engine.
func (r *Replica) SeedWritten(now time.Duration, marker uint64, state []byte, root Root) {
	r.advance(now)
	s := &r.seeding
	if s.marker != marker || s.state != nil || r.ended || r.fatal != nil {
		return // it was given up
	}
	var err error
	if root == (Root{}) {
		err = errState
	} else {
		s.state, err = DecodeState(state)
	}
	if err != nil {
		s.marker, s.state = 0, nil
		s.next = r.now + min(seedRetry<<min(s.tries, 8), seedRetryMost)
		s.tries++
		return
	}
	s.root, s.tries = root, 0
}

// drop gives up the snapshot, if it is not part of a history.
func (s *seeding) drop() {
	if s.marker != 0 {
		s.out.Drop = append(s.out.Drop, s.marker)
		s.marker, s.state = 0, nil
	}
}

// keep takes over the seed of the life before, if this member has voted for the history that begins with it. It
// returns the other snapshots.
func (s *seeding) keep(saved []SavedSnapshot) (others []SavedSnapshot) {
	for _, sn := range saved {
		if o := &sn.State.Ancestry; o.Seeded() && o.HistoryID == s.r.founding.ballot.Value.HistoryID && o.Founders[0].ID == s.self && s.cfg.Snapshots {
			s.seed = seed{marker: sn.Marker, state: sn.State, root: sn.Root}
		} else {
			others = append(others, sn)
		}
	}
	return others
}

// start begins a history with the state that this member was given.
func (s *seeding) start(o wire.Ancestry) {
	x := s.seed
	if x.state == nil || x.state.Ancestry.HistoryID != o.HistoryID {
		return
	}
	s.seed = seed{} // the snapshot is the history's now
	index, term := x.state.Index, x.state.Term
	s.r.enter(o)
	s.r.bootstrap.former = false
	if _, ok := s.r.disk.submit(logstore.Batch{
		Begin: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: x.state.Conf},
		State: &raftpb.HardState{Term: &term, Commit: &index}, Record: s.r.record(),
	}); !ok {
		return
	}
	s.adopt(x.state)
	s.applied, s.commits, s.term = firstIndex, index, term // the driver has yet to read the snapshot
	s.r.markers.begin(index)
	s.r.snapshots.restore(snapshot{
		id: x.marker, index: index, term: term, user: x.state.UserIndex, conf: x.state.Conf, root: x.root, written: true, used: s.now,
	})
	s.r.handOut(Apply{Install: &Install{Saved: x.marker, UserIndex: x.state.UserIndex, Time: x.state.Time}, RaftIndex: s.r.offset + index, Term: term})
	s.r.run(x.state.Conf)
}

// fledgling reports whether the history waits for more members before it takes its first command. It takes those of
// another history that merges into it: the members of that come with them.
func (r *membership) fledgling() bool {
	if r.rn == nil || !r.ancestry.Seeded() || r.index != r.ancestry.Parents[0].Commands {
		return false
	}
	have, need := r.founded()
	return have < need || r.table.Voters() < member.Target(need, r.policy.MaxVoters)
}

// founded returns how many members have joined the history that may vote, and how many found one, by the policy with
// which it began: members in no history know of no change. To the leader a member counts once it has the state: until
// then it may be in no history, and found another one with others that are in none.
func (r *membership) founded() (have, need int) {
	begun := func(uint64) bool { return true }
	if r.isLeader() {
		match := make(map[uint64]uint64)
		r.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) { match[m] = p.Match })
		begun = func(m uint64) bool { return match[m] >= seedIndex }
	}
	for _, row := range r.table.All() {
		if r.preference(row) != member.Observer && begun(row.ID) {
			have++
		}
	}
	return have, genesis.Quorum(r.ancestry.Policy.Expect)
}
