package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

func (f *fixture) fence(nodes ...*Node) {
	f.t.Helper()
	for _, n := range nodes {
		n.do(func() { n.eng.Fence(n.clock()) })
	}
	f.within(10*time.Second, "fence", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return !n.Status.Fenced })
	})
}

// The leader crashes before it commits a fed command, and the next leader immediately receives a fence request. The
// command is still ordered before the fence, even if its submitter learns of the new leader late.
func TestFenceComesAfterFedCommands(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(30); seed++ {
		s := newFixture(t, seed, 5)
		s.Run(time.Second) // let all members learn the voters
		lead := s.leader()
		feeder := s.other(lead)
		s.Filter = func(from, _ *Node, m wire.Message) bool {
			_, log := m.(*wire.Raft)
			return from != lead || !log
		}
		fed := &Op{ID: 1, Register: "x", Call: "1:a x 1", Feed: true}
		s.Submit(feeder, fed, nil)
		s.within(time.Second, "the feed to be appended", func() bool { return fed.Acked })
		s.Crash(lead, false)
		led := time.Duration(0) // time at which the new leader was elected
		s.OnStatus = func(n *Node) {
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

// A policy change fails immediately in a fenced group.
func TestConfigureAfterFence(t *testing.T) {
	t.Parallel()
	s := newFixture(t, 1, 3)
	s.fence(s.nodes...)
	for _, n := range s.nodes {
		var got *core.Response
		q := &core.Request{
			Kind: core.RequestPolicy, Update: core.PolicyUpdate{Parts: core.PartExpect, Policy: core.Policy{Expect: 3}}, Host: func(a core.Response) { got = &a },
		}
		n.do(func() { n.eng.HandleRequest(n.clock(), q) })
		s.within(2*time.Second, "a response", func() bool { return got != nil })
		if got.Failure == "" || got.Outcome != core.FailedFenced {
			t.Errorf("response %+v, want FailedFenced", got)
		}
	}
}
