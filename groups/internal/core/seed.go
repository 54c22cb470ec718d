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

// A seeded history starts from a state that the driver provides, such as a backup. Before a member bootstraps such a
// history, it asks the driver for a snapshot of that state, the seed. The member is the only initial voter, and the
// other members fetch the seed from it as they would after log compaction. If more than one member is expected, they
// vote on the history as usual.
//
// The log starts after the seed, and the record that makes this member part of the history is written in the same
// batch. A member that restarts before that write is unjoined, and keeps the seed only if it has voted for the history.
//
// The seed is recorded as a parent history from which the new history was forked. Two histories with the same seed
// therefore have a common ancestor, and merge without reproposing the seed's commands.

// At first only the bootstrapping member has the data of a seeded history. The history therefore accepts no commands
// until a bootstrap quorum has joined it. Until then nothing is lost if that member fails, and the others may bootstrap
// again.

// Unjoined reports whether this member is not part of any history.
func (r *Replica) Unjoined() bool { return r.historyID.IsZero() }

// seedIndex is the raft index of a seed. It follows firstIndex, so that the log counts as compacted.
const seedIndex = firstIndex + 1

// Backoff between attempts to write a seed.
const (
	minSeedBackoff = time.Second
	maxSeedBackoff = 30 * time.Second
	// maxSeedDoublings is enough to reach maxSeedBackoff, and keeps the shift from overflowing.
	maxSeedDoublings = 8
)

// seeder bootstraps a seeded history.
type seeder struct {
	component
	seed // cleared when the member enters a history
}

// seed is the snapshot from which an unjoined member would bootstrap a history.
type seed struct {
	marker    uint64        // ID of the snapshot; zero if there is none
	state     *State        // the engine's part of the snapshot; nil while it is being written
	root      Root          // root of the snapshot, once it is written
	failures  int           // number of consecutive failed attempts
	notBefore time.Duration // earliest time of the next attempt
}

// usable reports whether the seed has been written, and a history can still start from it.
func (s *seeder) usable() bool {
	if s.state == nil {
		return false
	}
	// The seed describes this member and the policy, so a change of either needs a new seed. The exception is a history for which this
	// member has voted: a quorum may have chosen it, and it cannot start from another seed.
	b := &s.r.bootstrapper
	upToDate := s.state.Ancestry.Founders[0] == s.selfMember() && s.state.Ancestry.Policy == b.initialPolicy(b.expected())
	return upToDate || s.votedFor(&s.state.Ancestry)
}

// votedFor reports whether this member's bootstrap ballot is for the given history.
func (s *seeder) votedFor(o *wire.Ancestry) bool {
	return o.HistoryID == s.r.bootstrapper.ballot.Value.HistoryID
}

// ready reports whether the seed has been written, and requests it from the driver if not.
func (s *seeder) ready() bool {
	if s.usable() {
		return true
	}
	writing := s.marker != 0 && s.state == nil
	if writing || s.now < s.notBefore {
		return false
	}
	s.drop()
	s.marker = s.r.snapshots.newID()
	ancestry := wire.Ancestry{HistoryID: s.newHistoryID(), Founders: []wire.Member{s.selfMember()},
		Policy: s.r.bootstrapper.initialPolicy(s.r.bootstrapper.expected())}
	state := &State{
		Ancestry: ancestry, Policy: ancestry.Policy, Index: seedIndex, Term: firstTerm,
		Conf: firstConf(ancestry.Founders), Table: member.NewTable(ancestry.Founders, member.NewSessions(0)),
	}
	// Store the seed under a unique index, because this member may later fetch another member's seed at seedIndex.
	s.out.Seed = &Marker{ID: s.marker, Index: ^s.marker, Chunk: s.cfg.ChunkBytes, State: state.Encode(), Trial: s.r.snapshots.needTrials()}
	return false
}

// SeedState returns the engine's part of the snapshot that Output.Seed requests. source identifies the initial state,
// and user and at are the index and time of its last command.
func SeedState(state []byte, source id.ID, user Index, at clock.Time) ([]byte, error) {
	s, err := DecodeState(state)
	if err != nil {
		return nil, err
	}
	s.UserIndex, s.Time = user, at
	s.Ancestry.Parents = []wire.Parent{{
		HistoryID: wire.HistoryID(source[:len(wire.HistoryID{})]), Raft: seedIndex, Last: seedIndex, Term: firstTerm,
		Commands: user, Reason: wire.Restored,
	}}
	return s.Encode(), nil
}

