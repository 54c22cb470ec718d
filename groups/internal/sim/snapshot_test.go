package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// smallLogs configures engines to take snapshots and compact their logs after a few entries.
func smallLogs(c *core.Config) {
	c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 3, 6, 1<<20
	c.VolatileRemoval = time.Minute
}

// compactedWorld returns a world of n members that have executed 40 calls and compacted their logs.
func compactedWorld(t *testing.T, n int) *World {
	t.Helper()
	w := New(7, Network{Delay: time.Millisecond})
	w.Tune = smallLogs
	w.EnableTrace()
	for i := range n {
		w.Start(i, core.Normal, 1)
	}
	await(t, w, 20*time.Second, "a group", w.Converged)
	voters := func() bool { return leader(w) != nil && leader(w).Status.Voters >= min(n, 3) }
	await(t, w, 20*time.Second, "voters", voters)
	executeCalls(t, w, 0, 40)
	w.Run(3 * time.Second)
	for _, x := range w.Nodes() {
		if !x.Status.LogCompacted {
			t.Fatalf("%v has not compacted its log: %d to %d", x, x.Status.LogFirst, x.Status.LogLast)
		}
	}
	return w
}

func await(t *testing.T, w *World, d time.Duration, what string, cond func() bool) {
	t.Helper()
	if !w.Until(d, cond) {
		trace := w.Trace()
		for _, line := range trace[max(0, len(trace)-80):] {
			t.Log(line)
		}
		t.Fatalf("timed out waiting for %s after %v, at %v", what, d, w.Now())
	}
}

// executeCalls executes the calls from+1 through to on the leader, one at a time.
func executeCalls(t *testing.T, w *World, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		o := &Op{ID: i + 1, Register: "x", Call: fmt.Sprintf("%d:a x 1", i+1)}
		w.Submit(leader(w), o, nil)
		await(t, w, 20*time.Second, "outcome", func() bool { return o.Done })
		if !o.OK || o.Result != fmt.Sprint(i+1) {
			t.Fatalf("%v: ok=%v result=%q", o, o.OK, o.Result)
		}
	}
}

func leader(w *World) *Node {
	for _, n := range w.Nodes() {
		if n.Alive && n.Status != nil && n.Status.Role == core.RoleLeader && n.Status.Online {
			return n
		}
	}
	return nil
}

// awaitAgreement checks that all running nodes end up with the same n calls.
func awaitAgreement(t *testing.T, w *World, n int) {
	t.Helper()
	await(t, w, 60*time.Second, "agreement", func() bool {
		for _, x := range w.Nodes() {
			if x.Alive && (len(x.Log) != n || x.Status == nil || !x.Status.Online) {
				return false
			}
		}
		return true
	})
	for _, x := range w.Nodes() {
		if x.Fatal != nil {
			t.Fatalf("%v: %v", x, x.Fatal)
		}
		if x.Alive && x.State["x"] != fmt.Sprint(n) {
			t.Fatalf("%v has %v after %d calls", x, x.State, n)
		}
	}
}

// A new member installs the stored snapshot from before its addition, and restarts from it.
func TestNewMemberUsesStoredSnapshot(t *testing.T) {
	t.Parallel()
	s := emptyFixture(t, 1)
	s.Tune = func(c *core.Config) { smallLogs(c); c.KeepEntries, c.MaxLogEntries = 3, 30 }
	for i := range 3 {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, 3)
	}
	s.within(20*time.Second, "three voters", func() bool { return s.Converged() && s.leader().Status.Voters == 3 })
	executeCalls(t, s.World, 0, 40)
	s.Run(time.Minute)
	listed := false
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		if m, ok := m.(*wire.Raft); ok {
			listed = listed || len(m.Msg.GetSnapshot().GetMetadata().GetConfState().GetLearners()) > 0
		}
		return true
	}
	s.Disks[3] = s.newDisk()
	n := s.Start(3, core.Normal, 3)
	awaitAgreement(t, s.World, 40)
	if s.Installed != 1 || listed {
		t.Errorf("%d snapshots were installed; the snapshot lists the member: %v", s.Installed, listed)
	}
	s.Run(time.Second)
	s.Crash(n, false)
	s.Start(3, core.Normal, 3)
	executeCalls(t, s.World, 40, 100) // all members must agree on the next snapshots
	awaitAgreement(t, s.World, 100)
}

// Each member that joins after compaction receives a snapshot.
func TestNewMembersGetSnapshots(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 3)
	for i := 3; i < 6; i++ {
		n := w.Start(i, core.Normal, joinOnly)
		await(t, w, 10*time.Second, "the new member", w.Converged)
		if n.Log == nil || w.Installed != i-2 {
			t.Fatalf("%d snapshots installed", w.Installed)
		}
	}
	executeCalls(t, w, 40, 50)
	awaitAgreement(t, w, 50)
}

// A lost snapshot message is resent. On its own, the raft library would never send anything to that member again.
//
// defects: 18
func TestLostSnapshotIsSentAgain(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 3)
	lost := 0
	w.Filter = func(_, _ *Node, m wire.Message) bool {
		if raft, ok := m.(*wire.Raft); ok && raft.Msg.GetType() == raftpb.MsgSnap && lost < 3 {
			lost++
			return false
		}
		return true
	}
	w.Start(3, core.Normal, joinOnly)
	await(t, w, 60*time.Second, "the new member", w.Converged)
	if lost < 3 {
		t.Fatalf("%d snapshots were lost", lost)
	}
	awaitAgreement(t, w, 40)
}

