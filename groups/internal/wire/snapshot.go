package wire

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

const kindFetching byte = 20

// Fetching reports to the leader the progress of a snapshot transfer. A member sends it periodically during the
// transfer, and once if the transfer fails. The state itself travels on separate streams; see package snap.
type Fetching struct {
	HistoryID HistoryID
	Member    uint64
	Index     uint64 // raft index of the snapshot
	Done      uint64 // bytes received
	Total     uint64 // size in bytes, or zero if unknown; once Done equals Total, the state machine restores it
	Failed    bool   // the transfer was abandoned, and the leader may send the snapshot again
}

func (*Fetching) kind() byte { return kindFetching }

// Fields implements [wirefmt.Message].
func (m *Fetching) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Index)
	wirefmt.Uint(c, &m.Done)
	wirefmt.Uint(c, &m.Total)
	c.Bool(&m.Failed)
}

// A snapshot in a raft message consists of its log position, the configuration at that position, and a reference to the
// state:
//
//	index, term, voters, learners, outgoing voters, next learners, auto-leave flag, reference
//
// Each list is prefixed with its length.

// maxReferenceSize limits the size in bytes of the reference, which identifies the state but does not contain it.
const maxReferenceSize = 256

// snapshot encodes or decodes the snapshot of a raft message.
func snapshot(c *wirefmt.Coder, s **raftpb.Snapshot) {
	meta := (*s).GetMetadata()
	index, term, votes, data := meta.GetIndex(), meta.GetTerm(), conf{meta.GetConfState()}, (*s).GetData()
	wirefmt.Uint(c, &index)
	wirefmt.Uint(c, &term)
	votes.Fields(c)
	c.Bytes(&data, maxReferenceSize)
	if !c.Writes() {
		*s = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: votes.ConfState}, Data: data}
	}
}

// conf is a raft configuration. Equal configurations have equal encodings.
type conf struct{ *raftpb.ConfState }

// Fields implements [wirefmt.Message].
func (cf *conf) Fields(c *wirefmt.Coder) {
	s, auto := cf.ConfState, cf.GetAutoLeave()
	if s == nil {
		s = new(raftpb.ConfState)
	}
	for _, list := range []*[]uint64{&s.Voters, &s.Learners, &s.VotersOutgoing, &s.LearnersNext} {
		uints(c, list)
	}
	c.Bool(&auto)
	if !c.Writes() {
		s.AutoLeave, cf.ConfState = &auto, s
	}
}
