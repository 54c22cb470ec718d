package sim

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Three new durable members join, and the three original members then shut down within a second. Depending on the voter
// limit, two or none of the new members were voters before. The group stays online.
func TestClosingVotersPassTheirVotes(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(40); seed++ {
		voters := 3 + 2*int(seed%2)
		s := durableFixture(t, seed, 3)
		update := core.PolicyUpdate{Parts: core.PartMaxVoters, Policy: core.Policy{MaxVoters: voters}}
		s.leader().do(func() {
			s.leader().eng.HandleRequest(s.leader().clock(), &core.Request{Kind: core.RequestPolicy, Update: update, Host: func(core.Response) {}})
		})
		for i := range 3 {
			s.Disks[3+i] = s.newDisk()
			s.Start(3+i, core.Normal, joinOnly)
		}
		s.within(20*time.Second, "the voters among six members", func() bool {
			return s.Converged() && s.leader().Status.Voters == voters && len(s.leader().Status.Members) == 6
		})
		s.add(s.leader(), time.Second)
		s.Run(2 * time.Second)
		start := s.Now()
		for _, n := range s.nodes[:3] {
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.Run(time.Duration(s.Rng.IntN(300)) * time.Millisecond)
		}
		for _, n := range s.nodes[:3] {
			s.within(3*time.Second, "the shutdown", func() bool { return n.Left })
			s.Crash(n, false)
		}
		if took := s.Now() - start; took > 1500*time.Millisecond {
			t.Errorf("seed %d: closing took %v", seed, took)
		}
		s.add(s.nodes[3], 5*time.Second)
		if got := s.read(s.nodes[5]); got != "2" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}

// A voter that restarts gracefully keeps its vote and shuts down without delay if there is no spare. Otherwise it
// returns as the spare.
func TestVoteAfterGracefulRestart(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		nodes := 3 + int(seed%2)
		s := durableFixture(t, seed, nodes)
		for i := range nodes {
			s.Run(time.Second) // let all members learn the voters
			n := s.nodes[i]
			voted, limit := s.isVoter(n), 600*time.Millisecond
			if nodes == 3 || !voted {
				limit = 0
			}
			if n == s.leader() {
				limit += 100 * time.Millisecond // time for the leadership transfer
			}
			start := s.Now()
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.within(3*time.Second, "the shutdown", func() bool { return n.Left })
			if took := s.Now() - start; took > limit {
				t.Errorf("seed %d: closing one of %d took %v", seed, nodes, took)
			}
			s.Crash(n, false)
			n = s.Start(i, core.Normal, joinOnly)
			s.within(20*time.Second, "three voters", func() bool { return s.Converged() && s.leader().Status.Voters == 3 })
			if want := voted && nodes == 3; s.isVoter(n) != want {
				t.Fatalf("seed %d: %v has voter=%v, want %v", seed, n, !want, want)
			}
		}
		s.add(s.leader(), time.Second)
	}
}

// All members shut down at almost the same time, as when a service is stopped. No member waits for a spare that is also
// shutting down, and the group is online again after the restart.
func TestAllMembersShutDown(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(40); seed++ {
		nodes := 3 + int(seed%4)
		s := emptyFixture(t, seed)
		for i := range nodes {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, nodes)
		}
		s.within(20*time.Second, "convergence", s.Converged)
		s.Run(5 * time.Second)
		s.add(s.leader(), time.Second)
		start := s.Now()
		for _, n := range s.nodes {
			n.do(func() { n.eng.Shutdown(n.clock()) })
			s.Run(time.Duration(s.Rng.IntN(20)) * time.Millisecond)
		}
		for _, n := range s.nodes {
			s.within(3*time.Second, "the shutdown", func() bool { return n.Left })
			s.Crash(n, false)
		}
		if took := s.Now() - start; took > 300*time.Millisecond {
			t.Errorf("seed %d: closing %d members took %v", seed, nodes, took)
		}
		for i := range nodes {
			s.Start(i, core.Normal, nodes)
		}
		s.within(20*time.Second, "convergence", s.Converged)
		s.add(s.leader(), time.Second)
	}
}
