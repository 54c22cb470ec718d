package core

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A member that needs compacted entries receives a snapshot, in these steps:
//
//  1. Raft asks the leader for a snapshot (raftStorage). If none is suitable, the leader appends a marker to the log
//     (markers.proposeDue).
//  2. At the marker, every member writes a snapshot of its state machine (markers.takeMarker). A snapshot consists of
//     chunks and a manifest with the chunk hashes and the engine's state. Its root is the hash of the manifest. The driver
//     reports completion with SnapshotWritten.
//  3. The leader appends the root of its snapshot to the log (markers.proposeDue). A member with a different root
//     reports a divergence and does not serve its snapshot (snapshots.agree). Either its state differs, or its state
//     machine does not serialize deterministically. If the snapshots of correct members may differ, the member uses its
//     snapshot like an agreed one, and only a comparison can report a divergence.
//  4. The leader sends a MsgSnap with the position, the configuration and the root (raftStorage), and tracks the
//     transfer (snapshotSender).
//  5. The receiver withholds the message from raft (fetcher.onSnapshot) while its driver fetches the chunks from any
//     members (Output.Fetch, Fetched). It then passes the message to raft (fetcher.step), and installs the state when
//     raft persists the snapshot (fetcher.install).
//  6. The receiver finds the agreed root in the log after the marker and verifies it (fetcher.verifyRoot).
//
// Example: d joins a, b and c, which have compacted their logs; b is the leader (testdata/example_snapshots.txt).
//
//	b          log       add d, then a marker (here at index 21), because d will need a snapshot
//	a, b, c    each writes a snapshot at index 21
//	b          log       the root of b's snapshot; a and c compare it with theirs
//	b -> d     MsgSnap   index 21, the configuration and the root
//	d -> b     Fetching  d's progress, every second, while its driver fetches from a, b and c
//	d          installs the snapshot and starts its log at index 21
//	b -> d     MsgApp    the following entries, which include the root
//
// b resends MsgSnap if d has not reported within five seconds, or if the fetch makes no progress for 30 s, which can
// happen while a large state is restored. b then sends its newest snapshot, but d continues its current fetch as long
// as b's log has not been compacted past it. The same applies if the connection breaks or b crashes. If the fetch
// fails, d reports that and retries with a backoff of 1 to 30 s.
//
// Steps 1 to 3 are in marker.go, steps 1 and 4 in snapshot_send.go, and steps 5 and 6 in fetch.go. This file manages
// the local snapshots. The driver writes, serves and fetches them in package transfer.
//
// If the members have a persistent snapshot from before d's addition, b sends that, and no member writes a new one. Raft
// ignores a snapshot that does not list its receiver, so d adds itself for that step; see fetcher.step.
//
// A new member may also receive a snapshot although the log has the entries; see shortcut.go.
//
// There is one special case. Committing a marker may require a voter that itself needs a snapshot. The leader then
// forces a snapshot at its current position and sends that. A forced snapshot has no agreed root, and only the leader
// serves it. A follower forces a snapshot if only its own store needs one; see reclaim.go.
//
// The engine's state includes the ancestry and the members, so a fork cannot reproduce the roots that it inherits. It
// therefore removes the markers from its log (forker.inherit). A stored log may still have them, and a member that replays such
// a log discards the snapshot when it reaches the inherited root (snapshots.invalidate).
//
// Snapshots are deleted some time after their last use.

// Root identifies the state at a marker. It is the hash of the snapshot's manifest.
type Root = id.ID

// Marker asks the driver to take a snapshot immediately after it has applied the batch that carries the Marker.
type Marker struct {
	ID    uint64 // identifies the snapshot between engine and driver
	Index uint64 // raft index
	Chunk int    // size in bytes of each chunk except the last
	State []byte // the engine's part of the snapshot, an encoded State
	Trial bool   // the write must fail if the state machine cannot restore the snapshot
}

// Divergence reports that the root of this member's state at a marker differs from the agreed root.
type Divergence struct {
	Index        Index // user index at the marker
	Root, Agreed Root
}

const (
	maxSnapshots  = 2                // limits the snapshots that a member keeps
	snapshotTTL   = 10 * time.Second // how long a snapshot is kept after its last use
	resumeTimeout = 45 * time.Second // how long the leader keeps it after the last report of an incomplete fetch
)

