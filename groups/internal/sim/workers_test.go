package sim

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// serversVote reports whether the first three machines have all votes.
func (s *stage) serversVote() bool {
	leader := s.leader()
	if leader == nil || leader.Status.Voters != 3 {
		return false
	}
	for _, n := range s.nodes[:3] {
		if !s.votes(n) {
			return false
		}
	}
	return true
}

// serversAndWorkers is a group of three machines with disks and four without, which start in an order that the seed draws.
func serversAndWorkers(t *testing.T, seed uint64, tune func(*core.Config)) *stage {
	s := emptyStage(t, seed)
	s.Tune = tune
	first := int(seed % 7)
	for i := range 7 { // a machine that is down has to be there before those after it
		if i < 3 {
			s.Disks[i] = s.newDisk()
		}
		s.Crash(s.Start(i, core.Normal, 1), false)
	}
	for i := range 7 {
		n := (first + i) % 7
		if n < 3 {
			s.Disks[n] = s.newDisk()
		}
		s.Start(n, core.Normal, 1)
		s.Run(time.Duration(seed%3) * 2 * time.Second)
	}
	return s
}

// Members in memory have no vote beside members on disk, whichever was first. So all of them, and one on disk, may end
// at once.
func TestWorkersDoNotVote(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(21); seed++ {
		s := serversAndWorkers(t, seed, nil)
		s.within(40*time.Second, "group in which the servers vote", func() bool { return s.Whole() && s.serversVote() })
		s.add(s.nodes[5], time.Second)
		s.Run(10 * time.Second)
		if !s.serversVote() {
			t.Fatalf("seed %d: the votes have moved", seed)
		}
		for _, n := range append(s.nodes[3:], s.nodes[seed%3]) {
			s.Crash(n, seed%2 == 0)
		}
		server := s.nodes[(seed+1)%3]
		s.add(server, 20*time.Second)
		if got := s.read(server); got != "2" {
			t.Fatalf("seed %d: reads %s", seed, got)
		}
	}
}

// A leader of the first release gives members in memory a vote. A later leader takes it back, and so does the same one when
// it has the new program.
func TestWorkersLoseTheirVotes(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(14); seed++ {
		old := true
		s := serversAndWorkers(t, seed, func(c *core.Config) { c.Bugs.AllVote = old && c.Self[0] == 1 })
		s.within(40*time.Second, "group", s.Whole)
		fiveVote := func() bool { return s.leader() == s.nodes[0] && s.leader().Status.Voters == 5 }
		if s.votes(s.nodes[0]) {
			s.lead(s.nodes[0])
			s.within(10*time.Second, "five voters", fiveVote)
		}
		if s.votes(s.nodes[1]) {
			s.lead(s.nodes[1])
			s.within(10*time.Second, "votes of the servers", s.serversVote)
			s.lead(s.nodes[0])
			s.within(10*time.Second, "five voters", fiveVote)
		}
		old = false
		s.Crash(s.nodes[0], false)
		s.Start(0, core.Normal, 1)
		s.within(40*time.Second, "votes of the servers", func() bool { return s.Whole() && s.serversVote() })
		s.add(s.nodes[5], time.Second)
	}
}

// lead makes a machine the leader.
func (s *stage) lead(n *Node) {
	s.t.Helper()
	s.within(20*time.Second, "leader of that name", func() bool {
		if s.leader() == n {
			return true
		}
		n.do(func() {
			n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestTransfer, Peer: n.Peer, Host: func(core.Response) {}})
		})
		s.Run(time.Second)
		return s.leader() == n
	})
}
