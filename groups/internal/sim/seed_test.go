package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// seededFixture returns an empty fixture whose groups start from an initial state.
func seededFixture(t *testing.T, seed uint64) *fixture {
	s := emptyFixture(t, seed)
	s.LoadInitialState = func(_ *Node, done func(*InitialState)) {
		done(&InitialState{ID: id.Of("backup"), State: StateMachine{"x": "5"}, Log: []Entry{{Index: 1, Term: 1, Cmd: "0:a x 5"}}})
	}
	return s
}

// A seeded group accepts no commands until a bootstrap quorum has entered its history. A member that the leader has
// added but that does not know this yet does not count, because it could still bootstrap another history.
func TestSeededGroupWaitsForQuorum(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, c := range []struct{ members, voters int }{{3, 1}, {3, 5}, {5, 1}, {5, 3}, {7, 3}, {7, 5}} {
		t.Run(fmt.Sprintf("%d members, at most %d vote", c.members, c.voters), func(t *testing.T) {
			t.Parallel()
			s := seededFixture(t, 1)
			s.Tune = func(cfg *core.Config) {
				cfg.MaxVoters = c.voters
				cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
			}
			need := c.members/2 + 1
			admitted := make(map[*Node]bool) // members other than the bootstrapping member
			s.Filter = func(_, to *Node, m wire.Message) bool {
				if _, ok := m.(*wire.Admitted); ok && len(admitted) < need-2 {
					admitted[to] = true
				} else if ok {
					return admitted[to]
				}
				return true
			}
			for i := range c.members {
				s.Start(i, core.Normal, c.members)
			}
			s.within(20*time.Second, "list of members", func() bool {
				l := s.leader()
				return l != nil && len(l.Status.Members) >= need
			})
			s.Run(10 * time.Second)
			o := &Op{ID: 1, Register: "x", Call: "1:a x 1"}
			s.Submit(s.leader(), o, nil)
			read := &Op{Register: "x"}
			s.Read(s.leader(), read, nil)
			s.leader().do(func() { s.leader().eng.Fence(s.leader().clock()) })
			s.Run(5 * time.Second)
			if o.OK || read.OK || s.leader().Status.Fenced {
				t.Errorf("while %d of %d members are unjoined: command ok=%v, read ok=%v, fenced=%v",
					c.members-need+1, c.members, o.OK, read.OK, s.leader().Status.Fenced)
			}
			s.Filter = nil
			s.within(20*time.Second, "fence on all members", func() bool {
				return !slices.ContainsFunc(s.nodes, func(n *Node) bool { return n.Status == nil || !n.Status.Fenced })
			})
			if !o.OK || !read.OK {
				t.Errorf("in the end: command ok=%v, read ok=%v", o.OK, read.OK)
			}
		})
	}
}

// The bootstrapping member crashes after it requests votes but before it persists its own vote and its seed. The other
// members have voted for a history that can never start, so they bootstrap another history.
func TestBootstrapAfterSeedIsLost(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := seededFixture(t, seed)
		s.Tune = func(cfg *core.Config) {
			cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
		}
		var bootstrapper *Node
		s.Filter = func(from, _ *Node, m wire.Message) bool {
			if _, ok := m.(*wire.Accept); ok && bootstrapper == nil {
				bootstrapper = from
				s.After(0, func() { s.Crash(bootstrapper, false) })
			}
			return true
		}
		for i := range 3 {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, 3)
		}
		s.within(20*time.Second, "vote", func() bool { return bootstrapper != nil && !bootstrapper.Alive })
		s.Start(bootstrapper.Index, core.Normal, 3)
		s.within(30*time.Second, "convergence", s.Converged)
	}
}

// Two seeded histories with the same state and one member each meet and merge. The result has at most two members,
// fewer than a bootstrap quorum, so it accepts no commands either.
func TestMergedSeededGroupsWaitForQuorum(t *testing.T) {
	t.Parallel()
	s := seededFixture(t, 1)
	s.Tune = func(cfg *core.Config) {
		cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
	}
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		_, admitted := m.(*wire.Admitted)
		return !admitted
	}
	s.partition(func(i int) int { return i / 3 }, 6)
	for i := range 6 {
		s.Start(i, core.Normal, 5)
	}
	leads := func(n *Node) bool { return n.Status != nil && n.Status.Role == core.RoleLeader }
	s.within(20*time.Second, "two histories", func() bool { return slices.ContainsFunc(s.nodes[:3], leads) && slices.ContainsFunc(s.nodes[3:], leads) })
	s.Heal()
	winner := -1
	s.within(20*time.Second, "merge", func() bool {
		winner = slices.IndexFunc(s.nodes, func(n *Node) bool { return leads(n) && len(n.Status.Absorbed) > 0 })
		return winner >= 0
	})
	o := &Op{ID: 1, Register: "x", Call: "1:a x 1"}
	s.Submit(s.nodes[winner], o, nil)
	s.Run(5 * time.Second)
	if o.OK {
		t.Error("a command was acknowledged while enough members are unjoined to bootstrap another history")
	}
	s.Filter = nil
	s.within(30*time.Second, "convergence", func() bool { return s.Converged() && o.OK })
}
