package sim

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// quiescentFixture returns a quiescent group of n members that has executed the given number of commands.
func quiescentFixture(t *testing.T, seed uint64, n, commands int) *fixture {
	s := newFixture(t, seed, n)
	for i := range commands {
		s.add(s.nodes[i%n], time.Second)
	}
	s.within(5*time.Second, "quiescence", s.quiescent)
	return s
}

func (f *fixture) quiescent() bool {
	for _, n := range f.nodes {
		if n.Alive && n.quiescence == nil {
			return false
		}
	}
	return true
}

// An idle group exchanges only pulses and never calls its engines.
func TestQuiescentGroupSendsOnlyPulses(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3, 5} {
		s := quiescentFixture(t, uint64(nodes), nodes, 3)
		pulses, others := 0, 0
		s.Filter = func(_, _ *Node, m wire.Message) bool {
			switch m.(type) {
			case *wire.Pulse, *wire.Pulsed:
				pulses++
			default:
				others++
			}
			return true
		}
		term, before := s.leader().Status.Term, s.quiescentTicks
		const span = 10 * time.Minute
		s.Run(span)
		if got, want := s.quiescentTicks-before, nodes*int(span/tick); got < want-nodes || got > want+nodes {
			t.Errorf("%d members were quiescent for %d ticks in total, want %d", nodes, got, want)
		}
		if want := 2 * (nodes - 1) * int(span/(5*tick)); pulses < want-4*nodes || pulses > want+4*nodes {
			t.Errorf("%d members sent %d pulses and responses, want %d", nodes, pulses, want)
		}
		if others > 0 || !s.quiescent() || s.leader().Status.Term != term {
			t.Errorf("%d members: %d other messages, term %d after %d", nodes, others, s.leader().Status.Term, term)
		}
		s.Filter = nil
		s.add(s.other(s.leader()), 100*time.Millisecond)
		if got := s.read(s.nodes[0]); got != "4" {
			t.Errorf("the group reads %s after quiescence", got)
		}
		s.within(5*time.Second, "quiescence", s.quiescent)
	}
}

// A read on a quiescent leader completes even if the first heartbeats that would confirm it are lost.
func TestReadOnQuiescentLeader(t *testing.T) {
	t.Parallel()
	s := quiescentFixture(t, 1, 3, 2)
	until := s.now + time.Second
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		x, ok := m.(*wire.Raft)
		return !ok || x.Msg.GetType() != raftpb.MsgHeartbeat || s.now > until
	}
	if got := s.read(s.leader()); got != "2" {
		t.Errorf("read %s, want 2", got)
	}
}

// maxElectionTime is the longest time to replace a silent leader: two election timeouts, a tick, and a few messages.
const maxElectionTime = 2*20*tick + 2*tick

// The leader of a quiescent group goes silent, stops receiving messages, or closes its connections. Failover is as fast
// as without quiescence.
func TestFailoverWhileQuiescent(t *testing.T) {
	t.Parallel()
	var fastest, slowest time.Duration
	for seed := uint64(1); seed <= sample(40); seed++ {
		s := quiescentFixture(t, seed, 3, 1)
		s.Run(time.Duration(seed) * 130 * time.Millisecond)
		old := s.leader()
		last := s.Now()
		s.Filter = func(from, _ *Node, _ wire.Message) bool {
			if from == old {
				last = s.Now()
			}
			return true
		}
		s.Run(500 * time.Millisecond)
		s.Crash(old, true)
		s.within(maxElectionTime, "a successor to the silent leader", func() bool { n := s.leader(); return n != nil && n != old && n.Status.Online })
		took := s.Now() - last
		if took < 20*tick-tick {
			t.Errorf("seed %d: elected %v after the leader was last heard, before the election timeout", seed, took)
		}
		if fastest == 0 || took < fastest {
			fastest = took
		}
		slowest = max(slowest, took)
		s.Filter = nil
		s.add(s.leader(), time.Second)

		s = quiescentFixture(t, seed, 3, 1)
		old = s.leader()
		s.Crash(old, false)
		s.within(4*tick, "a successor to the disconnected leader", func() bool { n := s.leader(); return n != nil && n != old && n.Status.Online })

		s = quiescentFixture(t, seed, 3, 1)
		s.Run(time.Duration(seed) * 130 * time.Millisecond)
		unreachable := s.leader()
		for _, n := range s.nodes {
			if n != unreachable {
				s.Block(n.Index, unreachable.Index)
			}
		}
		s.within(maxElectionTime, "the unreachable leader to step down", func() bool { return unreachable.Status.Role != core.RoleLeader })
		s.within(2*maxElectionTime, "a successor to the unreachable leader", func() bool { n := s.leader(); return n != nil && n != unreachable && n.Status.Online })
	}
	t.Logf("silent leaders were replaced %v to %v after they were last heard", fastest, slowest)
}

