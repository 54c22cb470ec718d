package sim

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// disk is a simulated disk that holds a node's log. Synced writes survive a crash. A sync takes a random time, as on a
// busy disk, and covers all writes that were submitted before it started.
type disk struct {
	w           *World
	ops         []func(logstore.Log) // all writes so far, in order
	synced      int                  // number of ops that are synced
	open        *diskLog
	maxSyncTime time.Duration        // maximum of the random part of a sync
	minSyncTime time.Duration        // fixed part of a sync
	hungUntil   time.Duration        // no sync completes before this time
	snapshots   map[uint64]*snapshot // by name
	lastName    uint64               // name of the latest snapshot
	seen        []core.SeenStore     // the last core.Output.Seen
}

// newDisk returns an empty disk.
func (w *World) newDisk() *disk {
	return &disk{w: w, snapshots: make(map[uint64]*snapshot), maxSyncTime: time.Duration(1+w.Rng.IntN(40)) * time.Millisecond}
}

// setSyncTime makes each sync take the given time, plus or minus a quarter.
func (d *disk) setSyncTime(t time.Duration) { d.minSyncTime, d.maxSyncTime = t*3/4, t/2 }

// diskLog is the log of one incarnation: the contents of the disk at startup and all later writes.
type diskLog struct {
	logstore.Log // in-memory copy that serves reads
	disk         *disk
	node         *Node
	state        *raftpb.HardState
	seq          uint64
	due          uint64 // sequence number that the next sync will confirm
	syncing      bool
	syncedIndex  uint64 // see Node.durableIndex
}

// start opens the log for a new incarnation.
func (d *disk) start(n *Node) *diskLog {
	mem, err := logstore.Memory().Open(GroupID, nil)
	if err != nil {
		panic(err)
	}
	for _, op := range d.ops {
		op(mem)
	}
	l := &diskLog{Log: mem, disk: d, node: n}
	l.state, _, _ = mem.InitialState()
	l.syncedIndex, _ = mem.LastIndex()
	d.open = l
	return l
}

// crash discards a random suffix of the unsynced writes.
func (d *disk) crash() {
	kept := d.synced
	if lost := len(d.ops) - d.synced; lost > 0 {
		kept += d.w.Rng.IntN(lost + 1)
	}
	if d.w.Bugs.LoseSynced {
		kept = max(0, kept-1-d.w.Rng.IntN(3))
	}
	d.w.tracef("disk of %v keeps %d of %d writes, %d were synced", d.open.node, kept, len(d.ops), d.synced)
	d.ops, d.synced, d.open = d.ops[:kept:kept], kept, nil
}

func (l *diskLog) Images() logstore.Images { return durableImages{l.Log.Images()} }

// durableImages reports that snapshots survive the process. The simulator stores them itself.
type durableImages struct{ logstore.Images }

func (durableImages) Lasting() bool { return true }

// loadSnapshots returns the snapshots of earlier incarnations and registers them with n.
func (n *Node) loadSnapshots() (out []core.SavedSnapshot) {
	for _, name := range slices.Sorted(maps.Keys(n.disk.snapshots)) {
		s := n.disk.snapshots[name]
		state, err := core.DecodeState(s.engine)
		if err != nil {
			panic(err)
		}
		marker := uint64(len(out) + 1)
		n.snapshots[marker] = s
		n.diskNames[marker] = name
		out = append(out, core.SavedSnapshot{Marker: marker, State: state, Root: s.root})
	}
	return out
}

// saveSnapshot stores a snapshot under a new name if the node has a disk.
func (n *Node) saveSnapshot(marker uint64, s *snapshot) {
	if n.disk != nil {
		n.diskNames[marker] = n.disk.store(s)
	}
}

// store stores a snapshot and returns its name. As in package transfer, names are never reused, because a member that
// joins again may fetch a snapshot while its earlier copy awaits deletion.
func (d *disk) store(s *snapshot) uint64 {
	d.lastName++
	d.snapshots[d.lastName] = s
	return d.lastName
}

// deleteSnapshot removes the snapshot of a marker from the disk.
func (n *Node) deleteSnapshot(marker uint64) {
	if name, ok := n.diskNames[marker]; ok && n.disk != nil {
		delete(n.disk.snapshots, name)
		delete(n.diskNames, marker)
	}
}

func (l *diskLog) Compact(upTo uint64) error {
	l.disk.ops = append(l.disk.ops, func(m logstore.Log) { m.Compact(upTo) })
	return l.Log.Compact(upTo)
}