// A durable member that restarts during a snapshot transfer receives the snapshot again immediately, and stays offline
// until it has the state.
func TestRestartDuringFetch(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 3)
	w.Disks[3] = w.newDisk()
	n := w.Start(3, core.Normal, joinOnly)
	await(t, w, 20*time.Second, "fetch", func() bool { return n.Status != nil && n.Status.Fetch != nil })
	w.Run(10 * time.Millisecond) // the leader learns of the transfer
	w.Crash(n, false)
	n = w.Start(3, core.Normal, joinOnly)
	await(t, w, 15*time.Second, "the new member", func() bool { return n.Status.Online })
	if len(n.Log) != 40 {
		t.Fatalf("the member is online with %d of 40 commands", len(n.Log))
	}
	awaitAgreement(t, w, 40)
}

// A snapshot transfer stays valid if the leader changes while it is in progress.
func TestLeaderChangesDuringFetch(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 5)
	n := w.Start(5, core.Normal, joinOnly)
	await(t, w, 20*time.Second, "fetch", func() bool { return n.Status != nil && n.Status.Fetch != nil })
	w.Crash(leader(w), false)
	await(t, w, 30*time.Second, "new leader", func() bool { return leader(w) != nil })
	executeCalls(t, w, 40, 45)
	awaitAgreement(t, w, 45)
}

// A voter lags behind the compacted log, and another voter crashes. Every quorum then needs the lagging voter,
// including the quorum that commits a snapshot marker. The leader therefore sends a snapshot that no other member has
// confirmed.
func TestLaggingVoterIsNeededForQuorum(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 3)
	l := leader(w)
	var late, dead *Node
	for _, n := range w.Nodes() {
		switch {
		case n == l:
		case late == nil:
			late = n
		default:
			dead = n
		}
	}
	for _, n := range w.Nodes() {
		if n != late {
			w.Block(n.Index, late.Index)
			w.Block(late.Index, n.Index)
		}
	}
	executeCalls(t, w, 40, 80)
	w.Run(3 * time.Second)
	w.Crash(dead, false)
	w.Run(time.Second)
	w.Heal()
	await(t, w, 30*time.Second, "snapshot", func() bool { return w.Installed > 0 })
	await(t, w, 30*time.Second, "leader", func() bool { return leader(w) != nil })
	executeCalls(t, w, 80, 85)
	awaitAgreement(t, w, 85)
}

// A lagging member has a call in flight that is covered by the snapshot that it fetches. The call completes with an
// unknown outcome, and the member continues to use its session.
func TestCallsInsideSnapshot(t *testing.T) {
	t.Parallel()
	w := compactedWorld(t, 3)
	var n *Node
	for _, x := range w.Nodes() {
		if x != leader(w) {
			n = x
		}
	}
	w.Filter = func(_, to *Node, m wire.Message) bool {
		raft, ok := m.(*wire.Raft)
		return to != n || !ok || raft.Msg.GetType() != raftpb.MsgApp
	}
	o := &Op{ID: 41, Register: "x", Call: "41:a x 1"}
	w.Submit(n, o, nil)
	await(t, w, time.Second, "call in the log", func() bool { return len(leader(w).Log) == 41 })
	for i := range w.Nodes() {
		if i != n.Index {
			w.Block(i, n.Index)
			w.Block(n.Index, i)
		}
	}
	executeCalls(t, w, 41, 80)
	w.Run(3 * time.Second)
	w.Filter = nil
	w.Heal()
	await(t, w, 30*time.Second, "outcome", func() bool { return o.Done })
	if o.OK || !o.Unknown {
		t.Fatalf("%v: ok=%v maybe=%v", o, o.OK, o.Unknown)
	}
	next := &Op{ID: 81, Register: "x", Call: "81:a x 1"}
	w.Submit(n, next, nil)
	await(t, w, 30*time.Second, "next call", func() bool { return next.Done })
	if !next.OK || next.Result != "81" {
		t.Fatalf("%v: ok=%v result=%s", next, next.OK, next.Result)
	}
	awaitAgreement(t, w, 81)
}

// A node whose snapshots diverge is reported and does not harm the other nodes.
func TestDivergentSnapshotsDoNoHarm(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	diverged, installed := 0, 0
	for seed := uint64(1); seed <= sample(20); seed++ {
		s, err := runSeed(t, seed, Bugs{DivergentSnapshots: true}, false, time.Minute)
		if err != nil && !errors.Is(err, errQuorumLost) {
			t.Errorf("seed %d: %v", seed, err)
		}
		diverged += s.World.Diverged
		installed += s.World.Installed
	}
	if manySeeds() && (diverged == 0 || installed == 0) {
		t.Errorf("%d snapshots diverged, %d snapshots were installed", diverged, installed)
	}
}

// While a new member fetches a snapshot, the group compacts the entries that follow it. The leader immediately sends a
// newer snapshot.
func TestCompactionDuringFetch(t *testing.T) {
	w := compactedWorld(t, 3)
	n := w.Start(3, core.Normal, joinOnly)
	await(t, w, 10*time.Second, "fetch", func() bool { return n.Status.Fetch != nil })
	n.Pause(2 * time.Second) // the duration of the fetch is random
	executeCalls(t, w, 40, 200)
	await(t, w, 10*time.Second, "state", func() bool { return w.Installed > 0 })
	await(t, w, 2*time.Second, "later state", func() bool { return n.Status.Fetch != nil })
	awaitAgreement(t, w, 200)
}
