package core

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	snapshotReportTimeout   = 5 * time.Second  // resend a snapshot if its receiver never reports
	snapshotProgressTimeout = 30 * time.Second // resend it if there is no progress; the receiver may resume
)

// snapshotSender tracks the snapshots that the leader has in flight. See snapshots.go.
type snapshotSender struct {
	component
	sent map[uint64]*sentSnapshot // keyed by member ID; allocated lazily
}

// sentSnapshot is a snapshot in flight to a member.
type sentSnapshot struct {
	index      uint64        // raft index of its marker
	reported   bool          // the receiver has sent a report
	done       uint64        // bytes received
	total      uint64        // total bytes; zero while unknown
	progressAt time.Duration // time of the last progress, or at which it was sent
}

// raftStorage adapts the log to raft.Storage.
type raftStorage struct {
	raft.Storage // the log
	r            *Replica
	conf         *raftpb.ConfState // raft's initial configuration
}

// InitialState implements raft.Storage. It returns conf instead of the log's configuration, which a later snapshot may
// have superseded.
func (s raftStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	state, _, err := s.Storage.InitialState()
	return state, s.conf, err
}

// Snapshot implements raft.Storage. The result contains only a reference to the state.
func (s raftStorage) Snapshot() (*raftpb.Snapshot, error) {
	r := s.r
	sn := r.sender.offer()
	if sn == nil {
		r.markers.want(r.now)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	r.markers.wanted = false
	sn.lastUsed = r.now
	index, term := sn.index, sn.term
	return &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: sn.conf},
		Data:     appendReference(sn.root, sn.unverifiable()),
	}, nil
}

// offer returns the snapshot to send to a lagging member, or nil if none is suitable.
func (s *snapshotSender) offer() *snapshot {
	first, err := s.log.FirstIndex()
	if err != nil {
		return nil
	}
	sn := s.r.snapshots.offer(first, s.r.leader.stuck())
	if sn != nil && !covers(sn.conf, s.conf) && s.skipsLogAfter(sn.index) {
		return nil // a member that was added since would have to replay too much
	}
	return sn
}

// appendReference encodes the data of a MsgSnap: the root, and a byte that is 1 if the log has another root for the
// snapshot, or none because it was forced.
func appendReference(root Root, forced bool) []byte {
	flag := byte(0)
	if forced {
		flag = 1
	}
	return append(slices.Clone(root[:]), flag)
}

func decodeReference(b []byte) (root Root, forced, ok bool) {
	if len(b) != len(root)+1 || b[len(root)] > 1 {
		return Root{}, false, false
	}
	return Root(b), b[len(root)] == 1, true
}

// tick reports lost snapshots to raft, which sends a member nothing else while a snapshot is pending.
func (s *snapshotSender) tick() {
	pending := s.pending()
	for _, index := range pending {
		s.r.snapshots.markUsed(index)
	}
	for _, m := range append(s.expire(pending), s.outdated()...) {
		s.rn.SnapshotFailed(m)
	}
	if s.r.markers.wanted {
		s.fallBackToLog()
	}
}

// pending returns the raft index of the pending snapshot of each member.
func (s *snapshotSender) pending() (pending map[uint64]uint64) {
	s.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot {
			if pending == nil {
				pending = make(map[uint64]uint64)
			}
			pending[m] = p.PendingSnapshot
		}
	})
	return pending
}

// expire updates sent from raft's pending snapshots and returns the members whose snapshots have timed out.
func (s *snapshotSender) expire(pending map[uint64]uint64) (lost []uint64) {
	maps.DeleteFunc(s.sent, func(m uint64, _ *sentSnapshot) bool { return pending[m] == 0 })
	for m, index := range pending {
		x := s.sent[m]
		if x == nil || x.index != index {
			if s.sent == nil {
				s.sent = make(map[uint64]*sentSnapshot)
			}
			x = &sentSnapshot{index: index, progressAt: s.now}
			s.sent[m] = x
		}
		idle := s.now - x.progressAt
		offerLost := !x.reported && idle > snapshotReportTimeout // a receiver reports every second, so it has missed the MsgSnap
		if idle > snapshotProgressTimeout || offerLost {
			lost = append(lost, m)
			delete(s.sent, m)
		}
	}
	slices.Sort(lost)
	return lost
}

// outdated returns the members that have installed their snapshot but need another, because the log has been compacted
// past it. Raft would otherwise keep waiting.
func (s *snapshotSender) outdated() (out []uint64) {
	s.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot && p.Match >= p.PendingSnapshot {
			out = append(out, m)
		}
	})
	return out
}

// onFetching handles a progress report from the receiver of a snapshot.
func (s *snapshotSender) onFetching(from id.PeerID, m *wire.Fetching) {
	if !s.isLeader() {
		return
	}
	row := s.table.Get(m.Member)
	if row == nil || row.Peer != from {
		return
	}
	if !m.Failed {
		s.r.snapshots.markFetched(m.Index)
	}
	s.r.snapshots.trackFetch(from, m)
	known := s.recordProgress(m)
	// Raft needs to retry only if a snapshot is in flight to the member. The fetch may fail before tick has added it to sent.
	if m.Failed && (known || s.pending()[m.Member] == m.Index) {
		s.rn.SnapshotFailed(m.Member)
		s.fallBackToLog()
	}
}

// recordProgress records a member's report on its pending snapshot or on an earlier snapshot that it is still fetching.
// It returns false if no such snapshot is known to be in flight.
func (s *snapshotSender) recordProgress(m *wire.Fetching) bool {
	x := s.sent[m.Member]
	switch {
	case x == nil || x.index < m.Index:
		return false
	case m.Failed:
		delete(s.sent, m.Member)
	default:
		x.total = m.Total
		if !x.reported || m.Done != x.done { // reports without progress must not keep a stuck fetch from timing out
			x.reported = true
			x.done = m.Done
			x.progressAt = s.now
		}
	}
	return true
}

func (s *snapshotSender) idle() bool { return len(s.sent) == 0 }

// stalled reports whether there are snapshots in flight, and none has made progress for half of snapshotProgressTimeout.
func (s *snapshotSender) stalled() bool {
	for _, x := range s.sent {
		if s.now-x.progressAt < snapshotProgressTimeout/2 {
			return false
		}
	}
	return len(s.sent) > 0
}
