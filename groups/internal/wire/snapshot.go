package wire

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Kinds of messages about snapshots. State itself does not travel in messages but on streams of its own, see package
// snap.
const kindFetching byte = 20

// Fetching tells the leader how far a member is with fetching the state of a snapshot: now and then while it does, and
// once when it cannot.
type Fetching struct {
	HistoryID HistoryID
	Member    uint64
	Index     uint64 // raft index of the snapshot
	Done      uint64 // bytes
	Total     uint64 // bytes, zero while unknown; once all are there the machine reads them in
	Failed    bool   // it was given up; the leader may send the snapshot again
}

func (*Fetching) kind() byte { return kindFetching }

// Fields implements [wirefmt.Message].
func (m *Fetching) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Index)
	wirefmt.Uint(c, &m.Done)
	wirefmt.Uint(c, &m.Total)
	c.Bool(&m.Failed)
}

// A snapshot in a raft message is its position, the configuration there, and a reference to the state:
//
//	index, term, voters, learners, outgoing voters, next learners, leave by itself, reference
//
// where each list has its length in front.

// referenceMost bounds the reference, which stands for the state and does not contain it.
const referenceMost = 256

// snapshot is that of a raft message.
func snapshot(c *wirefmt.Cursor, s **raftpb.Snapshot) {
	meta := (*s).GetMetadata()
	index, term, votes, data := meta.GetIndex(), meta.GetTerm(), conf{meta.GetConfState()}, (*s).GetData()
	wirefmt.Uint(c, &index)
	wirefmt.Uint(c, &term)
	votes.Fields(c)
	c.Bytes(&data, referenceMost)
	if !c.Writes() {
		*s = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: votes.ConfState}, Data: data}
	}
}

// conf is a configuration of voters and learners. Equal ones have equal encodings.
type conf struct{ *raftpb.ConfState }

// Fields implements [wirefmt.Message].
func (x *conf) Fields(c *wirefmt.Cursor) {
	s, auto := x.ConfState, x.GetAutoLeave()
	if s == nil {
		s = new(raftpb.ConfState)
	}
	for _, list := range []*[]uint64{&s.Voters, &s.Learners, &s.VotersOutgoing, &s.LearnersNext} {
		uints(c, list)
	}
	c.Bool(&auto)
	if !c.Writes() {
		s.AutoLeave, x.ConfState = &auto, s
	}
}
