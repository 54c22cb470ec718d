package sim

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Three machines with disks are closed within a second, in order, after three new ones have joined, of which one has no
// vote until then, or none has. The group stays online.
func TestVotesOfClosingMachines(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(40); seed++ {
		voters := 3 + 2*int(seed%2)
		s := durableStage(t, seed, 3)
		wish := core.PolicyUpdate{Parts: core.PartMaxVoters, Policy: core.Policy{MaxVoters: voters}}
		s.leader().do(func() {
			s.leader().eng.HandleRequest(s.leader().clock(), &core.Request{Kind: core.RequestPolicy, Update: wish, Host: func(core.Response) {}})
		})
		for i := range 3 {
			s.Disks[3+i] = s.newDisk()
			s.Start(3+i, core.Normal, joinOnly)
		}
		s.within(20*time.Second, "voters of six machines", func() bool {
			return s.Whole() && s.leader().Status.Voters == voters && len(s.leader().Status.Members) == 6
		})
		s.add(s.leader(), time.Second)
		s.Run(2 * time.Second)
		began := s.Now()
		for _, n := range s.nodes[:3] {
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.Run(time.Duration(s.Rng.IntN(300)) * time.Millisecond)
		}
		for _, n := range s.nodes[:3] {
			s.within(3*time.Second, "end of a machine", func() bool { return n.Left })
			s.Crash(n, false)
		}
		if took := s.Now() - began; took > 1500*time.Millisecond {
			t.Errorf("seed %d: closing took %v", seed, took)
		}
		s.add(s.nodes[3], 5*time.Second)
		if got := s.read(s.nodes[5]); got != "2" {
			t.Fatalf("seed %d: reads %s", seed, got)
		}
	}
}

// A voter that restarts in order keeps its vote if there is no spare, and does not wait then. Otherwise it is the spare
// afterwards.
func TestVoteOfRestartedMachine(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		nodes := 3 + int(seed%2)
		s := durableStage(t, seed, nodes)
		for i := range nodes {
			s.Run(time.Second) // all know who votes
			n := s.nodes[i]
			voted, limit := s.votes(n), 600*time.Millisecond
			if nodes == 3 || !voted {
				limit = 0
			}
			if n == s.leader() {
				limit += 100 * time.Millisecond // until another one leads
			}
			began := s.Now()
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.within(3*time.Second, "end of a machine", func() bool { return n.Left })
			if took := s.Now() - began; took > limit {
				t.Errorf("seed %d: closing one of %d took %v", seed, nodes, took)
			}
			s.Crash(n, false)
			n = s.Start(i, core.Normal, joinOnly)
			s.within(20*time.Second, "three voters", func() bool { return s.Whole() && s.leader().Status.Voters == 3 })
			if want := voted && nodes == 3; s.votes(n) != want {
				t.Fatalf("seed %d: %v votes: %v, want %v", seed, n, !want, want)
			}
		}
		s.add(s.leader(), time.Second)
	}
}

// All machines are closed within a moment, as when a service is stopped: none waits for a spare that closes too. The
// group is back with them.
func TestAllMachinesClose(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(40); seed++ {
		nodes := 3 + int(seed%4)
		s := emptyStage(t, seed)
		for i := range nodes {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, nodes)
		}
		s.within(20*time.Second, "group of all", s.Whole)
		s.Run(5 * time.Second)
		s.add(s.leader(), time.Second)
		began := s.Now()
		for _, n := range s.nodes {
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.Run(time.Duration(s.Rng.IntN(20)) * time.Millisecond)
		}
		for _, n := range s.nodes {
			s.within(3*time.Second, "end of a machine", func() bool { return n.Left })
			s.Crash(n, false)
		}
		if took := s.Now() - began; took > 300*time.Millisecond {
			t.Errorf("seed %d: closing %d machines took %v", seed, nodes, took)
		}
		for i := range nodes {
			s.Start(i, core.Normal, nodes)
		}
		s.within(20*time.Second, "group of all", s.Whole)
		s.add(s.leader(), time.Second)
	}
}
