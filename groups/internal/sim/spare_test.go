package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// durableFixture returns a running group of durable members with three voters.
func durableFixture(t *testing.T, seed uint64, nodes int) *fixture {
	s := emptyFixture(t, seed)
	for i := range nodes {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, nodes)
	}
	s.within(20*time.Second, "group with three voters", func() bool { return s.Converged() && s.leader() != nil && s.leader().Status.Voters == 3 })
	return s
}

// isVoter reports whether the leader lists the node's peer as a voter.
func (f *fixture) isVoter(n *Node) bool {
	if f.leader() == nil {
		return false
	}
	for _, m := range f.leader().Status.Members {
		if m.Peer == n.Peer && m.Voter {
			return true
		}
	}
	return false
}

// Each of three durable members crashes and is replaced by a node with an empty disk and a new identity, all within the
// removal timeout for durable members. The group stays online and keeps its data.
func TestAllHostsAreReplaced(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := durableFixture(t, seed, 3)
		s.add(s.leader(), time.Second)
		start := s.Now()
		for i := range 3 {
			s.Crash(s.nodes[i], seed%2 == 0)
			s.Disks[3+i] = s.newDisk()
			fresh := s.Start(3+i, core.Normal, joinOnly)
			s.within(30*time.Second, "the promotion of the new member", func() bool { return s.isVoter(fresh) && s.leader().Status.Voters == 3 })
			s.add(fresh, 5*time.Second)
		}
		if took := s.Now() - start; took > 100*time.Second {
			t.Errorf("seed %d: replacing three hosts took %v", seed, took)
		}
		for _, n := range s.nodes[3:] {
			if got := s.read(n); got != "4" {
				t.Fatalf("seed %d: %v reads %s", seed, n, got)
			}
		}
		s.within(6*time.Minute, "removal of the old members", func() bool { return len(s.leader().Status.Members) == 3 })
	}
}

// A voter that restarts quickly keeps its vote. A voter that stays away longer loses its vote to the spare. It returns
// as the new spare and replaces the next voter that stays away.
func TestSpareTakesTheVote(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := durableFixture(t, seed, 4)
		var spare *Node
		for _, n := range s.nodes {
			if !s.isVoter(n) {
				spare = n
			}
		}
		restart := func(n *Node, after time.Duration) *Node {
			s.Crash(n, seed%2 == 0)
			s.Run(after)
			return s.Start(n.Index, core.Normal, joinOnly)
		}
		for range 3 {
			n := s.other(spare)
			n = restart(n, 3*time.Second)
			if seed%3 == 0 {
				n = restart(n, 3*time.Second)
			}
			s.within(10*time.Second, "convergence", s.Converged)
			s.Run(15 * time.Second)
			if !s.isVoter(n) || s.isVoter(spare) {
				t.Fatalf("seed %d: a restart cost %v its vote", seed, n)
			}
		}
		for round := range 3 {
			gone := s.other(spare)
			s.Crash(gone, false)
			s.within(20*time.Second, "the promotion of the spare", func() bool { return s.isVoter(spare) })
			if s.isVoter(gone) || len(s.leader().Status.Members) != 4 {
				t.Fatalf("seed %d: %v should be a learner: %v", seed, gone, (&Scenario{World: s.World}).describe())
			}
			s.add(spare, time.Second)
			spare = s.Start(gone.Index, core.Normal, joinOnly)
			s.within(20*time.Second, "convergence", s.Converged)
			s.within(10*time.Second, "state", func() bool { return len(spare.Log) == round+1 })
			if got := s.read(spare); got != fmt.Sprint(round+1) || s.isVoter(spare) {
				t.Fatalf("seed %d: %v restarted, reads %s, voter=%v", seed, spare, got, s.isVoter(spare))
			}
		}
	}
}