// snapshot is the engine's metadata for one local snapshot.
type snapshot struct {
	id            uint64            // see Marker.ID
	index         uint64            // raft index of the marker
	term          uint64            // term of the marker
	userIndex     Index             // number of commands in the snapshot
	loggedBytes   int64             // snapshots.loggedBytes at the marker
	conf          *raftpb.ConfState // configuration at the marker
	root          Root              // zero until it is written, or if writing failed
	written       bool              // the driver has reported success or failure
	invalid       bool              // writing failed, root differs from agreed, or the agreed root is a parent's
	agreed        Root              // root in the log, if isAgreed is set
	isAgreed      bool
	proposed      uint64         // term in which this member proposed the root, or zero
	forced        bool           // taken by this member alone, without a marker
	mayDiffer     bool           // a root other than the agreed one is no fault
	exact         bool           // it may have a form that v0.15 cannot read
	trialOnly     bool           // forced only to test Restore, and dropped once it is written
	replaces      bool           // it displaced a snapshot that was still being written
	inheritedFrom wire.HistoryID // parent history, if inherited; then it is used only for restarts
	lastUsed      time.Duration  // last time a member needed it
	lastFetched   time.Duration  // last time a member reported fetching or restoring it, or zero

	incomplete map[id.PeerID]time.Duration // members that have fetched some of it, with the time of their last report
}

// intact reports whether the snapshot is completely written, and is not known to be wrong.
func (sn *snapshot) intact() bool { return sn.written && !sn.invalid }

// offerable reports whether the log has the root for the snapshot's marker, and that root does not prove the snapshot wrong.
func (sn *snapshot) offerable() bool { return sn.intact() && sn.isAgreed }

// unverifiable reports whether a receiver cannot verify the snapshot against a root in the log.
func (sn *snapshot) unverifiable() bool { return sn.forced || (sn.isAgreed && sn.root != sn.agreed) }

// replacesLog reports whether a persistent log may be compacted up to the snapshot. A snapshot at a marker must wait for the agreed
// root, which may still prove it wrong. A forced or inherited snapshot never gets one.
func (sn *snapshot) replacesLog() bool {
	final := sn.isAgreed || sn.forced || !sn.inheritedFrom.IsZero()
	return sn.intact() && final
}

// snapshots manages the local snapshots. They serve lagging members and, if they are persistent, this member's
// restarts.
type snapshots struct {
	*env
	persistent    bool          // snapshots survive restarts, so the newest agreed snapshot is always kept
	passedTrial   bool          // a trialOnly snapshot has been written since this member started
	failures      uint8         // consecutive snapshots that this member could not write; see snapshot_failures.go
	failedAt      time.Duration // time of the latest of them
	all           []*snapshot   // oldest first
	lastID        uint64        // ID of the latest snapshot; IDs are never reused
	loggedBytes   int64         // bytes of committed commands since this member started, joined, or installed a snapshot
	bytesAtMarker int64         // loggedBytes at the latest marker, even if this member skipped it
}

// newID returns the ID for the next snapshot.
func (s *snapshots) newID() uint64 {
	s.lastID++
	return s.lastID
}

// add adds a snapshot, evicting another if there are too many.
func (s *snapshots) add(sn snapshot) *snapshot {
	if len(s.all) >= maxSnapshots {
		i := s.evictionCandidate()
		sn.replaces = !s.all[i].written
		s.drop(i)
	}
	sn.id = s.newID()
	sn.lastUsed = s.now
	sn.loggedBytes = s.loggedBytes
	sn.exact = s.rollout.complete
	s.all = append(s.all, &sn)
	return &sn
}

// starved reports whether another snapshot would abort the write of a durable snapshot for the second time in a row.
// The member must skip the marker then. Otherwise a member that writes more slowly than the leader would never finish
// a snapshot, and never compact its log.
func (s *snapshots) starved() bool {
	if !s.persistent || len(s.all) < maxSnapshots {
		return false
	}
	sn := s.all[s.evictionCandidate()]
	return !sn.written && sn.replaces
}

// restore adds a snapshot that already has an ID.
func (s *snapshots) restore(sn snapshot) {
	sn.exact = s.rollout.complete
	s.all = append(s.all, &sn)
}

// find returns the snapshot with the given ID, or nil.
func (s *snapshots) find(id uint64) *snapshot {
	for _, sn := range s.all {
		if sn.id == id {
			return sn
		}
	}
	return nil
}

// markUsed records that a member needs the snapshot at a raft index.
func (s *snapshots) markUsed(index uint64) {
	for _, sn := range s.all {
		if sn.index == index {
			sn.lastUsed = s.now
		}
	}
}

// markFetched records that a member is fetching or restoring the snapshot at a raft index.
func (s *snapshots) markFetched(index uint64) {
	s.markUsed(index)
	for _, sn := range s.all {
		if sn.index == index {
			sn.lastFetched = s.now
		}
	}
}

