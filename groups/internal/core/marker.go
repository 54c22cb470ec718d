package core

import (
	"bytes"
	"encoding/binary"
	"slices"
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

// fetchReportTTL is how long a member's report of a fetch keeps the snapshot in use. It allows for two late or lost reports.
const fetchReportTTL = 3 * reportInterval

// markers handles snapshot markers, the log entries at which all members write a snapshot. See snapshots.go.
type markers struct {
	component
	latest     uint64        // raft index of the latest marker, installed snapshot or fork
	wanted     bool          // raft requested a snapshot, and none was available
	wantedAt   time.Duration // time of the last such request
	wantedFrom time.Duration // time of the first of the consecutive requests
	proposed   uint64        // term in which this member proposed an undelivered marker, or zero
	proposedAt time.Duration // time of the last proposal, or zero
}

func (ms *markers) want(now time.Duration) {
	if !ms.wanted {
		ms.wantedFrom = now
	}
	ms.wanted, ms.wantedAt = true, now
}

// wantedFor returns how long raft has been waiting for a snapshot.
func (ms *markers) wantedFor() time.Duration {
	if !ms.wanted {
		return 0
	}
	return ms.now - ms.wantedFrom
}

// startAt records that the log starts after a snapshot at index.
func (ms *markers) startAt(index uint64) { ms.latest = index }

func (ms *markers) idle() bool {
	awaitsRetry := (ms.r.snapshots.backingOff() && ms.due()) || ms.retriesTrial()
	return !ms.wanted && ms.proposed == 0 && !awaitsRetry
}

// onMemberAdded requests a marker in advance if a new member will need a snapshot, and none is suitable.
func (ms *markers) onMemberAdded() {
	needed := ms.compactedIndex() > firstIndex || ms.r.sender.skipsLogAfter(firstIndex)
	// A marker makes all members write their state, so an existing snapshot is preferred. Without Config.Snapshots, none can be written.
	if needed && ms.cfg.Snapshots && ms.r.sender.offer() == nil {
		ms.want(ms.now)
	}
}

// proposeDue proposes the markers and roots that are due.
func (ms *markers) proposeDue() {
	l := &ms.r.leader
	if !l.knowsTail() {
		return
	}
	ms.r.leader.trackCommit()
	// A marker cannot commit if the quorum needs the voter that waits for the snapshot. While a voter is still receiving entries, the
	// commit may only be slow.
	if ms.wanted && ms.r.leader.stuck() && !slices.ContainsFunc(ms.conf.Voters, ms.r.monitor.receiving) {
		ms.force()
	}
	if !ms.r.leader.ownTermCommitted() || ms.delivered < l.termStart {
		return // the undelivered entries of earlier leaders may already contain the marker or the root
	}
	busy := false // the newest snapshot may still become available to offer
	for _, sn := range ms.r.snapshots.all {
		if sn.forced || !sn.inheritedFrom.IsZero() {
			continue // this history has no marker for the snapshot, so there is no root to agree on
		}
		busy = !sn.invalid && !sn.offerable()
		hasRoot := sn.written && !sn.invalid
		// A proposal from an earlier term may have been overwritten, so each term proposes the root once.
		if hasRoot && !sn.isAgreed && sn.proposed != ms.term {
			p := binary.AppendUvarint([]byte{markerRoot}, sn.index)
			if ms.rn.Propose(control(controlMarker, append(p, sn.root[:]...))) {
				sn.proposed = ms.term
			}
		}
	}
	if ms.wanted && ms.now-ms.wantedAt > snapshotRequestTTL {
		ms.wanted = false
	}
	if !ms.wanted && (!ms.due() || ms.r.snapshots.backingOff()) {
		return
	}
	if busy || ms.proposed == ms.term {
		return // the previous marker has not produced its snapshot yet, and further markers would evict that snapshot
	}
	if ms.proposedAt != 0 && ms.now-ms.proposedAt < ms.interval() {
		return // each marker makes all members write their whole state
	}
	if len(ms.r.snapshots.all) >= maxSnapshots && ms.inUse(ms.r.snapshots.all[0]) && !ms.outgrown() {
		return // a member is using the snapshot that would be dropped
	}
	if ms.rn.Propose(control(controlMarker, binary.AppendUvarint([]byte{markerTake}, uint64(ms.cfg.ChunkBytes)))) {
		ms.proposed, ms.proposedAt = ms.term, ms.now
	}
}

// due reports whether a persistent log, on this member or another, has grown enough to need a new snapshot, or
// whether the state machine or the store asks for a stored snapshot.
func (ms *markers) due() bool {
	if !ms.cfg.Snapshots {
		return false
	}
	// Only durable members store snapshots, so a group in memory has no use for a marker that no member has requested.
	if ms.r.reclaimer.snapshotDue() || (ms.machineWantsSnapshot() && ms.table.Durable()) {
		return true
	}
	if !ms.r.snapshots.persistent {
		return ms.exceeds(ms.delivered-min(ms.latest, ms.delivered), ms.r.snapshots.bytesAtMarker) && ms.table.Durable()
	}
	first, err := ms.log.FirstIndex()
	if err != nil {
		return false
	}
	since, logged := first-1, int64(0)
	if n := len(ms.r.snapshots.all); n > 0 {
		since, logged = max(since, ms.r.snapshots.all[n-1].index), ms.r.snapshots.all[n-1].loggedBytes
	}
	return ms.exceeds(ms.delivered-min(since, ms.delivered), logged)
}

// machineWantsSnapshot reports whether the state machine asks for a stored snapshot; see Config.SnapshotDue.
func (ms *markers) machineWantsSnapshot() bool {
	return ms.cfg.SnapshotDue != nil && ms.cfg.SnapshotDue()
}

// exceeds reports whether the entries after a marker call for the next marker. entries is their number, and logged is
// snapshots.loggedBytes at that marker. The limit is half of MaxLogBytes, so that the snapshot is written before the
// log is full.
func (ms *markers) exceeds(entries uint64, logged int64) bool {
	return entries > uint64(ms.cfg.MaxLogEntries) || ms.r.snapshots.loggedBytes-logged > ms.cfg.MaxLogBytes/2
}

// interval returns the minimum time between two markers. It is short while large commands fill the log quickly.
func (ms *markers) interval() time.Duration {
	if ms.exceeds(0, ms.r.snapshots.bytesAtMarker) && ms.table.Durable() {
		return ms.cfg.Tick
	}
	return markerInterval
}

// outgrown reports whether a durable log needs a new snapshot even though that aborts the fetch of an older one.
func (ms *markers) outgrown() bool {
	first, err := ms.log.FirstIndex()
	if err != nil || !ms.r.snapshots.persistent {
		return false
	}
	// The log may exceed its limits for the sake of a fetch, but only as far as mayPin allows.
	return ms.due() && !ms.cfg.mayPin(ms.delivered+1-first, ms.log.Size())
}

// inUse reports whether a member has been sent the snapshot, or recently reported fetching it, and has not finished.
func (ms *markers) inUse(sn *snapshot) (yes bool) {
	reported := sn.lastFetched != 0 && ms.now-sn.lastFetched < fetchReportTTL
	if len(sn.incomplete) > 0 || reported {
		return true
	}
	ms.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		yes = yes || (p.State == tracker.StateSnapshot && p.PendingSnapshot == sn.index)
	})
	return yes
}

