package sim

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// serversVote reports whether the first three nodes are the only voters.
func (f *fixture) serversVote() bool {
	leader := f.leader()
	if leader == nil || leader.Status.Voters != 3 {
		return false
	}
	for _, n := range f.nodes[:3] {
		if !f.isVoter(n) {
			return false
		}
	}
	return true
}

// serversAndWorkers returns a group of three durable servers and four volatile workers. The seed determines their start
// order.
func serversAndWorkers(t *testing.T, seed uint64, tune func(*core.Config)) *fixture {
	s := emptyFixture(t, seed)
	s.Tune = tune
	first := int(seed % 7)
	for i := range 7 { // nodes must first be added in index order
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

// Volatile members do not vote alongside durable members, whichever started first. The group therefore survives the
// simultaneous loss of all volatile members and one durable member.
func TestWorkersDoNotVote(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(21); seed++ {
		s := serversAndWorkers(t, seed, nil)
		s.within(40*time.Second, "the servers to be the only voters", func() bool { return s.Converged() && s.serversVote() })
		s.add(s.nodes[5], time.Second)
		s.Run(10 * time.Second)
		if !s.serversVote() {
			t.Fatalf("seed %d: the voters changed", seed)
		}
		for _, n := range append(s.nodes[3:], s.nodes[seed%3]) {
			s.Crash(n, seed%2 == 0)
		}
		server := s.nodes[(seed+1)%3]
		s.add(server, 20*time.Second)
		if got := s.read(server); got != "2" {
			t.Fatalf("seed %d: read returned %s", seed, got)
		}
	}
}

// A leader with Bugs.AllVote promotes volatile members. A correct leader demotes them, and so does the same node after its upgrade.
func TestWorkersLoseTheirVotes(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(14); seed++ {
		old := true
		s := serversAndWorkers(t, seed, func(c *core.Config) { c.Bugs.AllVote = old && c.Self[0] == 1 })
		s.within(40*time.Second, "group", s.Converged)
		fiveVote := func() bool { return s.leader() == s.nodes[0] && s.leader().Status.Voters == 5 }
		if s.isVoter(s.nodes[0]) {
			s.transferTo(s.nodes[0])
			s.within(10*time.Second, "five voters", fiveVote)
		}
		if s.isVoter(s.nodes[1]) {
			s.transferTo(s.nodes[1])
			s.within(10*time.Second, "the servers to be the only voters", s.serversVote)
			s.transferTo(s.nodes[0])
			s.within(10*time.Second, "five voters", fiveVote)
		}
		old = false
		s.Crash(s.nodes[0], false)
		s.Start(0, core.Normal, 1)
		s.within(40*time.Second, "the servers to be the only voters", func() bool { return s.Converged() && s.serversVote() })
		s.add(s.nodes[5], time.Second)
	}
}

// transferTo makes n the leader.
func (f *fixture) transferTo(n *Node) {
	f.t.Helper()
	f.within(20*time.Second, "the leadership transfer", func() bool {
		if f.leader() == n {
			return true
		}
		n.do(func() {
			n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestTransfer, Peer: n.Peer, Host: func(core.Response) {}})
		})
		f.Run(time.Second)
		return f.leader() == n
	})
}
