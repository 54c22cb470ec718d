package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A member that lacks what the others have cut from their logs gets a snapshot. It comes about in these steps:
//
//  1. The library asks the leader for a snapshot, see raftStorage. If there is none that fits, the leader puts a marker
//     into the log (markers.plan).
//  2. Every member takes a view of its state machine at the marker (markers.take), and writes it out as a snapshot:
//     chunks, and a manifest with their hashes and the engine's own state. The root is the hash of the manifest. The
//     driver says with SnapshotWritten that this is done.
//  3. The leader puts the root of its snapshot into the log (markers.plan). Members whose snapshot has another root do
//     not serve it, and say so (snapshots.agree): their machines differ, or do not write equal states as equal bytes.
//  4. The leader sends the snapshot, again by raftStorage: a position, a configuration, and the root for the state. It
//     watches what becomes of it (receivers).
//  5. The receiver holds the message back (fetching.onSnapshot) while its driver fetches chunks with that root from any
//     members, see Output.Fetch and Fetched. Then it lets the library have the message (fetching.step). The library wants
//     the snapshot in the log, and with that the state takes effect (fetching.install).
//  6. In the log behind the marker it finds the root that the group agreed on, and compares (fetching.agree).
//
// Example: d joins a, b and c, which b leads and which have cut their logs (testdata/example_snapshots.txt).
//
//	b          log       add d, and a marker, say entry 21, since d will need a snapshot
//	a, b, c    each writes its state as of entry 21
//	b          log       the root of b's snapshot; a and c compare theirs
//	b -> d     MsgSnap   entry 21, the members, the root
//	d -> b     Fetching  how far d is, every second, while its driver fetches from a, b and c
//	d          begins its log at 21, with the machine that was read in
//	b -> d     MsgApp    what follows, in which d finds the root again
//
// If MsgSnap is lost b hears nothing of d for five seconds and sends it again, and so it does if the fetch makes no
// progress for 30 s, as while a large state is read in. b sends the newest snapshot then; d continues with the one that it
// has begun to fetch, as long as b's log was not cut behind that. The same holds if the connection breaks or b dies. If
// the fetch fails d reports it and waits, from 1 to 30 s, before it begins another one.
//
// Steps 1 to 3 are in marker.go, 1 and 4 in send.go, 5 and 6 in fetch.go. This file has the snapshots of one member.
// The driver writes, serves and fetches them in package transfer.
//
// One case needs another way: a voter that lacks what was cut may be needed for the majority that commits a marker.
// Then the leader takes a view of its own, where it happens to be, and sends that; there is no member to agree with,
// and no other one to fetch from.
//
// Snapshots are dropped some time after the last use.

// Root stands for the state at a marker: the hash of the manifest of its snapshot.
type Root = id.ID

// Marker asks the driver for a snapshot: of a view taken right after the run that carries it, when all before is
// applied.
type Marker struct {
	ID    uint64 // names the snapshot between engine and driver
	Index uint64 // raft index
	Chunk int    // bytes of each chunk but the last
	State []byte // the engine's part, an encoded State
}

// Divergence says that this member's state at a marker has another root than the group agreed on.
type Divergence struct {
	Index        Index // user index at the marker
	Root, Agreed Root
}

const (
	snapshotsMost = 2                // that a member keeps
	snapshotLease = 10 * time.Second // after its last use a snapshot is dropped
)

// snapshot is what this member knows of the state at one marker.
type snapshot struct {
	id       uint64            // between engine and driver, see Marker
	index    uint64            // raft index of the marker
	term     uint64            // of that entry
	user     Index             // commands that it contains
	logged   int64             // snapshots.logged at the marker
	conf     *raftpb.ConfState // members as of there
	root     Root              // zero before it is written, or if it could not be
	written  bool              // the driver has said how it went
	useless  bool              // could not be written, or is not what the group agreed on
	agreed   Root              // what the log says, if isAgreed
	isAgreed bool
	proposed uint64         // term in which this member proposed its root, zero if it has not
	forced   bool           // taken by this member alone
	replaces bool           // it displaced a snapshot that was still being written
	of       wire.HistoryID // not zero: inherited from that history. It serves the next life of this member only
	used     time.Duration  // last time that a member needed it
	fetched  time.Duration  // last time that a member said it is fetching it or reading it in, zero if none has
}

