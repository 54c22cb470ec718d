package sim

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

func isSnapshotMarker(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && bytes.HasPrefix(e.Data, []byte{0, 1, 1})
}

// markerKeepingLog stores a fork as releases up to v0.8 do, with the snapshot markers of the parent history.
type markerKeepingLog struct{ logstore.Log }

func (l markerKeepingLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	b.Entries = slices.Clone(b.Entries)
	for i, e := range b.Entries {
		old, err := l.Entries(e.GetIndex(), e.GetIndex()+1, math.MaxUint64)
		if err != nil {
			return 0, false, err
		}
		if isSnapshotMarker(old[0]) {
			b.Entries[i] = old[0]
		}
	}
	return l.Log.Submit(b)
}

// storedLog returns a copy of the log on the disk of n.
func (f *fixture) storedLog(n *Node) logstore.Log {
	f.t.Helper()
	log, err := logstore.Memory().Open(GroupID, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, op := range n.disk.ops {
		op(log)
	}
	return log
}

// storedMarkers returns the number of snapshot markers in the log of n, which must not be compacted. It fails the test if
// a marker has two roots, because a member that has fetched the second snapshot stops at the first root.
func (f *fixture) storedMarkers(n *Node) (count int) {
	f.t.Helper()
	log := f.storedLog(n)
	last, err := log.LastIndex()
	if err != nil {
		f.t.Fatal(err)
	}
	entries, err := log.Entries(2, last+1, math.MaxUint64)
	if err != nil {
		f.t.Fatal(err)
	}
	hasRoot := make(map[uint64]bool)
	for _, e := range entries {
		if isSnapshotMarker(e) {
			count++
		}
		if payload, isRoot := bytes.CutPrefix(e.Data, []byte{0, 1, 2}); isRoot && e.GetType() == raftpb.EntryNormal {
			index, _ := binary.Uvarint(payload)
			if hasRoot[index] {
				f.t.Errorf("seed %d: the marker at index %d has two roots", f.seed, index)
			}
			hasRoot[index] = true
		}
	}
	return count
}

// recoverStopped forks the history on the disk of a stopped node.
func (f *fixture) recoverStopped(n *Node, keepMarkers bool) {
	f.t.Helper()
	var log logstore.Log = stoppedLog{f.storedLog(n), n.disk}
	if keepMarkers {
		log = markerKeepingLog{log}
	}
	o, err := core.OpenOffline(log, n.loadSnapshots(), f.Rng.Uint64(), nil)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := o.Fork(); err != nil {
		f.t.Fatal(err)
	}
}

// New members replay the log of a recovered group, which holds the snapshot roots of the parent history. They report no
// divergence for those roots, but do report one for the roots of the new history.
func TestDivergenceAfterRecovery(t *testing.T) {
	for name, keepMarkers := range map[string]bool{"this release": false, "earlier release": true} {
		t.Run("recovered by "+name, func(t *testing.T) {
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				cryptotest.SetGlobalRandom(t, seed)
				checkDivergenceAfterRecovery(emptyFixture(t, seed), keepMarkers)
			}
		})
	}
}

func checkDivergenceAfterRecovery(s *fixture, keepMarkers bool) {
	t := s.t
	snapshotDue := false
	s.Tune = func(c *core.Config) {
		smallLogs(c)
		c.KeepEntries, c.MaxLogEntries = 1000, 1000 // new members get the whole log
		c.SnapshotDue = func() bool { return snapshotDue }
	}
	takeSnapshots := func() {
		snapshotDue = true
		for range 5 {
			s.add(s.nodes[0], 5*time.Second)
			s.Run(time.Second)
		}
		snapshotDue = false
		s.Run(3 * time.Second)
	}
	for i := range 3 {
		s.Disks[i] = s.newDisk()
	}
	s.startVoters(3)
	takeSnapshots()
	for _, n := range s.nodes {
		s.Crash(n, false)
	}
	if s.storedMarkers(s.nodes[0]) == 0 {
		t.Fatalf("seed %d: the parent history has no markers", s.seed)
	}

	s.recoverStopped(s.nodes[0], keepMarkers)
	s.Start(0, core.Normal, 3)
	for i := 3; i < 5; i++ {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, 3)
	}
	awaitAgreement(t, s.World, 5)
	s.transferTo(s.nodes[3])
	s.Run(3 * time.Second)
	// A new member of an earlier release would report a divergence at each inherited marker.
	if n := s.storedMarkers(s.nodes[3]); (n > 0) != keepMarkers {
		t.Errorf("seed %d: a new member received %d markers", s.seed, n)
	}
	takeSnapshots()
	if s.Diverged > 0 {
		t.Fatalf("seed %d: %d divergences were reported for equal states", s.seed, s.Diverged)
	}

	s.nodes[4].Corrupt()
	takeSnapshots()
	if s.Diverged == 0 {
		t.Fatalf("seed %d: the snapshots of a corrupted member were not reported", s.seed)
	}
}

// No snapshot differs from its agreed root, wherever forks fall between markers and roots, and whether the members fork
// while they run or are stopped.
func TestForksReportNoDivergence(t *testing.T) {
	tune := func(c *core.Config) {
		compactEagerly(c)
		c.KeepEntries, c.MaxLogEntries = 1000, 1000
		c.SnapshotDue = func() bool { return true }
	}
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		for _, available := range []time.Duration{0, 3 * time.Second} {
			r, _, err := runForcedRecovery(t, seed, recoveryOptions{rough: true, tune: func(c *core.Config) {
				tune(c)
				c.AvailabilityFirst = available
			}})
			if err != nil || r.w.Diverged > 0 {
				t.Errorf("seed %d, availability after %v: %d divergences, error %v", seed, available, r.w.Diverged, err)
			}
		}
	}
}
