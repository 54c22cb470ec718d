package core

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
)

// The first payload byte of a controlMarker entry is its subtype.
const (
	markerTake byte = 1 // take a snapshot here; followed by the chunk size
	markerRoot byte = 2 // agreed root of a marker; followed by the marker's raft index and the root
)

const (
	markerInterval     = time.Second
	snapshotRequestTTL = 5 * time.Second // how long raft's request for a snapshot stays valid
	forceSnapshotDelay = 2 * time.Second // time without a commit after which the leader forces a requested snapshot
	maxChunkBytes      = 4 << 20         // limits the chunk size, because each chunk is sent as one message
)

// markers handles snapshot markers, the log entries at which all members write a snapshot. See snapshots.go.
type markers struct {
	component
	latest     uint64        // raft index of the latest marker, installed snapshot or fork
	wanted     bool          // raft requested a snapshot, and none was available
	wantedAt   time.Duration // time of the last such request
	proposed   uint64        // term in which this member proposed an undelivered marker, or zero
	proposedAt time.Duration // time of the last proposal, or zero
}

func (s *markers) want(now time.Duration) { s.wanted, s.wantedAt = true, now }

// startAt records that the log starts after a snapshot at index.
func (s *markers) startAt(index uint64) { s.latest = index }

func (s *markers) idle() bool { return !s.wanted && s.proposed == 0 }

// onMemberAdded requests a marker in advance if a new member will need a snapshot.
func (s *markers) onMemberAdded() {
	if first, err := s.log.FirstIndex(); err == nil && first > firstIndex+1 && s.cfg.Snapshots {
		s.want(s.now)
	}
}

// proposeDue proposes the markers and roots that are due.
func (s *markers) proposeDue() {
	l := &s.r.leader
	if !s.isLeader() || l.Fresh {
		return
	}
	s.r.leader.trackCommit()
	if s.wanted && s.r.leader.stuck() {
		s.force()
	}
	if !s.r.leader.ownTermCommitted() || s.delivered < l.termStart {
		return
	}
	busy := false // the newest snapshot may still become available to offer
	for _, sn := range s.r.snapshots.all {
		if sn.forced || !sn.inheritedFrom.IsZero() {
			continue
		}
		busy = !sn.invalid && !sn.offerable()
		if sn.written && !sn.invalid && !sn.isAgreed && sn.proposed != s.term {
			p := binary.AppendUvarint([]byte{markerRoot}, sn.index)
			if s.rn.Propose(control(controlMarker, append(p, sn.root[:]...))) {
				sn.proposed = s.term
			}
		}
	}
	if s.wanted && s.now-s.wantedAt > snapshotRequestTTL {
		s.wanted = false
	}
	if !s.wanted && !s.due() || busy || s.proposed == s.term || s.proposedAt != 0 && s.now-s.proposedAt < s.interval() {
		return
	}
	if len(s.r.snapshots.all) >= maxSnapshots && s.inUse(s.r.snapshots.all[0]) && !s.outgrown() {
		return // a member is using the snapshot that would be dropped
	}
	if s.rn.Propose(control(controlMarker, binary.AppendUvarint([]byte{markerTake}, uint64(s.cfg.ChunkBytes)))) {
		s.proposed, s.proposedAt = s.term, s.now
	}
}

// due reports whether a persistent log, on this member or another, has grown enough to need a new snapshot.
func (s *markers) due() bool {
	if !s.cfg.Snapshots {
		return false
	}
	if !s.r.snapshots.persistent {
		return s.exceeds(s.delivered-min(s.latest, s.delivered), s.r.snapshots.bytesAtMarker) && s.table.Durable()
	}
	first, err := s.log.FirstIndex()
	if err != nil {
		return false
	}
	since, logged := first-1, int64(0)
	if n := len(s.r.snapshots.all); n > 0 {
		since, logged = max(since, s.r.snapshots.all[n-1].index), s.r.snapshots.all[n-1].loggedBytes
	}
	return s.exceeds(s.delivered-min(since, s.delivered), logged)
}

// exceeds reports whether the entries after a marker call for the next marker. entries is their number, and logged is
// snapshots.loggedBytes at that marker. The limit is half of MaxLogBytes, so that the snapshot is written before the
// log is full.
func (s *markers) exceeds(entries uint64, logged int64) bool {
	return entries > uint64(s.cfg.MaxLogEntries) || s.r.snapshots.loggedBytes-logged > s.cfg.MaxLogBytes/2
}

