package sim

import (
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A member follows a forced recovery only if it is connected to the leader of the new history. A peer that was merely
// joining that history has no data, and the member's own log may be the last copy.
func TestForkIsFollowedOnlyWithLeader(t *testing.T) {
	for seed := uint64(1); seed <= sample(10); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := emptyFixture(t, seed)
		for i := range 3 {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, 3)
		}
		s.within(20*time.Second, "convergence", s.Converged)
		s.within(5*time.Second, "three voters", func() bool { return s.leader().Status.Voters == 3 })
		for range 5 {
			s.add(s.nodes[0], time.Second)
		}
		s.Run(2 * time.Second)
		old := s.leader().Status.HistoryID
		for _, n := range s.nodes {
			s.Crash(n, false)
		}
		r := &splitRun{w: s.World, n: 3}
		if done, err := r.forceRecovery(s.nodes[0]); !done || err != nil {
			t.Fatalf("no recovery: %v", err)
		}
		s.Start(0, core.Normal, joinOnly)
		s.within(10*time.Second, "recovery", func() bool { return s.nodes[0].Status != nil && s.nodes[0].Status.Online })
		s.Filter = func(_, to *Node, m wire.Message) bool { // the new node is added but receives no entries
			x, ok := m.(*wire.Raft)
			return to.Index != 3 || !ok || x.Msg.GetType() == raftpb.MsgHeartbeat
		}
		fresh := s.Start(3, core.Normal, joinOnly)
		s.within(10*time.Second, "the new member", func() bool { return fresh.Status != nil && fresh.Status.HistoryID == s.nodes[0].Status.HistoryID })
		s.Block(0, 1)
		s.Block(1, 0)
		last := s.Start(1, core.Normal, joinOnly)
		s.Run(20 * time.Second)
		s.Crash(s.nodes[0], false)
		s.Run(20 * time.Second)
		if last.Status.HistoryID != old {
			t.Fatalf("seed %d: the last running member holds %d commands of history %x", seed, len(last.Log), last.Status.HistoryID[:3])
		}
		s.Heal()
		s.Filter = nil
		s.Start(0, core.Normal, joinOnly)
		s.Start(2, core.Normal, joinOnly)
		s.within(60*time.Second, "convergence", s.Converged)
		if got := s.read(last); got != "5" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}
