package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	guardUnheard = 5 * time.Second  // a snapshot sent to a member that reports nothing is lost
	guardStalled = 30 * time.Second // one that makes no progress is sent again; its receiver may continue what it has
)

// receivers is the members that a leader has sent snapshots to and that are not through with them. See snapshots.go.
type receivers struct {
	part
	sent map[uint64]*sentSnapshot // by member; nil before the first
}

// sentSnapshot is a snapshot that a leader has sent and whose receiver is not through with it.
type sentSnapshot struct {
	index uint64        // raft index of its marker
	heard bool          // the receiver has said something about it
	done  uint64        // bytes that it has
	total uint64        // of so many, zero while unknown
	moved time.Duration // last progress, or when it was sent
}

// raftStorage is the log as the library sees it.
type raftStorage struct {
	raft.Storage // the log
	r            *Replica
	conf         *raftpb.ConfState // with which the library begins
}

// InitialState is called once. The log knows with which members it began; those of a later snapshot count instead.
func (s raftStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	state, _, err := s.Storage.InitialState()
	return state, s.conf, err
}

// Snapshot is called when a member needs one. The state itself is not part of it.
func (s raftStorage) Snapshot() (*raftpb.Snapshot, error) {
	r := s.r
	var sn *snapshot
	if first, err := r.log.FirstIndex(); err == nil {
		sn = r.snapshots.offer(first, r.conf, r.leading.stuck())
	}
	if sn == nil {
		r.markers.want(r.now)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	r.markers.wanted = false
	sn.used = r.now
	index, term := sn.index, sn.term
	return &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: sn.conf},
		Data:     appendReference(sn.root, sn.forced),
	}, nil
}

// The reference in a snapshot message is the root, and a byte that says whether the group agreed on it.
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

// tick makes sure that no member waits for ever for a snapshot that was lost, since the library sends it nothing
// else meanwhile.
func (v *receivers) tick() {
	pending := v.pending()
	for _, index := range pending {
		v.r.snapshots.use(index)
	}
	for _, m := range append(v.watch(pending), v.overtaken()...) {
		v.rn.SnapshotFailed(m)
	}
}

// pending returns the raft indices of the snapshots that members have to answer, by member.
func (v *receivers) pending() (pending map[uint64]uint64) {
	v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot {
			if pending == nil {
				pending = make(map[uint64]uint64)
			}
			pending[m] = p.PendingSnapshot
		}
	})
	return pending
}

// watch takes what the library waits for: raft indices of snapshots, by member. It returns the members whose snapshots
// are lost, or make no progress.
func (v *receivers) watch(pending map[uint64]uint64) (lost []uint64) {
	for m := range v.sent {
		if pending[m] == 0 {
			delete(v.sent, m)
		}
	}
	for m, index := range pending {
		x := v.sent[m]
		if x == nil || x.index != index {
			if v.sent == nil {
				v.sent = make(map[uint64]*sentSnapshot)
			}
			x = &sentSnapshot{index: index, moved: v.now}
			v.sent[m] = x
		}
		if still := v.now - x.moved; still > guardStalled || !x.heard && still > guardUnheard {
			lost = append(lost, m)
			delete(v.sent, m)
		}
	}
	slices.Sort(lost)
	return lost
}

// overtaken returns the members that have the snapshot that they were sent, but need another one, since the log was cut
// behind it. The library keeps waiting.
func (v *receivers) overtaken() (out []uint64) {
	v.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot && p.Match >= p.PendingSnapshot {
			out = append(out, m)
		}
	})
	return out
}

// onFetching hears from a member that was sent a snapshot.
func (v *receivers) onFetching(from id.PeerID, m *wire.Fetching) {
	if !v.isLeader() {
		return
	}
	row := v.table.Get(m.Member)
	if row == nil || row.Peer != from {
		return
	}
	if !m.Failed {
		v.r.snapshots.isFetched(m.Index)
	}
	known := v.heard(m)
	if m.Failed && (known || v.pending()[m.Member] == m.Index) { // it may be over before the snapshot was noticed here as sent
		v.rn.SnapshotFailed(m.Member)
	}
}

// heard takes what a member says of the snapshot that it was sent, or of an earlier one that it has not finished with. It
// reports false if it was sent no such snapshot, as far as is known.
func (v *receivers) heard(m *wire.Fetching) bool {
	x := v.sent[m.Member]
	switch {
	case x == nil || x.index < m.Index:
		return false
	case m.Failed:
		delete(v.sent, m.Member)
	default:
		x.total = m.Total
		if !x.heard || m.Done > x.done {
			x.heard, x.done, x.moved = true, m.Done, v.now
		}
	}
	return true
}

func (v *receivers) idle() bool { return len(v.sent) == 0 }