// trackFetch records which snapshot a peer has fetched in part, so that the peer can continue after an outage, even if
// it is removed and rejoins.
func (s *snapshots) trackFetch(from id.PeerID, m *wire.Fetching) {
	// A peer that reports a failure has abandoned the fetch. A peer with none or all of the bytes has nothing to resume.
	resumable := !m.Failed && m.Done != 0 && m.Done < m.Total
	for _, sn := range s.all {
		if sn.index != m.Index || !resumable {
			delete(sn.incomplete, from)
			continue
		}
		if sn.incomplete == nil {
			sn.incomplete = make(map[id.PeerID]time.Duration)
		}
		sn.incomplete[from] = s.now
	}
}

// active reports whether a snapshot is being written or fetched, or was used recently.
func (s *snapshots) active(sn *snapshot) bool {
	inUse := !sn.written || len(sn.incomplete) > 0 || s.now-sn.lastUsed < snapshotTTL
	return inUse && !sn.invalid // no member can use an invalid snapshot
}

// onWritten records the root of a snapshot, which is zero if writing failed. If the snapshot was dropped before the
// driver wrote it, it is dropped again.
func (s *snapshots) onWritten(id uint64, root Root, mayDiffer bool) {
	sn := s.find(id)
	if sn == nil {
		s.out.Drop = append(s.out.Drop, id)
	} else if !sn.written {
		sn.written = true
		sn.invalid = sn.invalid || root == Root{}
		sn.root, sn.lastUsed = root, s.now
		sn.mayDiffer = mayDiffer
		s.countResult(root != Root{})
		s.checkRoot(sn)
		s.statusChanged()
		if sn.trialOnly {
			s.passedTrial = root != Root{}
			s.drop(slices.Index(s.all, sn)) // it would pin the log
		}
	}
}

// awaitsRoot reports whether a root in the log for the marker at index applies to the snapshot. The first root wins. None
// applies to an inherited snapshot, which contains the parent's history ID and so has a different root for the same state.
func (sn *snapshot) awaitsRoot(index uint64) bool {
	atMarker := !sn.forced && sn.inheritedFrom.IsZero() // it was taken at a marker of this history
	return sn.index == index && atMarker && !sn.isAgreed
}

// agree records the agreed root for the marker at index.
func (s *snapshots) agree(index uint64, root Root) {
	for _, sn := range s.all {
		if sn.awaitsRoot(index) {
			sn.agreed, sn.isAgreed = root, true
			s.checkRoot(sn)
		}
	}
}

// invalidate gives up the snapshot for the marker at index, whose root was agreed in a parent history. The snapshot cannot
// match that root, and it cannot get another, because the log already holds the first.
func (s *snapshots) invalidate(index uint64) {
	for _, sn := range s.all {
		if sn.awaitsRoot(index) {
			sn.invalid = true
		}
	}
}

// checkRoot reports a divergence to the driver if a successfully written snapshot differs from the agreed root.
func (s *snapshots) checkRoot(sn *snapshot) {
	// The write and the agreed root arrive in either order, so the later of the two calls compares the roots.
	differs := sn.intact() && sn.isAgreed && sn.root != sn.agreed
	if differs && !sn.mayDiffer {
		sn.invalid = true
		s.out.Diverged = append(s.out.Diverged, Divergence{Index: sn.userIndex, Root: sn.root, Agreed: sn.agreed})
	}
}

// mayBeUnreadable reports whether a node of v0.15 has appeared since the snapshot was written in the form of this release.
func (s *snapshots) mayBeUnreadable(sn *snapshot) bool { return sn.exact && s.rollout.portable }

// offer returns the snapshot to send to a lagging member, or nil if none is suitable. The log must continue where the
// snapshot ends. If stuck is set, the leader cannot commit a root, so a forced snapshot is acceptable.
func (s *snapshots) offer(logFirst uint64, stuck bool) *snapshot {
	for _, sn := range slices.Backward(s.all) {
		lastResort := stuck && sn.forced && sn.intact()
		ready := sn.offerable() || lastResort
		if ready && !s.mayBeUnreadable(sn) && sn.index+1 >= logFirst {
			return sn
		}
	}
	return nil
}

// pins returns the index of the oldest snapshot that members may be fetching, and the index of the newest snapshot up
// to which a persistent log may be compacted. Each is zero if there is no such snapshot.
func (s *snapshots) pins() (fetched, saved uint64) {
	for _, sn := range s.all {
		if fetched == 0 && sn.inheritedFrom.IsZero() && s.active(sn) { // an inherited snapshot is never offered
			fetched = sn.index
		}
		if sn.replacesLog() {
			saved = sn.index
		}
	}
	return fetched, saved
}

