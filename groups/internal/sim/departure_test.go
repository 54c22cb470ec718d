package sim

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// One of two durable members leaves permanently, and the other crashes right afterward. The remaining member continues
// alone after its restart, because a departure is confirmed only once the remaining member has persisted it.
func TestLastOfTwoContinuesAfterCrash(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds), sample(150)); seed++ {
		if err := runLastOfTwo(t, seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func runLastOfTwo(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	for i := range 2 {
		w.Disks[i] = w.newDisk()
		w.Start(i, core.Normal, 1)
	}
	if !w.Until(20*time.Second, func() bool { return w.Converged() && w.nodes[0].Status.Voters == 2 && w.nodes[1].Status.Voters == 2 }) {
		return fmt.Errorf("the group did not form")
	}
	w.Run(time.Duration(w.Rng.IntN(3000)) * time.Millisecond)
	at := w.Rng.IntN(2)
	gone, stays := w.nodes[at], w.nodes[1-at]
	gone.do(func() { gone.eng.Leave(gone.clock()) })
	if !w.Until(10*time.Second, func() bool { return gone.Left }) {
		return fmt.Errorf("the member did not leave")
	}
	gone.do(func() { gone.eng.Stop(gone.clock()) })
	w.Run(time.Duration(w.Rng.IntN(10)) * time.Millisecond)
	gone.wipe()
	w.Crash(gone, false)
	w.Crash(stays, false)
	w.Run(time.Second)
	n := w.Start(stays.Index, core.Normal, 1)
	if !w.Until(30*time.Second, func() bool { return n.Status != nil && n.Status.Online }) {
		return fmt.Errorf("the remaining member is not online: %v", n.Status.Reason)
	}
	return nil
}

// One of two voters leaves permanently while the other is down. Only a lagging observer receives the Farewell. When the
// voter returns, all remaining members are connected and the observer can prove the departure, so the group continues.
func TestLaggingObserverProvesDeparture(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	s := emptyFixture(t, 1)
	s.Net.Jitter = 5 * time.Millisecond
	for i, pref := range []core.Preference{core.Normal, core.Normal, core.Observer} {
		s.Disks[i] = s.newDisk()
		s.Start(i, pref, []int{1, joinOnly, joinOnly}[i])
		s.within(20*time.Second, "a member that is online", func() bool { return s.nodes[i].Status.Online })
	}
	s.within(20*time.Second, "convergence", s.Converged)
	s.within(10*time.Second, "two voters", func() bool { return s.nodes[2].Status.Voters == 2 })
	s.Filter = func(_, to *Node, m wire.Message) bool { // the observer receives no new entries
		x, ok := m.(*wire.Raft)
		return to.Index != 2 || !ok || x.Msg.GetType() == raftpb.MsgHeartbeat
	}
	for range 3 {
		s.add(s.nodes[0], time.Second)
	}
	s.Run(time.Second)
	gone, back := s.nodes[0], s.nodes[1]
	s.Crash(back, false)
	s.Run(3 * time.Second)
	gone.do(func() { gone.eng.Leave(gone.clock()) })
	s.within(10*time.Second, "departure", func() bool { return gone.Left })
	gone.do(func() { gone.eng.Stop(gone.clock()) })
	s.Run(100 * time.Millisecond)
	gone.wipe()
	s.Crash(gone, false)
	s.Run(time.Second)
	s.Filter = nil
	back = s.Start(1, core.Normal, joinOnly)
	s.within(60*time.Second, "the remaining members to be online", func() bool { return back.Status.Online && s.nodes[2].Status.Online })
	if got := s.read(back); got != "3" {
		t.Fatalf("read returned %s", got)
	}
}

// One of two voters leaves, and the other's disk hangs before it has synced the commit of the removal. After a power failure, it would
// need both voters, so both report two voters until the disk recovers. That also holds if an observer has synced the commit, and if
// the departure is canceled before or after the member applies its removal.
func TestDepartingVoterReportsRemovalOnceDurable(t *testing.T) {
	const never, hang = time.Hour, 30 * time.Second // the hang is longer than a follower waits for other changes to settle
	for _, cancelAfter := range []time.Duration{never, 0, time.Second} {
		for seed := uint64(1); seed <= sample(10); seed++ {
			t.Run(fmt.Sprintf("cancel after %v, seed %d", cancelAfter, seed), func(t *testing.T) {
				s, stays, gone := startTwoVoters(t, seed, seed%2 == 1)
				member, hung := gone.Status.Member, hangAtChange(s.World, stays, hang)
				gone.do(func() { gone.eng.RequestLeave(gone.clock()) })
				s.within(10*time.Second, "the commit of the removal", hung)
				s.After(cancelAfter, func() { gone.do(func() { gone.eng.CancelLeave(gone.clock()) }) })
				if s.Until(hang-time.Second, func() bool { return gone.Left || gone.Status.Voters != 2 || stays.Status.Voters != 2 }) {
					t.Fatalf("before the sync, left=%v with %d and %d voters", gone.Left, gone.Status.Voters, stays.Status.Voters)
				}
				if cancelAfter != never {
					s.within(20*time.Second, "a new membership", func() bool { return gone.Status.Member != member && s.Converged() })
					return
				}
				s.within(10*time.Second, "departure", func() bool { return gone.Left })
				if gone.Status.Voters != 1 || len(gone.Status.Members) != len(s.nodes)-1 {
					t.Fatalf("after the departure, the members are %v", gone.Status.Members)
				}
			})
		}
	}
}

// A departure is canceled, and only the observer learns that the removal is committed. The member ignores the observer's notice, so
// the other voter still has a quorum after a power failure.
func TestCanceledDepartureIgnoresObserver(t *testing.T) {
	for seed := uint64(1); seed <= sample(10); seed++ {
		s, stays, gone := startTwoVoters(t, seed, true)
		s.add(stays, time.Second)
		hung := hangAtChange(s.World, stays, 10*time.Second)
		hangFilter := s.Filter
		s.Filter = func(from, to *Node, m wire.Message) bool {
			hangFilter(from, to, m)
			if hung() {
				s.Block(stays.Index, gone.Index)
			}
			return !hung() || to != gone
		}
		member := gone.Status.Member
		gone.do(func() { gone.eng.RequestLeave(gone.clock()) })
		s.within(10*time.Second, "the commit of the removal", hung)
		gone.do(func() { gone.eng.CancelLeave(gone.clock()) })
		if s.Until(9*time.Second, func() bool { return gone.Status.Member != member }) {
			t.Fatalf("seed %d: the member gave up its vote before the sync", seed)
		}
		s.Crash(stays, false)
		s.Heal()
		s.Run(time.Second)
		s.Start(stays.Index, core.Normal, joinOnly)
		s.within(30*time.Second, "a new membership", func() bool { return gone.Status.Member != member && s.Converged() })
	}
}

// The last voter is lost before it confirms a removal that outlasted its departure, and an operator recovers the observer. The removed
// member follows while the catalog still lists that voter. It keeps its log if the observer lacks a command.
func TestRecoveryDuringUnconfirmedRemoval(t *testing.T) {
	for seed := uint64(1); seed <= 2*sample(10); seed++ {
		s, lost, removed := startTwoVoters(t, seed, true)
		observer, observerLags := s.nodes[2], seed%2 == 0
		if observerLags {
			s.Crash(observer, false)
		}
		s.add(lost, time.Second)
		member, hung := removed.Status.Member, hangAtChange(s.World, lost, time.Hour)
		removed.do(func() { removed.eng.RequestLeave(removed.clock()) })
		s.within(10*time.Second, "the commit of the removal", hung)
		s.Run(time.Second)
		removed.do(func() { removed.eng.CancelLeave(removed.clock()) })

		s.Crash(lost, false)
		s.Crash(observer, false)
		s.recoverStopped(observer, false)
		s.Run(time.Second)
		recovered := s.Start(observer.Index, core.Normal, joinOnly)
		if observerLags {
			if s.Until(time.Minute, func() bool { return removed.Status.Member != member }) {
				t.Fatalf("seed %d: the member abandoned the last copy of a command", seed)
			}
			continue
		}
		s.within(12*time.Second, "a new membership", func() bool { return removed.Status.Online && recovered.Status.Voters == 2 })
		if got := s.read(removed); got != "1" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}

// startTwoVoters returns a group on disk with two voters and, optionally, an observer.
func startTwoVoters(t *testing.T, seed uint64, withObserver bool) (s *fixture, leader, follower *Node) {
	cryptotest.SetGlobalRandom(t, seed)
	s = emptyFixture(t, seed)
	prefs := []core.Preference{core.Normal, core.Normal}
	if withObserver {
		prefs = append(prefs, core.Observer)
	}
	for i, pref := range prefs {
		s.Disks[i] = s.newDisk()
		s.Start(i, pref, []int{1, joinOnly, joinOnly}[i])
		s.within(20*time.Second, "a member that is online", func() bool { return s.nodes[i].Status.Online })
	}
	leader, follower = s.nodes[0], s.nodes[1]
	s.within(10*time.Second, "two voters", func() bool { return follower.Status.Voters == 2 && s.leader() == leader })
	s.Run(time.Second)
	return s, leader, follower
}

// hangAtChange hangs the leader's disk when it announces the commit of its next configuration change.
func hangAtChange(w *World, leader *Node, d time.Duration) (hung func() bool) {
	var change uint64
	w.Filter = func(from, _ *Node, m wire.Message) bool {
		if x, ok := m.(*wire.Raft); ok && from == leader {
			for _, e := range x.Msg.Entries {
				if e.GetType() == raftpb.EntryConfChangeV2 {
					change = e.GetIndex()
				}
			}
			if change != 0 && x.Msg.GetCommit() >= change {
				w.HangDisk(leader.Index, d)
				w.Filter = nil
			}
		}
		return true
	}
	return func() bool { return w.Filter == nil }
}