func (sn *snapshot) offerable() bool { return sn.written && sn.isAgreed && !sn.useless }

// snapshots is the snapshots that this member has, for members that lack the state, and for the next life of a log that
// outlives the process.
type snapshots struct {
	*env
	lasting bool        // snapshots outlive the process; then the newest that the group agreed on stays, needed or not
	all     []*snapshot // oldest first
	last    uint64      // id of the latest; none is used twice
	logged  int64       // bytes of committed commands since this member started, joined, or installed a snapshot
	marked  int64       // logged at the latest marker, even if this member has no snapshot of it
}

// newID returns the id of the next snapshot.
func (s *snapshots) newID() uint64 {
	s.last++
	return s.last
}

// add takes in a snapshot, in the place of another one if there are too many.
func (s *snapshots) add(sn snapshot) *snapshot {
	if len(s.all) >= snapshotsMost {
		i := s.leastNeeded()
		sn.replaces = !s.all[i].written
		s.drop(i)
	}
	sn.id, sn.used, sn.logged = s.newID(), s.now, s.logged
	s.all = append(s.all, &sn)
	return &sn
}

// starved reports whether another snapshot would abort the write of a durable snapshot for the second time in a row.
// The member must skip the marker then. Otherwise a member that writes more slowly than the leader would never finish
// a snapshot, and never compact its log.
func (s *snapshots) starved() bool {
	if !s.lasting || len(s.all) < snapshotsMost {
		return false
	}
	sn := s.all[s.leastNeeded()]
	return !sn.written && sn.replaces
}

// restore takes in a snapshot that has its id already.
func (s *snapshots) restore(sn snapshot) { s.all = append(s.all, &sn) }

// find returns the snapshot with an id, nil if there is none.
func (s *snapshots) find(id uint64) *snapshot {
	for _, sn := range s.all {
		if sn.id == id {
			return sn
		}
	}
	return nil
}

// use notes that a member needs the snapshot of the marker at a raft index.
func (s *snapshots) use(index uint64) {
	for _, sn := range s.all {
		if sn.index == index {
			sn.used = s.now
		}
	}
}

// isFetched notes that a member fetches the snapshot of the marker at a raft index, or reads it in.
func (s *snapshots) isFetched(index uint64) {
	s.use(index)
	for _, sn := range s.all {
		if sn.index == index {
			sn.fetched = s.now
		}
	}
}

// leased reports whether a snapshot is being written or was used a short while ago.
func (s *snapshots) leased(sn *snapshot) bool {
	return !sn.useless && (!sn.written || s.now-sn.used < snapshotLease)
}

// written notes the root of a snapshot, zero if it could not be written. One that was dropped before the driver came to
// take it is dropped again.
func (s *snapshots) written(id uint64, root Root) {
	sn := s.find(id)
	if sn == nil {
		s.out.Drop = append(s.out.Drop, id)
	} else if !sn.written {
		sn.written, sn.useless = true, root == Root{}
		sn.root, sn.used = root, s.now
		s.compare(sn)
		s.statusChanged()
	}
}

// agree notes the root that the group gives the marker at a raft index: the first one in the log counts. An inherited
// snapshot is not meant: it names the history before, so its root is another one although the state is the same.
func (s *snapshots) agree(index uint64, root Root) {
	for _, sn := range s.all {
		if sn.index == index && !sn.isAgreed && !sn.forced && sn.of.IsZero() {
			sn.agreed, sn.isAgreed = root, true
			s.compare(sn)
		}
	}
}

// compare looks whether a snapshot is what the group agreed on. One that could not be written says nothing.
func (s *snapshots) compare(sn *snapshot) {
	if sn.written && !sn.useless && sn.isAgreed && sn.root != sn.agreed {
		sn.useless = true
		s.out.Diverged = append(s.out.Diverged, Divergence{Index: sn.user, Root: sn.root, Agreed: sn.agreed})
	}
}