// SeedWritten implements Engine.
func (r *Replica) SeedWritten(now time.Duration, marker uint64, state []byte, root Root) {
	r.advance(now)
	s := &r.seeder
	awaited := s.marker == marker && s.state == nil // otherwise the seed was dropped, replaced or already reported
	if !awaited || r.halted() {
		return
	}
	var err error
	if root == (Root{}) {
		err = errState
	} else {
		s.state, err = DecodeState(state)
	}
	if err != nil {
		s.marker, s.state = 0, nil
		s.notBefore = r.now + min(minSeedBackoff<<min(s.failures, maxSeedDoublings), maxSeedBackoff)
		s.failures++
		return
	}
	s.root, s.failures = root, 0
}

// drop deletes the seed unless a history has started from it.
func (s *seeder) drop() {
	if s.marker != 0 {
		s.out.Drop = append(s.out.Drop, s.marker)
		s.marker, s.state = 0, nil
	}
}

// restore adopts the seed of a previous run if this member has voted for its history. It returns the other snapshots.
func (s *seeder) restore(saved []SavedSnapshot) (others []SavedSnapshot) {
	for _, sn := range saved {
		o := &sn.State.Ancestry
		ownSeed := o.Seeded() && s.votedFor(o) && o.Founders[0].ID == s.self // only the initial voter starts from the seed
		if ownSeed && s.cfg.Snapshots {
			s.seed = seed{marker: sn.Marker, state: sn.State, root: sn.Root}
		} else {
			others = append(others, sn)
		}
	}
	return others
}

// start enters the history that starts from the seed.
func (s *seeder) start(o wire.Ancestry) {
	x := s.seed
	if x.state == nil || x.state.Ancestry.HistoryID != o.HistoryID {
		return
	}
	s.seed = seed{} // the snapshot now belongs to the history
	index, term := x.state.Index, x.state.Term
	s.r.enter(o)
	s.r.joiner.onEntered()
	if _, ok := s.r.disk.submit(logstore.Batch{
		Begin: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: x.state.Conf},
		State: &raftpb.HardState{Term: &term, Commit: &index}, Record: s.r.record(),
	}); !ok {
		return
	}
	s.restoreState(x.state)
	s.applied = firstIndex // the driver has not restored the snapshot yet
	s.commitIndex = index
	s.term = term
	s.r.markers.startAt(index)
	s.r.snapshots.restore(snapshot{
		id: x.marker, index: index, term: term, userIndex: x.state.UserIndex, conf: x.state.Conf, root: x.root,
		written: true, lastUsed: s.now,
	})
	s.r.deliver(Apply{Install: &Install{Saved: x.marker, UserIndex: x.state.UserIndex, Time: x.state.Time},
		RaftIndex: s.r.offset + index, Term: term})
	s.r.startRaft(x.state.Conf)
}

// awaitingMembers reports whether a seeded history is still waiting for members before it accepts its first command. It
// does accept the commands of a history that merges into it, because that history's members come with them.
func (ms *membership) awaitingMembers() bool {
	if !ms.inHistory() || !ms.ancestry.Seeded() {
		return false
	}
	if ms.userIndex != ms.ancestry.Parents[0].Commands {
		return false // a history that has accepted a command never waits again, even if members leave
	}
	// The members must also have their votes, or the history would still depend on its initial voter alone.
	have, need := ms.seedProgress()
	return have < need || ms.table.Voters() < ms.minVoters(need)
}

// seedProgress returns the number of potential voters that have joined and the size of a bootstrap quorum. It uses the
// initial policy, because unjoined members do not know of later changes. The leader counts a member only once it has
// the seed, because until then it may still be unjoined and bootstrap another history.
func (ms *membership) seedProgress() (have, need int) {
	started := func(uint64) bool { return true }
	if ms.isLeader() {
		match := make(map[uint64]uint64)
		ms.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) { match[m] = p.Match })
		started = func(m uint64) bool { return match[m] >= seedIndex }
	}
	for _, row := range ms.table.All() {
		if ms.preference(row) != member.Observer && started(row.ID) {
			have++
		}
	}
	return have, genesis.Quorum(ms.ancestry.Policy.Expect)
}
