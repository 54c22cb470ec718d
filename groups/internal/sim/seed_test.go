package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// seededStage is a stage whose groups begin with a state.
func seededStage(t *testing.T, seed uint64) *stage {
	s := emptyStage(t, seed)
	s.Begin = func(_ *Node, done func(*Beginning)) {
		done(&Beginning{ID: id.Of("backup"), State: Machine{"x": "5"}, Log: []Entry{{Index: 1, Term: 1, Cmd: "0:a x 5"}}})
	}
	return s
}

// A group that begins with a state takes no command before as many members have begun with it as found any other group.
// One that is in the leader's list and has not heard of that does not count: it may found another group with the
// others.
func TestFledglingCountsWhoHasBegun(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ members, voters int }{{3, 1}, {3, 5}, {5, 1}, {5, 3}, {7, 3}, {7, 5}} {
		t.Run(fmt.Sprintf("%d members, at most %d vote", c.members, c.voters), func(t *testing.T) {
			t.Parallel()
			s := seededStage(t, 1)
			s.Tune = func(cfg *core.Config) {
				cfg.MaxVoters = c.voters
				cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
			}
			need := c.members/2 + 1
			begun := make(map[*Node]bool) // beside the founder
			s.Filter = func(_, to *Node, m wire.Message) bool {
				if _, ok := m.(*wire.Admitted); ok && len(begun) < need-2 {
					begun[to] = true
				} else if ok {
					return begun[to]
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
			o := &Op{ID: 1, Name: "x", Call: "1:a x 1"}
			s.Submit(s.leader(), o, nil)
			read := &Op{Name: "x"}
			s.Read(s.leader(), read, nil)
			s.leader().do(func() { s.leader().eng.Fence(s.leader().clock()) })
			s.Run(5 * time.Second)
			if o.OK || read.OK || s.leader().Status.Fenced {
				t.Errorf("while %d of %d members are in no group: command ok=%v, read ok=%v, fenced=%v",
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

// A founder loses its power between its request for votes and its own: the others have voted for a history that no
// member can begin, since the state went with the founder's vote. They found another one.
func TestFounderLosesItsState(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := seededStage(t, seed)
		s.Tune = func(cfg *core.Config) {
			cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
		}
		var founder *Node
		s.Filter = func(from, _ *Node, m wire.Message) bool {
			if _, ok := m.(*wire.Accept); ok && founder == nil {
				founder = from
				s.After(0, func() { s.Crash(founder, false) })
			}
			return true
		}
		for i := range 3 {
			s.Disks[i] = s.newDisk()
			s.Start(i, core.Normal, 3)
		}
		s.within(20*time.Second, "vote", func() bool { return founder != nil && !founder.Alive })
		s.Start(founder.Index, core.Normal, 3)
		s.within(30*time.Second, "whole group", s.Whole)
	}
}

// Two groups that began with one state and have no members but their founders meet, and become one. That has one member
// more at most, so it takes no command either.
func TestFledglingsMerge(t *testing.T) {
	t.Parallel()
	s := seededStage(t, 1)
	s.Tune = func(cfg *core.Config) {
		cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
	}
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		_, admitted := m.(*wire.Admitted)
		return !admitted
	}
	s.isolate(func(i int) int { return i / 3 }, 6)
	for i := range 6 {
		s.Start(i, core.Normal, 5)
	}
	leads := func(n *Node) bool { return n.Status != nil && n.Status.Role == core.RoleLeader }
	s.within(20*time.Second, "two histories", func() bool { return slices.ContainsFunc(s.nodes[:3], leads) && slices.ContainsFunc(s.nodes[3:], leads) })
	s.Heal()
	taker := -1
	s.within(20*time.Second, "merge", func() bool {
		taker = slices.IndexFunc(s.nodes, func(n *Node) bool { return leads(n) && len(n.Status.Absorbed) > 0 })
		return taker >= 0
	})
	o := &Op{ID: 1, Name: "x", Call: "1:a x 1"}
	s.Submit(s.nodes[taker], o, nil)
	s.Run(5 * time.Second)
	if o.OK {
		t.Error("a command was acknowledged while enough members to found another group are in none")
	}
	s.Filter = nil
	s.within(30*time.Second, "whole group", func() bool { return s.Whole() && o.OK })
}
