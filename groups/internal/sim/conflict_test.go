package sim

import (
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// installations is two histories of two members each: nodes 0 and 1 with two commands, and nodes 2 and 3 with one.
type installations struct {
	*stage
	first, second core.HistoryID
}

// newInstallations bootstraps the histories apart and then connects them. onDisk and released are by history; released
// members behave like those of v0.3.
func newInstallations(t *testing.T, expect int, onDisk, released [2]bool) *installations {
	cryptotest.SetGlobalRandom(t, 1)
	s := emptyStage(t, 1)
	s.Program = "1"
	s.Tune = func(c *core.Config) {
		if i := int(c.Self[0]) - 1; i < 4 {
			c.Bugs.MergeAll = released[i/2]
		}
	}
	s.isolate(func(i int) int { return i / 2 }, 4)
	for i := range 4 {
		if onDisk[i/2] {
			s.Disks[i] = s.newDisk()
		}
		s.Start(i, core.Normal, expect)
	}
	x := &installations{stage: s}
	x.online()
	for _, i := range []int{0, 1, 2} {
		s.add(s.nodes[i], time.Second)
	}
	x.first, x.second = s.nodes[0].Status.HistoryID, s.nodes[2].Status.HistoryID
	s.Heal()
	return x
}

func (x *installations) online() {
	x.t.Helper()
	x.within(30*time.Second, "two histories online", func() bool {
		for _, n := range x.nodes {
			if n.Status == nil || !n.Status.Online || n.Status.Voters != 2 {
				return false
			}
		}
		return true
	})
}

// stayApart checks that the histories keep their own commands and that neither is frozen for long.
func (x *installations) stayApart() {
	x.t.Helper()
	x.Run(2 * time.Second)
	x.Until(20*time.Second, func() bool {
		for i, n := range x.nodes[:4] {
			if want := []core.HistoryID{x.first, x.second}[i/2]; n.Status.HistoryID != want || len(n.Log) != 2-i/2 ||
				strings.Contains(n.Status.Note, "commands are paused") {
				x.t.Fatalf("%v is in history %x with %d commands: %s", n, n.Status.HistoryID[:5], len(n.Log), n.Status.Note)
			}
		}
		return false
	})
}

func (x *installations) reportsConflict(n *Node, with core.HistoryID) {
	x.t.Helper()
	if s := n.Status; len(s.Conflicts) != 1 || s.Conflicts[0].HistoryID != with || !strings.HasPrefix(s.Note, "history conflict") {
		x.t.Fatalf("%v has the conflicts %v and the note %q", n, s.Conflicts, s.Note)
	}
}

// order asks a member to merge with another history and waits for the answer.
func (x *installations) order(n *Node, other core.HistoryID) (answer core.Response) {
	x.t.Helper()
	q := &core.Request{Kind: core.RequestMerge, History: other, Host: func(a core.Response) { answer = a }}
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	x.within(30*time.Second, "answer", func() bool { return answer.Request != nil })
	return answer
}

func (x *installations) merged() {
	x.t.Helper()
	x.within(30*time.Second, "one history", x.Whole)
	if sum := x.read(x.nodes[3]); sum != "3" || len(x.nodes[0].Status.Conflicts) > 0 {
		x.t.Fatalf("the sum is %s, and the conflicts are %v", sum, x.nodes[0].Status.Conflicts)
	}
}

// follower returns the member of the first or second history that does not lead.
func (x *installations) follower(history int) *Node {
	if n := x.nodes[2*history]; n.Status.Role != core.RoleLeader {
		return n
	}
	return x.nodes[2*history+1]
}

// Histories on disk that were bootstrapped separately stay apart, also after a restart and if one of them runs v0.3,
// until any one member orders a merge.
func TestConflict(t *testing.T) {
	for name, c := range map[string]struct {
		released [2]bool
		orders   int // history whose follower orders the merge
	}{
		"ordered by the winner": {orders: 0},
		"ordered by the loser":  {orders: 1},
		"the winner runs v0.3":  {released: [2]bool{true, false}, orders: 1},
		"the loser runs v0.3":   {released: [2]bool{false, true}, orders: 0},
	} {
		t.Run(name, func(t *testing.T) {
			x := newInstallations(t, 2, [2]bool{true, true}, c.released)
			x.stayApart()
			for i, n := range x.nodes {
				x.Crash(n, false)
				x.Start(i, core.Normal, 2)
			}
			x.online()
			x.stayApart()
			n, other := x.follower(c.orders), []core.HistoryID{x.second, x.first}[c.orders]
			x.reportsConflict(n, other)
			if answer := x.order(n, other); answer.Failure != "" {
				t.Fatalf("the order ended with %+v", answer)
			}
			x.merged()
		})
	}
}

// The two sides of a conflict do not end up in one history by merging into a third one that is longer than both.
func TestNoMergeThroughThirdHistory(t *testing.T) {
	x := newInstallations(t, 2, [2]bool{true, true}, [2]bool{})
	x.isolate(func(i int) int { return i / 4 }, 5)
	x.Tune = func(c *core.Config) { c.FoundAlone = true }
	third := x.Start(4, core.Normal, 1)
	for range 3 {
		x.add(third, 30*time.Second)
	}
	for i := range 4 { // unlike Heal, this keeps the bonds between the two sides
		delete(x.cut, [2]int{i, 4})
		delete(x.cut, [2]int{4, i})
	}
	x.within(10*time.Second, "bonds", func() bool { return len(third.bonds) == 4 })
	x.stayApart()
}

// Each side of a conflict upgrades its type of commands by itself. An order fails while the other side cannot read them.
func TestUpgradeDuringConflict(t *testing.T) {
	x := newInstallations(t, 2, [2]bool{true, true}, [2]bool{})
	x.Program = "2"
	for i, n := range x.nodes[:2] {
		x.Crash(n, false)
		x.Start(i, core.Normal, 2)
	}
	x.online()
	x.Run(time.Second)
	n := x.nodes[0]
	x.add(n, 10*time.Second)
	if got := n.Status.Policy.Types.Last(); got != "2" {
		t.Errorf("the type in force is %q", got)
	}
	if answer := x.order(n, x.second); !strings.Contains(answer.Failure, "same version") {
		t.Errorf("the order ended with %+v", answer)
	}
}

// An order fails while the other leader is unreachable, and has no effect later.
func TestMergeOrderNeedsBothLeaders(t *testing.T) {
	x := newInstallations(t, 2, [2]bool{true, true}, [2]bool{})
	x.Run(time.Second)
	x.isolate(func(i int) int { return i / 2 }, 4)
	if answer := x.order(x.nodes[0], x.second); answer.Outcome != core.FailedOffline {
		t.Errorf("the order ended with %+v", answer)
	}
	x.Heal()
	x.stayApart()
}

// Histories still merge by themselves if one is in memory, or if they do not expect several members.
func TestNoConflict(t *testing.T) {
	t.Run("one in memory", func(t *testing.T) { newInstallations(t, 2, [2]bool{true, false}, [2]bool{}).merged() })
	t.Run("one member expected", func(t *testing.T) {
		s := emptyStage(t, 1)
		s.isolate(func(i int) int { return i }, 2)
		for i := range 2 {
			s.Disks[i] = s.newDisk()
			s.Tune = func(c *core.Config) { c.FoundAlone = true }
			s.add(s.Start(i, core.Normal, 1), 30*time.Second)
		}
		s.Heal()
		s.within(30*time.Second, "one history", s.Whole)
	})
}

// A fork of a protected history has a common ancestor with it, so the two merge.
func TestForkIsNoConflict(t *testing.T) {
	s := emptyStage(t, 1)
	s.Tune = func(c *core.Config) { c.AvailabilityFirst = 3 * time.Second }
	for i := range 3 {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, 3)
	}
	s.within(30*time.Second, "a group", func() bool { return s.Whole() && s.nodes[0].Status.Voters == 3 })
	s.isolate(func(i int) int { return min(i, 1) }, 3)
	s.within(time.Minute, "a fork", func() bool {
		return s.nodes[0].Status.Online && s.nodes[0].Status.HistoryID != s.nodes[1].Status.HistoryID
	})
	s.Heal()
	s.within(time.Minute, "one history", s.Whole)
}

// A new member that sees both histories joins the one of its bootstrap peers, and none if it has no such peers.
func TestJoinDuringConflict(t *testing.T) {
	for _, configured := range [][]id.PeerID{nil, {{3}}} {
		x := newInstallations(t, 2, [2]bool{true, true}, [2]bool{})
		x.Tune = func(c *core.Config) { c.BootstrapPeers = func() []id.PeerID { return configured } }
		x.Filter = func(_, _ *Node, m wire.Message) bool { // until it has heard of both
			_, joins := m.(*wire.Join)
			return !joins
		}
		n := x.Start(4, core.Normal, 2)
		x.Run(time.Second)
		x.Filter = nil
		x.Run(10 * time.Second)
		switch s := n.Status; {
		case configured != nil && s.HistoryID != x.second:
			t.Errorf("the member is in history %x, and its bootstrap peer in %x", s.HistoryID[:5], x.second[:5])
		case configured == nil && (!s.HistoryID.IsZero() || len(s.Conflicts) != 2 || !strings.Contains(s.Reason, "history conflict")):
			t.Errorf("the member is in history %x: %s", s.HistoryID[:5], s.Reason)
		}
	}
}
