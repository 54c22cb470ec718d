package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// onSlowLinks runs a test with several seeds and round-trip times. Either all links are slow, or only those of node 2.
func onSlowLinks(t *testing.T, test func(s *fixture, rtt time.Duration)) {
	for seed := uint64(1); seed <= sample(50); seed++ {
		for _, rtt := range []time.Duration{200 * time.Millisecond, 600 * time.Millisecond, 800 * time.Millisecond} {
			for _, delay := range []time.Duration{time.Millisecond, rtt / 2} {
				t.Run(fmt.Sprintf("seed=%d,rtt=%v,delay=%v", seed, rtt, delay), func(t *testing.T) {
					cryptotest.SetGlobalRandom(t, seed)
					w := New(seed, Network{Delay: delay, Jitter: 5 * time.Millisecond})
					w.Adaptive, w.Distances = true, map[int]time.Duration{2: rtt/2 - delay}
					test(&fixture{World: w, t: t}, rtt)
				})
			}
		}
	}
}

// startVoters starts a group of n voters, and transfers leadership to node 0.
func (f *fixture) startVoters(n int) {
	f.t.Helper()
	for i := range n {
		f.Start(i, core.Normal, n)
	}
	f.within(30*time.Second, "the voters", func() bool {
		return f.Converged() && !slices.ContainsFunc(f.nodes, func(x *Node) bool { return x.Status.Voters != n })
	})
	f.takeLeadership(f.nodes[0])
}

func (f *fixture) takeLeadership(n *Node) {
	f.t.Helper()
	var response *core.Response
	q := &core.Request{Kind: core.RequestTransfer, Peer: n.Peer, Host: func(r core.Response) { response = &r }}
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	f.within(20*time.Second, "the transfer", func() bool { return response != nil })
	if response.Failure != "" {
		f.t.Fatal(response.Failure)
	}
	f.within(10*time.Second, "all members to follow", func() bool {
		return !slices.ContainsFunc(f.nodes, func(x *Node) bool { return x.Status.Leader != n.Peer || !x.Status.Online })
	})
}

// submitEvery submits a command on n at an interval, for as long as n runs.
func (f *fixture) submitEvery(n *Node, interval time.Duration) {
	if n.Alive {
		f.calls++
		f.Submit(n, &Op{ID: f.calls, Register: "x", Call: fmt.Sprintf("%d:a x 1", f.calls)}, nil)
		f.After(interval, func() { f.submitEvery(n, interval) })
	}
}

func TestSlowLinkFailover(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, silent := range []bool{false, true} {
		onSlowLinks(t, func(s *fixture, rtt time.Duration) {
			s.startVoters(3 + 2*int(s.seed%2))
			if s.seed%3 == 0 {
				s.submitEvery(s.nodes[0], tick)
			}
			s.Run(time.Duration(s.Rng.IntN(5000)) * time.Millisecond)
			s.Crash(s.nodes[0], silent)
			s.add(s.nodes[1], 4*time.Second+8*rtt)
		})
	}
}

// A retransmission delays all later messages of a connection.
func TestSlowLinkStallCausesNoElection(t *testing.T) {
	onSlowLinks(t, func(s *fixture, rtt time.Duration) {
		s.startVoters(3)
		leader := s.nodes[2]
		s.takeLeadership(leader)
		s.OnStatus = func(n *Node) {
			if n.Status.Leader != leader.Peer {
				s.t.Fatalf("%v has lost the leader", n)
			}
		}
		for range 4 {
			for _, b := range leader.bonds {
				b.last = s.Now() + 4*rtt
			}
			s.Run(7300 * time.Millisecond)
		}
	})
}

func TestSlowLinkTransferAndDeparture(t *testing.T) {
	onSlowLinks(t, func(s *fixture, rtt time.Duration) {
		s.startVoters(3)
		n, term := s.nodes[2], s.leader().Status.Term
		s.submitEvery(s.nodes[0], tick)
		s.takeLeadership(n)
		n.do(func() { n.eng.Leave(n.clock()) })
		s.within(3*time.Second+8*rtt, "the departure", func() bool { return n.Left })
		if st := s.leader().Status; len(st.Members) != 2 || st.Term != term+2 {
			s.t.Errorf("%d members in term %d, want 2 in term %d", len(st.Members), st.Term, term+2)
		}
	})
}

