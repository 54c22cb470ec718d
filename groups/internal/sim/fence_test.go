package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

func (s *stage) fence(nodes ...*Node) {
	s.t.Helper()
	for _, n := range nodes {
		n.do(func() { n.eng.Fence(n.clock()) })
	}
	s.within(10*time.Second, "fence", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return !n.Status.Fenced })
	})
}

// A fed command whose leader dies before it is committed comes before a fence that the next leader is asked for at
// once, also if the member that fed it hears of that leader late.
func TestFenceComesAfterFedCommands(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(30); seed++ {
		s := newStage(t, seed, 5)
		s.Run(time.Second) // so that all know who votes
		lead := s.leader()
		feeder := s.other(lead)
		s.Filter = func(from, _ *Node, m wire.Message) bool {
			_, log := m.(*wire.Raft)
			return from != lead || !log
		}
		fed := &Op{ID: 1, Name: "x", Call: "1:a x 1", Feed: true}
		s.Submit(feeder, fed, nil)
		s.within(time.Second, "place in the log", func() bool { return fed.Acked })
		s.Crash(lead, false)
		led := time.Duration(0) // since when there is another leader
		s.Notice = func(n *Node) {
			if led == 0 && n != lead && n.Status != nil && n.Status.Role == core.RoleLeader {
				led = s.Now()
			}
		}
		s.Filter = func(from, to *Node, _ wire.Message) bool {
			return from != feeder && to != feeder || led != 0 && s.Now() > led+time.Second
		}
		s.fence(slices.DeleteFunc(slices.Clone(s.nodes), func(n *Node) bool { return n == lead })...)
		if len(feeder.Log) != 1 {
			t.Fatalf("seed %d: applied %v, want the fed command", seed, feeder.Log)
		}
	}
}

// A change of the settings of a group that takes no commands any more fails at once.
func TestConfigureAfterFence(t *testing.T) {
	t.Parallel()
	s := newStage(t, 1, 3)
	s.fence(s.nodes...)
	for _, n := range s.nodes {
		var got *core.Response
		q := &core.Request{
			Kind: core.RequestPolicy, Update: core.PolicyUpdate{Parts: core.PartExpect, Policy: core.Policy{Expect: 3}}, Host: func(a core.Response) { got = &a },
		}
		n.do(func() { n.eng.HandleRequest(n.clock(), q) })
		s.within(2*time.Second, "answer", func() bool { return got != nil })
		if got.Failure == "" || got.Outcome != core.FailedFenced {
			t.Errorf("answer %+v", got)
		}
	}
}