// force takes a snapshot without a marker, unless a suitable snapshot exists.
func (ms *markers) force() {
	first, err := ms.log.FirstIndex()
	if err != nil {
		return
	}
	for _, sn := range ms.r.snapshots.all {
		if sn.invalid || !sn.inheritedFrom.IsZero() || ms.r.snapshots.mayBeUnreadable(sn) {
			continue // such a snapshot serves at most for restarts
		}
		// Raft ignores a snapshot that does not list its receiver, and the receiver needs all entries that follow the snapshot.
		if covers(sn.conf, ms.conf) && sn.index+1 >= first {
			sn.forced = true // an existing snapshot works just as well
			return
		}
	}
	ms.takeForced()
}

// takeForced takes a snapshot at the last delivered entry, without a marker. It returns the request for the driver, or nil if
// that entry is unreadable.
func (ms *markers) takeForced() *Marker {
	term, err := ms.log.Term(ms.delivered)
	if err != nil {
		return nil
	}
	run := Apply{RaftIndex: ms.r.offset + ms.delivered, Term: term}
	run.Marker = ms.newMarker(ms.delivered, term, ms.cfg.ChunkBytes, true)
	ms.r.deliver(run)
	return run.Marker
}

// newMarker returns a request for the driver to take a snapshot at the given position.
func (ms *markers) newMarker(index, term uint64, chunk int, forced bool) *Marker {
	sn := ms.r.snapshots.add(snapshot{index: index, term: term, userIndex: ms.userIndex, conf: ms.conf, forced: forced})
	return &Marker{ID: sn.id, Index: index, Chunk: chunk, State: ms.stateAt(index, term).Encode(), Trial: ms.r.snapshots.needTrials()}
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
	validChunkSize := v > 0 && v <= maxChunkBytes
	switch {
	case b[0] == markerTake && validChunkSize && len(rest) == 0:
		return markerEntry{take: true, chunk: int(v)}, nil
	case b[0] == markerRoot && len(rest) == len(Root{}):
		return markerEntry{index: v, root: Root(rest)}, nil
	default:
		return m, calls.ErrEntry
	}
}

// isMarker reports whether the data of a normal entry is a marker, as opposed to its root or any other entry.
func isMarker(data []byte) bool {
	return bytes.HasPrefix(data, []byte{0, controlMarker, markerTake})
}

// commit applies a committed controlMarker entry.
func (ms *markers) commit(e *raftpb.Entry, payload []byte, out *Apply) error {
	m, err := decodeMarker(payload)
	switch {
	case err != nil:
		return err
	case m.take:
		ms.takeMarker(e, m.chunk, out)
		return nil
	case ms.ancestry.Inherits(e.GetIndex()):
		ms.r.snapshots.invalidate(m.index)
		return nil
	default:
		return ms.agree(m.index, m.root)
	}
}

// takeMarker requests a snapshot at the position of e.
func (ms *markers) takeMarker(e *raftpb.Entry, chunk int, out *Apply) {
	ms.proposed = 0
	ms.latest = e.GetIndex()
	ms.r.snapshots.bytesAtMarker = ms.r.snapshots.loggedBytes
	if ms.cfg.Snapshots && !ms.r.snapshots.starved() {
		out.Marker = ms.newMarker(e.GetIndex(), e.GetTerm(), chunk, false)
	}
}

// agree records the agreed root for the marker at index.
func (ms *markers) agree(index uint64, root Root) error {
	if !ms.r.fetcher.verifyRoot(index, root) {
		return errRootMismatch
	}
	ms.r.snapshots.agree(index, root)
	return nil
}
