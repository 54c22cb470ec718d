package sim

import (
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// allVote lets volatile members vote alongside durable members.
func allVote(c *core.Config) { c.VoteInMemory = true }

// One of two voters leaves. The other voter crashes as soon as an observer knows that the removal is committed. After
// its restart, the voter does not know of the commit and has no quorum. It learns of the commit from the observer and
// becomes leader, whether or not the departed node has returned.
func TestVoterLearnsCommitFromLearner(t *testing.T) {
	forgot := 0
	for seed := uint64(1); seed <= sample(40); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := emptyFixture(t, seed)
		s.Net.Jitter = 5 * time.Millisecond
		s.Tune = allVote
		s.Bugs.Core.ForgetPromotions = true // otherwise the status reports the removal only once the voter cannot forget it
		s.Disks[0] = s.newDisk()
		s.Start(0, core.Normal, 1)
		s.within(10*time.Second, "the bootstrap", func() bool { return s.nodes[0].Status != nil && s.nodes[0].Status.Online })
		s.Start(1, core.Normal, joinOnly)
		observer := s.Start(2, core.Observer, joinOnly)
		s.within(10*time.Second, "convergence", s.Converged)
		s.within(10*time.Second, "two voters", func() bool { return observer.Status.Voters == 2 && s.leader() == s.nodes[0] })
		s.add(observer, time.Second)
		gone, history := s.nodes[1], observer.Status.HistoryID
		gone.do(func() { gone.eng.Leave(gone.clock()) })
		s.within(10*time.Second, "departure", func() bool { return observer.Status.Voters == 1 })
		s.Crash(s.nodes[0], false)
		s.Crash(gone, false)
		s.Run(time.Second)
		s.Block(0, 2)
		s.Block(2, 0)
		voter := s.Start(0, core.Normal, joinOnly)
		s.Run(time.Second)
		if !voter.Status.Online {
			forgot++
		}
		s.Heal()
		online := func() bool { return voter.Status.Online && observer.Status.Online }
		if seed%2 == 0 {
			s.Start(1, core.Normal, joinOnly)
			online = s.Converged
		}
		s.within(20*time.Second, "group", online)
		if got := s.read(voter); got != "1" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
		if voter.Status.HistoryID != history || observer.Status.HistoryID != history {
			t.Fatalf("seed %d: the group forked", seed)
		}
	}
	if manySeeds() && forgot == 0 {
		t.Error("no seed made the voter lose the commit index")
	}
}

// One of two voters leaves. After an idle second, the other voter crashes and loses all unsynced writes. It still knows
// that the removal is committed, and becomes leader.
func TestLastVoterPersistsRemoval(t *testing.T) {
	for seed := uint64(1); seed <= sample(20); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := emptyFixture(t, seed)
		s.Net.Jitter = 5 * time.Millisecond
		s.Tune = allVote
		disk := s.newDisk()
		s.Disks[0] = disk
		s.Start(0, core.Normal, 1)
		s.within(10*time.Second, "the bootstrap", func() bool { return s.nodes[0].Status != nil && s.nodes[0].Status.Online })
		gone := s.Start(1, core.Normal, joinOnly)
		s.within(10*time.Second, "two voters", func() bool { return s.Converged() && gone.Status.Voters == 2 && s.leader() == s.nodes[0] })
		s.add(gone, time.Second)
		history := gone.Status.HistoryID
		gone.do(func() { gone.eng.Leave(gone.clock()) })
		s.within(10*time.Second, "departure", func() bool { return gone.Left })
		s.Crash(gone, false)
		s.Run(time.Second)
		disk.ops = disk.ops[:disk.synced]
		s.Crash(s.nodes[0], false)
		s.Run(time.Second)
		voter := s.Start(0, core.Normal, joinOnly)
		s.within(10*time.Second, "leader", func() bool { return voter.Status.Online })
		if got := s.read(voter); got != "1" || voter.Status.HistoryID != history {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}