// offer returns the snapshot to give to a member that needs one, nil if none fits: all members must be part of its
// configuration, since a member ignores a snapshot that does not know it, and the log must continue where it ends.
// alone says that this leader can reach no agreement with others, so that a snapshot of its own will do.
func (s *snapshots) offer(logFirst uint64, conf *raftpb.ConfState, alone bool) *snapshot {
	for _, sn := range slices.Backward(s.all) {
		ready := sn.offerable() || sn.forced && sn.written && !sn.useless && alone
		if ready && sn.index+1 >= logFirst && covers(sn.conf, conf) {
			return sn
		}
	}
	return nil
}

// pins returns the oldest marker that members may be fetching, and the newest behind which a log that outlives the
// process can be cut, zeros if there is none.
func (s *snapshots) pins() (fetched, saved uint64) {
	for _, sn := range s.all {
		if fetched == 0 && sn.of.IsZero() && s.leased(sn) {
			fetched = sn.index
		}
		if sn.written && !sn.useless && (sn.isAgreed || sn.forced || !sn.of.IsZero()) {
			saved = sn.index
		}
	}
	return fetched, saved
}

// superseded reports whether there is a newer snapshot that does all that a snapshot is there for. If snapshots outlive
// the process the log is cut only behind one that the group agreed on, so the newest of those must stay.
func (s *snapshots) superseded(i int) bool {
	for _, sn := range s.all[i+1:] {
		if sn.written && !sn.useless && (sn.isAgreed || sn.forced) {
			return true
		}
	}
	return false
}

// leastNeeded returns which snapshot goes when there are too many: the oldest, unless the log may be cut behind it.
func (s *snapshots) leastNeeded() int {
	if !s.lasting || s.superseded(0) {
		return 0
	}
	return len(s.all) - 1
}

func (s *snapshots) drop(i int) {
	s.out.Drop = append(s.out.Drop, s.all[i].id)
	s.all = slices.Delete(s.all, i, i+1)
}

// leave drops all snapshots, with the history that they are of.
func (s *snapshots) leave() {
	for len(s.all) > 0 {
		s.drop(0)
	}
	s.logged, s.marked = 0, 0
}

// tick drops snapshots that no member needs.
func (s *snapshots) tick() {
	for i := 0; i < len(s.all); {
		if sn := s.all[i]; sn.written && (sn.useless || !s.leased(sn) && (!s.lasting || s.superseded(i))) {
			s.drop(i)
		} else {
			i++
		}
	}
}

func (s *snapshots) idle() bool {
	return !slices.ContainsFunc(s.all, func(sn *snapshot) bool { return !sn.written || s.leased(sn) })
}

// SnapshotWritten says that the snapshot of a marker was written, or, with a zero root, that it could not be.
func (r *Replica) SnapshotWritten(now time.Duration, marker uint64, root Root) {
	r.advance(now)
	r.snapshots.written(marker, root)
}

// SnapshotUsed says that a member fetches from the snapshot of a marker.
func (r *Replica) SnapshotUsed(now time.Duration, marker uint64) {
	r.advance(now)
	if sn := r.snapshots.find(marker); sn != nil {
		sn.used = r.now
	}
}

// inheritedSnapshot is a snapshot of a history from which the present one was forked off by this member. It stands for
// the state of the present one at the same index, since the log up to there is the same.
type inheritedSnapshot struct {
	of    wire.HistoryID
	index uint64
}

// handDown gives up the snapshots of a history that is left for one that is forked off from it, but for the newest from
// which the log can be resumed: that stays, as an inherited snapshot.
func (s *snapshots) handDown(from wire.HistoryID, conf *raftpb.ConfState) {
	keep := -1
	for i, sn := range s.all {
		if s.lasting && sn.written && !sn.useless {
			keep = i
		}
	}
	for i := len(s.all) - 1; i >= 0; i-- {
		if i != keep {
			s.drop(i)
		}
	}
	for _, sn := range s.all {
		if sn.of.IsZero() {
			sn.of = from
		}
		sn.conf, sn.isAgreed, sn.forced = conf, false, false
	}
}

// inherited returns the inherited snapshot, zero if there is none.
func (s *snapshots) inherited() (h inheritedSnapshot) {
	for _, sn := range s.all {
		if !sn.of.IsZero() {
			h = inheritedSnapshot{sn.of, sn.index}
		}
	}
	return h
}