func (l *diskLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	if _, _, err := l.Log.Submit(b); err != nil {
		return 0, false, err
	}
	d := l.disk
	if d.w.OnWrite != nil {
		d.w.OnWrite(l.node, b)
	}
	d.ops = append(d.ops, func(m logstore.Log) { m.Submit(b) })
	l.seq++
	lazy := b.Begin == nil && b.Record == nil && len(b.Entries) == 0
	if b.State != nil {
		lazy = lazy && b.State.GetTerm() == l.state.GetTerm() && b.State.GetVote() == l.state.GetVote()
		l.state = b.State
	}
	if lazy || d.w.Bugs.DurableTooEarly {
		return l.seq, true, nil
	}
	l.due = l.seq
	l.sync()
	return l.seq, false, nil
}

// sync starts a sync. If a sync is in progress, the next sync starts when it completes.
func (l *diskLog) sync() {
	if l.syncing {
		return
	}
	l.syncing = true
	d := l.disk
	n, seq := len(d.ops), l.due
	last, _ := l.LastIndex()
	var complete func()
	complete = func() {
		if d.open != l || !l.node.Alive {
			return // the node has crashed
		}
		if d.hungUntil > d.w.now {
			d.w.After(d.hungUntil-d.w.now, complete)
			return
		}
		l.syncing = false
		d.synced, l.syncedIndex = n, last
		l.node.do(func() { l.node.eng.Persisted(l.node.clock(), seq, nil) })
		if l.due > seq {
			l.sync()
		}
	}
	d.w.After(time.Millisecond+d.minSyncTime+time.Duration(d.w.Rng.Int64N(int64(d.maxSyncTime))), complete)
}

// HangDisk makes a node's disk accept writes but confirm none for d.
func (w *World) HangDisk(index int, d time.Duration) {
	w.tracef("disk of n%d hangs for %v", index, d)
	w.Disks[index].hungUntil = w.now + d
}

// hungRecently reports whether the disk hangs, or hung within the given time.
func (d *disk) hungRecently(within time.Duration) bool {
	return d.hungUntil > 0 && d.w.now-d.hungUntil < within
}

// Disks selects which nodes of a scenario have a disk.
type Disks uint8

const (
	NoDisks Disks = iota
	SomeDisks
	AllDisks
)

// assignDisk gives a node a disk if s.Disks calls for it.
func (s *Scenario) assignDisk(index int) {
	w := s.World
	if s.Disks == AllDisks || s.Disks == SomeDisks && w.Rng.IntN(2) == 0 {
		w.Disks[index] = w.newDisk()
	}
}

// wipe gives the node an empty disk for its next incarnation.
func (n *Node) wipe() {
	n.disk = nil
	n.w.Disks[n.Index] = n.w.newDisk()
}

// wipe erases the disk of a node that looks dispensable.
func (s *Scenario) wipe(n *Node) {
	s.wipedInChange = s.wipedInChange || len(s.World.voterSets()) > 1
	n.wipe()
}

// crashWithDisk crashes a durable node, which is safe regardless of the other members. If all nodes are durable, it
// sometimes crashes all of them at once. Occasionally the disk is lost too, under the same condition as the crash of a
// volatile node.
func (s *Scenario) crashWithDisk(x *Node) {
	w := s.World
	victims := []*Node{x}
	switch {
	case s.Disks == AllDisks && w.Rng.IntN(4) == 0:
		victims = slices.Clone(w.nodes)
		s.Stats.Blackouts++
	case w.Rng.IntN(8) == 0 && s.mayCrash(x):
		s.Stats.Wiped++
		s.wipe(x)
	}
	for _, n := range victims {
		if !n.Alive {
			continue
		}
		s.Stats.Crashes++
		w.Crash(n, w.Rng.IntN(3) == 0)
		w.After(time.Duration(50+w.Rng.IntN(20000))*time.Millisecond, func() { s.restart(n) })
	}
}

// shutDown shuts a node down gracefully and restarts it later. The node remains a member.
func (s *Scenario) shutDown(n *Node) {
	w := s.World
	s.Stats.Closes++
	n.closing = true
	w.tracef("%v closes", n)
	n.do(func() { n.eng.Shutdown(n.clock()) })
	var wait func()
	wait = func() {
		switch {
		case !n.Alive:
		case !n.Left:
			w.After(50*time.Millisecond, wait)
		default:
			n.disk.synced = len(n.disk.ops)
			w.Crash(n, false)
			w.After(time.Duration(50+w.Rng.IntN(3000))*time.Millisecond, func() { s.restart(n) })
		}
	}
	wait()
}