// A follower that misses the leader's last messages catches up before the group becomes quiescent.
func TestFollowerCatchesUpBeforeQuiescence(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(40); seed++ {
		s := newFixture(t, seed, 3)
		behind := s.other(s.leader())
		s.Net.Loss = 0.3
		for range 5 {
			s.add(s.leader(), 30*time.Second)
		}
		s.Net.Loss = 0
		s.within(10*time.Second, "quiescence", s.quiescent)
		if len(behind.Log) != 5 {
			t.Fatalf("seed %d: %v is quiescent with %d of 5 commands", seed, behind, len(behind.Log))
		}
	}
}

// Strong reads on the leader do not wake the followers' engines.
func TestReadsDoNotWakeFollowers(t *testing.T) {
	t.Parallel()
	s := quiescentFixture(t, 1, 3, 2)
	s.Run(time.Second)
	lead, before := s.leader(), s.driverHeartbeats
	for i := range 100 {
		if got := s.read(lead); got != "2" {
			t.Fatalf("read %d returned %s", i, got)
		}
		s.Run(30 * time.Millisecond)
		for _, n := range s.nodes {
			if n != lead && n.quiescence == nil {
				t.Fatalf("read %d woke %v", i, n)
			}
		}
	}
	if got := s.driverHeartbeats - before; got < 100 { // a read needs one response; see core/direct.go
		t.Errorf("only %d heartbeats were handled without the engine", got)
	}
}

// A group quiesces while a durable member is down, and still removes that member on time or takes it back. One of three voters
// stays.
func TestQuiescenceWithAbsentMember(t *testing.T) {
	t.Parallel()
	for _, members := range []int{5, 3} {
		s := durableFixture(t, 1, members)
		s.within(10*time.Second, "all voters", func() bool { return s.leader().Status.Voters == members })
		absent, down := s.other(s.leader()), map[int]time.Duration{5: 4 * time.Minute, 3: 20 * time.Minute}[members]
		s.Crash(absent, false)
		crashed := s.Now()
		s.add(s.leader(), time.Second)
		s.within(15*time.Second, "quiescence", s.quiescent)
		before := s.quiescentTicks
		s.Run(down)
		if got, all := s.quiescentTicks-before, (members-1)*int(down/tick); got < all*95/100 {
			t.Errorf("the members were quiescent for %d of %d ticks", got, all)
		}
		if members == 3 {
			n := s.Start(slices.Index(s.nodes, absent), core.Normal, 3)
			s.within(5*time.Second, "the member's return", func() bool {
				return s.Converged() && s.isVoter(n) && len(n.Log) == 1 && n.Status.Member == absent.Status.Member
			})
			continue
		}
		s.within(time.Minute, "the removal", func() bool { return !s.isVoter(absent) })
		if took := s.Now() - crashed; took < 5*time.Minute || took > 5*time.Minute+2*time.Second {
			t.Errorf("removed after %v, want 5m", took)
		}
	}
}

// A group quiesces soon after it has lost a member, because the ticks of thousands of such groups would delay the
// elections of the others. It still replaces that member on time.
func TestQuiescenceBeforeReplacement(t *testing.T) {
	t.Parallel()
	for _, s := range []*fixture{newFixture(t, 1, 3), durableFixture(t, 1, 4)} {
		s.within(5*time.Second, "quiescence", s.quiescent)
		absent := s.nodes[slices.IndexFunc(s.nodes, func(n *Node) bool { return n != s.leader() && s.isVoter(n) })]
		s.Crash(absent, false)
		s.Run(3 * time.Second)
		if !s.quiescent() {
			t.Errorf("%d members: not quiescent 3s after the crash", len(s.nodes))
		}
		s.Run(6 * time.Second)
		if !s.isVoter(absent) {
			t.Errorf("%d members: the member lost its vote within 9s, want 10s", len(s.nodes))
		}
		s.within(2*time.Second, "the loss of the vote", func() bool { return !s.isVoter(absent) })
	}
}
