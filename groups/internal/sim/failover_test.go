package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// adaptiveFixture returns a running group whose members know their round-trip times.
func adaptiveFixture(t *testing.T, seed uint64) *fixture {
	s := emptyFixture(t, seed)
	s.Adaptive = true
	for i := range 3 {
		s.Start(i, 0, 3)
	}
	s.within(10*time.Second, "convergence", func() bool { return s.Converged() && s.leader().Status.Voters == 3 })
	return s
}

// The leader stays in office if only one follower stops receiving its messages, both when quiescent and under load.
func TestOneBlockedFollowerCausesNoElection(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := adaptiveFixture(t, seed)
		old := s.leader()
		unreachable, term, gaveUp := s.other(old), old.Status.Term, false
		if seed%2 == 0 {
			s.within(5*time.Second, "quiescence", s.quiescent)
		}
		s.Filter = func(from, to *Node, _ wire.Message) bool { return from != old || to != unreachable }
		for range 50 {
			s.add(s.other(unreachable), 100*time.Millisecond)
			s.Run(100 * time.Millisecond)
			gaveUp = gaveUp || unreachable.Status.Leader.IsZero()
		}
		s.Filter = nil
		s.within(time.Second, "all members to follow the leader", func() bool { return unreachable.Status.Leader == old.Peer && unreachable.Status.Online })
		if !gaveUp || s.leader() != old || old.Status.Term != term {
			t.Errorf("seed %d: the blocked follower forgot its leader: %v; %v leads in term %d, want %v in term %d", seed, gaveUp, s.leader(), s.leader().Status.Term, old, term)
		}
	}
}

// Followers do not mistake their own pause for a silent leader.
func TestPausedFollowersKeepTheLeader(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := adaptiveFixture(t, seed)
		if seed%2 == 0 {
			s.within(5*time.Second, "quiescence", s.quiescent)
		}
		old, term := s.leader(), s.leader().Status.Term
		s.Run(time.Duration(seed) * 130 * time.Millisecond)
		for _, n := range s.nodes {
			if n != old {
				n.Pause(1500 * time.Millisecond)
			}
		}
		for range 100 {
			s.Run(50 * time.Millisecond)
			for _, n := range s.nodes {
				if n.Status.Leader != old.Peer || n.Status.Term != term {
					t.Fatalf("seed %d: %v follows %v in term %d, want %v in term %d", seed, n, n.Status.Leader, n.Status.Term, old, term)
				}
			}
		}
	}
}

// A silent leader is replaced in little more than a second, even if the group is quiescent.
func TestSilentLeaderIsReplacedSoon(t *testing.T) {
	t.Parallel()
	var slowest time.Duration
	for seed := uint64(1); seed <= sample(40); seed++ {
		s := adaptiveFixture(t, seed)
		if seed%2 == 0 {
			s.within(5*time.Second, "quiescence", s.quiescent)
		}
		s.Run(time.Duration(seed) * 130 * time.Millisecond)
		old, start := s.leader(), s.Now()
		s.Filter = func(from, _ *Node, _ wire.Message) bool { return from != old }
		s.within(1300*time.Millisecond, "a successor to the silent leader", func() bool { n := s.leader(); return n != old && n.Status.Online })
		slowest = max(slowest, s.Now()-start)
	}
	t.Logf("silent leaders were replaced after %v at most", slowest)
}

// After all hosts lose power, the group is online soon after the members reconnect.
func TestAllRestart(t *testing.T) {
	t.Parallel()
	var slowest time.Duration
	for seed := uint64(1); seed <= sample(40); seed++ {
		s := emptyFixture(t, seed)
		for i := range 5 {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, 5)
		}
		s.within(20*time.Second, "convergence", func() bool { return s.Converged() && s.leader().Status.Voters == 5 })
		for _, n := range slices.Clone(s.nodes) {
			s.Crash(n, false)
		}
		s.Run(time.Duration(seed) * 100 * time.Millisecond)
		for i := range 5 {
			s.Start(i, core.Normal, 5)
		}
		start := s.Now()
		s.within(2*time.Second, "a leader after the power failure", func() bool { n := s.leader(); return n != nil && n.Status.Online })
		slowest = max(slowest, s.Now()-start)
	}
	t.Logf("groups were online again after %v at most", slowest)
}
