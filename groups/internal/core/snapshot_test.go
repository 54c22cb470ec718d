package core

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// ids returns the IDs of all snapshots.
func (s *snapshots) ids() (out []uint64) {
	for _, sn := range s.all {
		out = append(out, sn.id)
	}
	return out
}

// A new snapshot evicts the oldest, unless a persistent log depends on the oldest and no newer snapshot can replace it.
func TestSnapshotsAreReplaced(t *testing.T) {
	t.Parallel()
	for _, persistent := range []bool{false, true} {
		s := &snapshots{env: newEnv(), persistent: persistent}
		for index := range uint64(3) {
			s.add(snapshot{index: 10 * (index + 1)})
			if index == 0 {
				s.onWritten(1, Root{1}, false)
				s.agree(10, Root{1})
			}
		}
		want := []uint64{2, 3}
		if persistent {
			want = []uint64{1, 3}
		}
		expect(t, "snapshots", s.ids(), want)
		s.onWritten(3, Root{3}, false)
		s.agree(30, Root{3})
		if fetched, saved := s.pins(); persistent && fetched != 10 || saved != 30 {
			t.Errorf("pins() = %d, %d", fetched, saved)
		}
		s.now = snapshotTTL
		s.tick()
		if persistent {
			want = []uint64{3}
		} else {
			want = []uint64{2} // still being written
		}
		expect(t, "snapshots after their last use", s.ids(), want)
		if s.idle() != persistent {
			t.Errorf("idle %v, with snapshots %v", s.idle(), s.ids())
		}
	}
}

// A member that follows a fork keeps the snapshot that its compacted log depends on, even if the new history agrees on
// another root for that marker.
func TestInheritedSnapshotStays(t *testing.T) {
	t.Parallel()
	s := &snapshots{env: newEnv(), persistent: true}
	s.add(snapshot{index: 10})
	s.onWritten(1, Root{1}, false)
	s.agree(10, Root{1})
	s.inherit(wire.HistoryID{1}, &raftpb.ConfState{Voters: []uint64{1}})
	s.agree(10, Root{2})
	s.now = snapshotTTL
	s.tick()
	expect(t, "snapshots", s.ids(), []uint64{1})
	expect(t, "divergences", len(s.out.Diverged), 0)
}

// A snapshot is offered if it is agreed and the log continues from it.
func TestOfferedSnapshot(t *testing.T) {
	t.Parallel()
	conf := &raftpb.ConfState{Voters: []uint64{1, 2}}
	for name, x := range map[string]struct {
		first  uint64
		forced bool
		agreed bool
		alone  bool
		want   bool
	}{
		"suitable":                 {first: 11, agreed: true, want: true},
		"not agreed":               {first: 11},
		"log compacted past it":    {first: 12, agreed: true},
		"forced, with a quorum":    {first: 11, forced: true},
		"forced, without a quorum": {first: 11, forced: true, alone: true, want: true},
	} {
		s := &snapshots{env: newEnv()}
		s.add(snapshot{index: 10, conf: conf, forced: x.forced})
		s.onWritten(1, Root{1}, false)
		if x.agreed {
			s.agree(10, Root{1})
		}
		if got := s.offer(x.first, x.alone) != nil; got != x.want {
			t.Errorf("%s: offered %v", name, got)
		}
	}
}

// A receiver must not take the root of a snapshot for the agreed one if the log has another.
func TestSnapshotWithOtherRoot(t *testing.T) {
	t.Parallel()
	type outcome struct{ diverged, offered, unverifiable bool }
	for name, x := range map[string]struct {
		root      Root
		mayDiffer bool
		want      outcome
	}{
		"agreed root":               {Root{1}, true, outcome{offered: true}},
		"other root, may differ":    {Root{2}, true, outcome{offered: true, unverifiable: true}},
		"other root, must be equal": {Root{2}, false, outcome{diverged: true}},
	} {
		s := &snapshots{env: newEnv()}
		s.add(snapshot{index: 10})
		s.onWritten(1, x.root, x.mayDiffer)
		s.agree(10, Root{1})
		sn := s.offer(11, false)
		expect(t, name, outcome{len(s.out.Diverged) > 0, sn != nil, sn != nil && sn.unverifiable()}, x.want)
	}
}

// A sent snapshot times out if its receiver does not report soon or makes no progress for a long time.
func TestSentSnapshotTimesOut(t *testing.T) {
	t.Parallel()
	v := &newBareReplica().sender
	pending := map[uint64]uint64{2: 10, 3: 10}
	expect(t, "expired immediately", v.expire(pending), []uint64(nil))
	if !v.recordProgress(&wire.Fetching{Member: 3, Index: 10, Done: 1, Total: 9}) || v.recordProgress(&wire.Fetching{Member: 3, Index: 11}) || v.recordProgress(&wire.Fetching{Member: 4, Index: 10}) {
		t.Error("recordProgress must accept exactly the reports for sent snapshots")
	}
	v.now = snapshotReportTimeout + time.Second
	expect(t, "expired without a report", v.expire(pending), []uint64{2})
	delete(pending, 2)
	v.recordProgress(&wire.Fetching{Member: 3, Index: 10, Done: 2, Total: 9})
	v.now += snapshotProgressTimeout
	expect(t, "expired with progress", v.expire(pending), []uint64(nil))
	v.recordProgress(&wire.Fetching{Member: 3, Index: 10, Done: 2, Total: 9})
	v.now += time.Second
	expect(t, "expired without progress", v.expire(pending), []uint64{3})
	v.expire(pending)
	v.expire(nil)
	if !v.idle() {
		t.Errorf("sent = %v after all members installed their snapshots", v.sent)
	}
}

// A failed fetch is retried with exponential backoff. An installed snapshot is verified against the root in the log.
func TestFetchBackoffAndVerification(t *testing.T) {
	t.Parallel()
	f := &newBareReplica().fetcher
	m := &raftpb.Message{}
	for _, backoff := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		f.start(m, Root{1}, false)
		if f.idle() || f.out.Fetch.ID != f.lastID {
			t.Fatalf("Output.Fetch = %+v", f.out.Fetch)
		}
		f.backOff("no space")
		expect(t, "backoff", f.notBefore-f.now, backoff*time.Second)
		if *f.out.Fetch != (Fetch{}) {
			t.Fatalf("Output.Fetch = %+v after a failure", f.out.Fetch)
		}
	}
	f.start(m, Root{1}, false)
	f.lastReport = f.now
	for _, done := range []int64{10, 10, 100} {
		if f.progress(done, 100) != (done == 100) {
			t.Errorf("progress(%d, 100): want a report only on completion", done)
		}
	}
	f.state = &State{Index: 20}
	f.reset(true)
	if f.idle() || !f.verifyRoot(19, Root{2}) || f.verifyRoot(20, Root{2}) || !f.verifyRoot(20, Root{1}) || !f.idle() {
		t.Errorf("wrong result of root verification: %+v", f)
	}
	f.start(m, Root{1}, false)
	if f.id != 9 {
		t.Errorf("fetch ID = %d, want 9", f.id)
	}
	f.leaveHistory()
	if !f.idle() || f.notBefore != 0 || f.lastID != 9 {
		t.Errorf("after leaving the history: %+v", f)
	}
}