// superseded reports whether a newer snapshot can replace snapshot i. A persistent log is compacted only up to an
// agreed or forced snapshot, so the newest of those must be kept. Unlike in replacesLog, an inherited snapshot does not matter,
// because it is always the oldest.
func (s *snapshots) superseded(i int) bool {
	return slices.ContainsFunc(s.all[i+1:], func(sn *snapshot) bool { return sn.intact() && (sn.isAgreed || sn.forced) })
}

// evictionCandidate returns the position of the snapshot to evict: the oldest, unless the log may depend on it.
func (s *snapshots) evictionCandidate() int {
	if !s.persistent || s.superseded(0) {
		return 0
	}
	return len(s.all) - 1
}

func (s *snapshots) drop(i int) {
	s.out.Drop = append(s.out.Drop, s.all[i].id)
	s.all = slices.Delete(s.all, i, i+1)
}

// leaveHistory drops all snapshots of the current history.
func (s *snapshots) leaveHistory() {
	for len(s.all) > 0 {
		s.drop(0)
	}
	s.loggedBytes, s.bytesAtMarker = 0, 0
}

// tick drops snapshots that no member needs.
func (s *snapshots) tick() {
	for i := 0; i < len(s.all); {
		maps.DeleteFunc(s.all[i].incomplete, func(_ id.PeerID, at time.Duration) bool { return s.now-at >= resumeTimeout })
		if s.obsolete(i) {
			s.drop(i)
		} else {
			i++
		}
	}
}

// obsolete reports whether neither a peer nor a restart of this member needs snapshot i.
func (s *snapshots) obsolete(i int) bool {
	switch sn := s.all[i]; {
	case !sn.written:
		return false
	case sn.invalid:
		return true
	case s.active(sn):
		return false
	default:
		return !s.persistent || s.superseded(i) // a restart needs a snapshot for the compacted part of the log
	}
}

// unusedTimeout is how long a member whose memory is full keeps a snapshot in memory that no member is fetching.
const unusedTimeout = 1500 * time.Millisecond

// dropUnused drops such snapshots, which keep all values that have been replaced since they were taken. If stalled is set, it
// also drops those that members are fetching.
func (s *snapshots) dropUnused(stalled bool) {
	for i, sn := range slices.Backward(s.all) {
		unused := len(sn.incomplete) == 0 && s.now-sn.lastUsed >= unusedTimeout
		// A snapshot on disk holds no memory, and a member may still be waiting for one that is not offerable yet.
		droppable := !s.persistent && sn.offerable()
		if droppable && (unused || stalled) {
			s.drop(i)
		}
	}
}

func (s *snapshots) idle() bool {
	return !slices.ContainsFunc(s.all, func(sn *snapshot) bool { return !sn.written || s.active(sn) })
}

// SnapshotWritten implements Engine.
func (r *Replica) SnapshotWritten(now time.Duration, marker uint64, root Root, mayDiffer bool) {
	r.advance(now)
	r.snapshots.onWritten(marker, root, mayDiffer)
}

// SnapshotUsed implements Engine.
func (r *Replica) SnapshotUsed(now time.Duration, marker uint64) {
	r.advance(now)
	if sn := r.snapshots.find(marker); sn != nil {
		sn.lastUsed = r.now
	}
}

// inheritedSnapshot identifies a snapshot of a parent of the current history. It also represents the current history at
// that index, because both have the same log up to there.
type inheritedSnapshot struct {
	history wire.HistoryID
	index   uint64
}

// inherit prepares the snapshots for a fork of history from. It keeps the newest snapshot from which the log can
// resume, marks it as inherited, and drops the others.
func (s *snapshots) inherit(from wire.HistoryID, conf *raftpb.ConfState) {
	keep := -1
	for i, sn := range s.all {
		if s.persistent && sn.intact() { // an inherited snapshot serves only restarts
			keep = i
		}
	}
	for i := range slices.Backward(s.all) {
		if i != keep {
			s.drop(i)
		}
	}
	for _, sn := range s.all {
		if sn.inheritedFrom.IsZero() {
			sn.inheritedFrom = from
		}
		sn.conf = conf
		sn.isAgreed = false
		sn.forced = false
	}
}

// inherited returns the inherited snapshot, or the zero value.
func (s *snapshots) inherited() (h inheritedSnapshot) {
	for _, sn := range s.all {
		if !sn.inheritedFrom.IsZero() {
			h = inheritedSnapshot{sn.inheritedFrom, sn.index}
		}
	}
	return h
}