// Members that may bootstrap alone create one history, whenever they start.
func TestSlowLinkBootstrapsOnce(t *testing.T) {
	onSlowLinks(t, func(s *fixture, _ time.Duration) {
		histories := make(map[core.HistoryID]bool)
		s.OnStatus = func(n *Node) { histories[n.Status.HistoryID] = true }
		s.Start(0, core.Normal, 1)
		for i := 1; i < 4; i++ {
			s.Start(i, core.Normal, 1)
			s.Run(time.Duration(s.Rng.IntN(900)) * time.Millisecond)
		}
		s.within(30*time.Second, "convergence", s.Converged)
		delete(histories, core.HistoryID{})
		if len(histories) != 1 {
			s.t.Errorf("%d histories", len(histories))
		}
	})
}

// A distant member of a busy group gets a vote, although it always lags.
func TestSlowLinkJoin(t *testing.T) {
	onSlowLinks(t, func(s *fixture, _ time.Duration) {
		s.startVoters(2)
		s.add(s.nodes[0], 5*time.Second)
		s.submitEvery(s.nodes[0], tick)
		n := s.Start(2, core.Normal, joinOnly)
		s.within(20*time.Second, "the promotion", func() bool { return s.Converged() && n.Status.Voters == 3 })
	})
}

// A member that returns is online only once it has the commands that it missed.
func TestSlowLinkCatchUp(t *testing.T) {
	onSlowLinks(t, func(s *fixture, _ time.Duration) {
		s.Disks[0], s.Disks[1], s.Disks[2] = s.newDisk(), s.newDisk(), s.newDisk()
		s.startVoters(3)
		s.Crash(s.nodes[2], false)
		s.add(s.nodes[0], 5*time.Second)
		n := s.Start(2, core.Normal, 3)
		s.within(20*time.Second, "convergence", s.Converged)
		if len(n.Log) == 0 {
			s.t.Error("the member is online without the command")
		}
	})
}

func TestSlowLinkMergeSendsCallsOnce(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	onSlowLinks(t, func(s *fixture, _ time.Duration) {
		s.NamesMergePolicy = true
		s.partition(func(i int) int { return i / 2 }, 4)
		for i := range 4 {
			s.Start(i, core.Normal, 1)
		}
		s.Run(30 * time.Second)
		s.add(s.nodes[0], 5*time.Second)
		s.add(s.nodes[2], 5*time.Second)
		sent := 0
		s.Filter = func(_, _ *Node, m wire.Message) bool {
			if _, ok := m.(*wire.Repropose); ok {
				sent++
			}
			return true
		}
		clear(s.blocked)
		s.within(30*time.Second, "the merge", s.Converged)
		if sent != 1 {
			s.t.Errorf("the calls were sent %d times", sent)
		}
	})
}

// The leader's timeout allows for the distant voter, but the near follower expects heartbeats at the usual interval.
func TestDistantVoterDoesNotDelayHeartbeats(t *testing.T) {
	w := New(1, Network{Delay: time.Millisecond})
	w.Adaptive, w.Distances = true, map[int]time.Duration{2: 400 * time.Millisecond}
	s := &fixture{World: w, t: t}
	s.startVoters(3)
	s.submitEvery(s.nodes[0], time.Second) // prevents quiescence
	s.Run(5 * time.Second)
	last, longest := s.Now(), time.Duration(0)
	s.Filter = func(_, to *Node, m wire.Message) bool {
		if x, ok := m.(*wire.Raft); ok && to.Index == 1 && x.Msg.GetType() == raftpb.MsgHeartbeat {
			last, longest = s.Now(), max(longest, s.Now()-last)
		}
		return true
	}
	s.Run(20 * time.Second)
	if longest == 0 || longest > 600*time.Millisecond {
		t.Errorf("heartbeats were up to %v apart, want 500ms", longest)
	}
}

// Vote requests overtake appends, so an append of an earlier term can arrive after its sender is elected again.
func TestStaleAppendDoesNotStopReplication(t *testing.T) {
	s := newFixture(t, 1, 3)
	old := s.leader()
	s.add(old, time.Second)
	s.Run(time.Second)
	term := old.Status.Term
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		if x, ok := m.(*wire.Raft); ok && x.Msg.GetType() == raftpb.MsgApp && x.Msg.GetTerm() > term {
			x.Msg.Term, x.Msg.Entries, s.Filter = &term, nil, nil
		}
		return true
	}
	s.Crash(old, false)
	s.add(s.other(old), 2*time.Second)
}