// interval returns the minimum time between two markers. It is short while large commands fill the log quickly.
func (s *markers) interval() time.Duration {
	if s.exceeds(0, s.r.snapshots.bytesAtMarker) && s.table.Durable() {
		return s.cfg.Tick
	}
	return markerInterval
}

// outgrown reports whether a durable log needs a new snapshot even though that aborts the fetch of an older one.
func (s *markers) outgrown() bool {
	first, err := s.log.FirstIndex()
	return err == nil && s.r.snapshots.persistent && s.due() && !s.cfg.mayPin(s.delivered+1-first, s.log.Size())
}

// inUse reports whether a member has been sent the snapshot, or recently reported fetching it, and has not finished.
func (s *markers) inUse(sn *snapshot) (yes bool) {
	if sn.lastFetched != 0 && s.now-sn.lastFetched < 3*reportInterval {
		return true
	}
	s.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		yes = yes || p.State == tracker.StateSnapshot && p.PendingSnapshot == sn.index
	})
	return yes
}

// force takes a snapshot without a marker, unless a suitable snapshot exists.
func (s *markers) force() {
	first, err := s.log.FirstIndex()
	if err != nil {
		return
	}
	for _, sn := range s.r.snapshots.all {
		if !sn.invalid && sn.inheritedFrom.IsZero() && covers(sn.conf, s.conf) && sn.index+1 >= first {
			sn.forced = true // an existing snapshot works just as well
			return
		}
	}
	term, err := s.log.Term(s.delivered)
	if err != nil {
		return
	}
	run := Apply{RaftIndex: s.r.offset + s.delivered, Term: term}
	run.Marker = s.take(s.delivered, term, s.cfg.ChunkBytes, true)
	s.r.deliver(run)
}

// take returns a request for the driver to take a snapshot at the given position.
func (s *markers) take(index, term uint64, chunk int, forced bool) *Marker {
	sn := s.r.snapshots.add(snapshot{index: index, term: term, userIndex: s.userIndex, conf: s.conf, forced: forced})
	return &Marker{ID: sn.id, Index: index, Chunk: chunk, State: s.stateAt(index, term).Encode()}
}

// markerEntry is a decoded controlMarker entry.
type markerEntry struct {
	take  bool
	chunk int    // chunk size, if take is set
	index uint64 // marker that root belongs to, if take is not set
	root  Root
}

func decodeMarker(b []byte) (m markerEntry, err error) {
	if len(b) == 0 {
		return m, calls.ErrEntry
	}
	v, n := binary.Uvarint(b[1:])
	if n <= 0 {
		return m, calls.ErrEntry
	}
	rest := b[1+n:]
	switch {
	case b[0] == markerTake && v > 0 && v <= maxChunkBytes && len(rest) == 0:
		return markerEntry{take: true, chunk: int(v)}, nil
	case b[0] == markerRoot && len(rest) == len(Root{}):
		return markerEntry{index: v, root: Root(rest)}, nil
	default:
		return m, calls.ErrEntry
	}
}

// commit applies a committed controlMarker entry.
func (s *markers) commit(e *raftpb.Entry, payload []byte, out *Apply) error {
	m, err := decodeMarker(payload)
	switch {
	case err != nil:
		return err
	case m.take:
		s.takeMarker(e, m.chunk, out)
		return nil
	default:
		return s.agree(m.index, m.root)
	}
}

// takeMarker requests a snapshot at the position of e.
func (s *markers) takeMarker(e *raftpb.Entry, chunk int, out *Apply) {
	s.proposed, s.latest, s.r.snapshots.bytesAtMarker = 0, e.GetIndex(), s.r.snapshots.loggedBytes
	if s.cfg.Snapshots && !s.r.snapshots.starved() {
		out.Marker = s.take(e.GetIndex(), e.GetTerm(), chunk, false)
	}
}

// agree records the agreed root for the marker at index.
func (s *markers) agree(index uint64, root Root) error {
	if !s.r.fetcher.verifyRoot(index, root) {
		return errRootMismatch
	}
	s.r.snapshots.agree(index, root)
	return nil
}
