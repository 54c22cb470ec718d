package core

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// An in-memory member that has no room for two states releases its state during a fetch. It keeps its log and its vote, which
// the quorum may need, but it cannot apply entries. If a new leader still has the entries that the member lacks, the member
// ignores them, and that leader compacts them so that raft sends a snapshot. As a last resort,
// the member accepts the entries and rejoins; see [Replica.commit].

// releasedTimeout is how long a member without a state ignores entries, in addition to an election timeout.
const releasedTimeout = 15 * time.Second

// releaseState makes the driver free the state, once all committed entries are delivered. If the log has grown during the fetch,
// a new leader is sending the entries, so the member keeps its state and abandons the fetch.
func (f *fetcher) releaseState() {
	running := f.id != 0 && f.r.syncRaft() // entries that just arrived may not be in the log yet
	last, _ := f.log.LastIndex()
	switch {
	case !running || f.id == 0: // syncRaft may have canceled the fetch
	case f.state != nil: // the fetch is complete, and needs no more room
	case last != f.lastAtOffer && !f.released: // a member that has released its state cannot do without the fetch
		f.report(true)
		f.stop()
	case f.delivered >= f.commitIndex:
		f.released = true
		f.r.deliver(Apply{ReleaseState: true, RaftIndex: f.r.offset + f.delivered, Term: f.term})
	}
}

// ignoresAppend reports whether this member has no state for the entries that raft would accept.
func (f *fetcher) ignoresAppend(m *raftpb.Message) bool {
	if !f.released || m.GetTerm() < f.term {
		return false // raft rejects an append of an earlier term
	}
	if term, err := f.log.Term(m.GetIndex()); err != nil || term != m.GetLogTerm() {
		return false // raft rejects the append, and the leader needs that rejection
	}
	if f.ignoredTerm != m.GetTerm() {
		f.ignoredTerm, f.ignoredSince = m.GetTerm(), f.now
	}
	return f.now-f.ignoredSince < releasedTimeout+f.cfg.ElectionTimeout
}

// unusableIndex returns the index up to which the leader must compact its log so that the peer gets a snapshot, or zero.
func (p *peer) unusableIndex(progress *tracker.Progress) uint64 {
	if !p.announces(wire.StateReleased) || progress.State != tracker.StateProbe {
		return 0
	}
	return progress.Next
}
