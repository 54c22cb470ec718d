package sim

import (
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// twoHistories is a fixture with two histories of two members each. Nodes 0 and 1 have two commands, and nodes 2 and 3
// have one.
type twoHistories struct {
	*fixture
	first, second core.HistoryID
}

// newTwoHistories bootstraps two histories that name a merge policy, and then connects them. onDisk has an element for each history.
func newTwoHistories(t *testing.T, expect int, onDisk [2]bool) *twoHistories {
	return newTunedHistories(t, expect, onDisk, nil)
}

// newTunedHistories is like newTwoHistories, and sets World.Tune.
func newTunedHistories(t *testing.T, expect int, onDisk [2]bool, tune func(*core.Config)) *twoHistories {
	cryptotest.SetGlobalRandom(t, 1)
	s := emptyFixture(t, 1)
	s.Tune = tune
	s.Program, s.NamesMergePolicy = "1", true
	s.partition(func(i int) int { return i / 2 }, 4)
	for i := range 4 {
		if onDisk[i/2] {
			s.Disks[i] = s.newDisk()
		}
		s.Start(i, core.Normal, expect)
	}
	x := &twoHistories{fixture: s}
	x.online()
	for _, i := range []int{0, 1, 2} {
		s.add(s.nodes[i], time.Second)
	}
	x.first, x.second = s.nodes[0].Status.HistoryID, s.nodes[2].Status.HistoryID
	s.Heal()
	return x
}

func (h *twoHistories) online() {
	h.t.Helper()
	h.within(30*time.Second, "two histories online", func() bool {
		for _, n := range h.nodes {
			if n.Status == nil || !n.Status.Online || n.Status.Voters != 2 {
				return false
			}
		}
		return true
	})
}

// stayApart checks that the histories keep their own commands and that neither stays frozen.
func (h *twoHistories) stayApart() {
	h.t.Helper()
	h.Run(2 * time.Second)
	h.Until(20*time.Second, func() bool {
		for i, n := range h.nodes[:4] {
			if want := []core.HistoryID{h.first, h.second}[i/2]; n.Status.HistoryID != want || len(n.Log) != 2-i/2 ||
				strings.Contains(n.Status.Notes.String(), "commands are paused") {
				h.t.Fatalf("%v is in history %x with %d commands: %s", n, n.Status.HistoryID[:5], len(n.Log), n.Status.Notes.String())
			}
		}
		return false
	})
}

func (h *twoHistories) reportsConflict(n *Node, with core.HistoryID) {
	h.t.Helper()
	if s := n.Status; len(s.Conflicts) != 1 || s.Conflicts[0].HistoryID != with || !strings.HasPrefix(s.Notes.String(), "history conflict") {
		h.t.Fatalf("%v has the conflicts %v and the note %q", n, s.Conflicts, s.Notes.String())
	}
}

// orderMerge asks a member to merge another history into its own, and waits for the response.
func (h *twoHistories) orderMerge(n *Node, other core.HistoryID) (result core.Response) {
	h.t.Helper()
	q := &core.Request{Kind: core.RequestMerge, History: other, Host: func(a core.Response) { result = a }}
	n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	h.within(30*time.Second, "a response", func() bool { return result.Request != nil })
	return result
}

func (h *twoHistories) merged() {
	h.t.Helper()
	h.within(30*time.Second, "one history", h.Converged)
	if sum := h.read(h.nodes[3]); sum != "3" || len(h.nodes[0].Status.Conflicts) > 0 {
		h.t.Fatalf("the sum is %s, and the conflicts are %v", sum, h.nodes[0].Status.Conflicts)
	}
}

// follower returns the follower of history 0 or 1.
func (h *twoHistories) follower(history int) *Node {
	if n := h.nodes[2*history]; n.Status.Role != core.RoleLeader {
		return n
	}
	return h.nodes[2*history+1]
}

// Durable histories that were bootstrapped separately do not merge until a member orders a merge. This also holds after
// a restart.
func TestConflictingHistoriesMergeOnlyByOrder(t *testing.T) {
	for name, c := range map[string]struct {
		orders int // history whose follower orders the merge
	}{
		"ordered by the winner": {orders: 0},
		"ordered by the loser":  {orders: 1},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTwoHistories(t, 2, [2]bool{true, true})
			x.stayApart()
			for i, n := range x.nodes {
				x.Crash(n, false)
				x.Start(i, core.Normal, 2)
			}
			x.online()
			x.stayApart()
			n, other := x.follower(c.orders), []core.HistoryID{x.second, x.first}[c.orders]
			x.reportsConflict(n, other)
			if result := x.orderMerge(n, other); result.Failure != "" {
				t.Fatalf("merge order returned %+v", result)
			}
			x.merged()
		})
	}
}

// Two conflicting histories do not merge indirectly through a third history that is longer than both. It detects no conflicts,
// because it would lose otherwise.
func TestNoMergeThroughThirdHistory(t *testing.T) {
	x := newTwoHistories(t, 2, [2]bool{true, true})
	x.partition(func(i int) int { return i / 4 }, 5)
	x.Tune = func(c *core.Config) { c.BootstrapAlone, c.Bugs.MergeAll = true, true }
	third := x.Start(4, core.Normal, 1)
	for range 3 {
		x.add(third, 30*time.Second)
	}
	for i := range 4 { // unlike Heal, this keeps the bonds between the two sides
		delete(x.blocked, [2]int{i, 4})
		delete(x.blocked, [2]int{4, i})
	}
	x.within(10*time.Second, "bonds", func() bool { return len(third.bonds) == 4 })
	x.stayApart()
}

// Each side of a conflict upgrades its command type independently. A merge order fails while the other side cannot
// decode the commands.
func TestUpgradeDuringConflict(t *testing.T) {
	x := newTwoHistories(t, 2, [2]bool{true, true})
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
		t.Errorf("the current type is %q", got)
	}
	if result := x.orderMerge(n, x.second); !strings.Contains(result.Failure, "same version") {
		t.Errorf("merge order returned %+v", result)
	}
}

// An operator can drop a history that has no quorum, but cannot keep it.
func TestMergeOfHistoryWithoutQuorum(t *testing.T) {
	x := newTwoHistories(t, 2, [2]bool{true, true})
	x.Crash(x.nodes[3], false)
	x.Run(10 * time.Second)
	if result := x.orderMerge(x.nodes[2], x.first); !strings.Contains(result.Failure, "needs the leader of the history to keep") {
		t.Errorf("merge order returned %+v", result)
	}
	if result := x.orderMerge(x.nodes[0], x.second); result.Failure != "" {
		t.Fatalf("merge order returned %+v", result)
	}
	late := x.Start(3, core.Normal, 2)
	x.within(time.Minute, "one history", x.Converged)
	for _, n := range []*Node{x.nodes[2], late} {
		if sum := x.read(n); sum != "2" || !hasEvent(n, core.EventSaveCopy) || !hasEvent(n, core.EventDropped) {
			t.Errorf("%v has the sum %s and the events %+v", n, sum, n.Events)
		}
	}
}

// A merge order fails while the other history is unreachable, and has no effect later.
func TestMergeOrderNeedsBothHistories(t *testing.T) {
	x := newTwoHistories(t, 2, [2]bool{true, true})
	x.Run(time.Second)
	x.partition(func(i int) int { return i / 2 }, 4)
	if result := x.orderMerge(x.nodes[0], x.second); result.Outcome != core.FailedOffline {
		t.Errorf("merge order returned %+v", result)
	}
	x.Heal()
	x.stayApart()
}

// Histories that name a merge policy merge automatically if one of them is volatile, or if they expect only one member.
func TestNoConflict(t *testing.T) {
	t.Run("one in memory", func(t *testing.T) { newTwoHistories(t, 2, [2]bool{true, false}).merged() })
	t.Run("one member expected", func(t *testing.T) {
		s := emptyFixture(t, 1)
		s.NamesMergePolicy = true
		s.partition(func(i int) int { return i }, 2)
		for i := range 2 {
			s.Disks[i] = s.newDisk()
			s.Tune = func(c *core.Config) { c.BootstrapAlone = true }
			s.add(s.Start(i, core.Normal, 1), 30*time.Second)
		}
		s.Heal()
		s.within(30*time.Second, "one history", s.Converged)
	})
}

// A fork of a protected history shares an ancestor with that history, so the two merge.
func TestForkIsNoConflict(t *testing.T) {
	s := emptyFixture(t, 1)
	s.Tune = func(c *core.Config) { c.AvailabilityFirst = 3 * time.Second }
	for i := range 3 {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, 3)
	}
	s.within(30*time.Second, "a group", func() bool { return s.Converged() && s.nodes[0].Status.Voters == 3 })
	s.partition(func(i int) int { return min(i, 1) }, 3)
	s.within(time.Minute, "a fork", func() bool {
		return s.nodes[0].Status.Online && s.nodes[0].Status.HistoryID != s.nodes[1].Status.HistoryID
	})
	s.Heal()
	s.within(time.Minute, "one history", s.Converged)
}

// A new member that sees both histories joins the history of its bootstrap peers. Without such peers, it joins neither.
func TestJoinDuringConflict(t *testing.T) {
	for _, configured := range [][]id.PeerID{nil, {{3}}} {
		x := newTwoHistories(t, 2, [2]bool{true, true})
		x.Tune = func(c *core.Config) { c.BootstrapPeers = func() []id.PeerID { return configured } }
		x.Filter = func(_, _ *Node, m wire.Message) bool { // block joins until the member knows both histories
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

// A member keeps the temporary copy of the losing history until its own disk has the merged state. It installs a snapshot
// before the disk has synced it.
func TestAbsorptionIsReportedAfterSync(t *testing.T) {
	x := newTunedHistories(t, 2, [2]bool{true, true}, compactEagerly)
	x.stayApart()
	slow := x.follower(1)
	slow.disk.setSyncTime(time.Second)
	winner := x.nodes[0]
	q := &core.Request{Kind: core.RequestMerge, History: x.second, Host: func(core.Response) {}}
	winner.do(func() { winner.eng.HandleRequest(winner.clock(), q) })
	x.within(time.Minute, "the absorption", func() bool { return len(winner.Log) == 3 })
	absorbed := winner.appliedIndex
	for !x.Until(50*time.Millisecond, func() bool { return hasEvent(slow, core.EventAbsorptionStored) }) {
		if x.calls > 1000 {
			t.Fatal("the member reports no absorption")
		}
		x.calls++
		x.Submit(winner, &Op{ID: x.calls, Register: "x", Call: fmt.Sprintf("%d:a x 1", x.calls)}, nil) // the winner keeps compacting its log
	}
	slow.disk.ops = slow.disk.ops[:slow.disk.synced]
	x.Crash(slow, false)
	x.partition(func(i int) int { return i }, 4)
	restarted := x.Start(slow.Index, core.Normal, 2)
	x.Run(10 * time.Second)
	if id, last := restarted.Status.HistoryID, restarted.disk.open.syncedIndex; id != x.first || last < absorbed {
		t.Errorf("after a power failure, the member has history %x up to index %d, want %x up to %d", id[:5], last, x.first[:5], absorbed)
	}
}
