package sim

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // runs create much short-lived garbage; the default spends a third of the time in GC
	goleak.VerifyTestMain(m)
}

// fixture is a World with helpers for scripted tests.
type fixture struct {
	*World
	t     *testing.T
	calls int
}

func emptyFixture(t *testing.T, seed uint64) *fixture {
	w := New(seed, Network{Delay: time.Millisecond})
	w.EnableTrace()
	return &fixture{World: w, t: t}
}

// newFixture returns a running group with the given number of nodes.
func newFixture(t *testing.T, seed uint64, nodes int) *fixture {
	s := emptyFixture(t, seed)
	for i := range nodes {
		s.Start(i, core.Normal, 1)
	}
	s.within(4*time.Second, "convergence", s.Converged)
	// Members are promoted after they join.
	s.within(3*time.Second, "voters", func() bool {
		return s.leader().Status.Voters == min(nodes-1+nodes%2, 5) || nodes == 2 && s.leader().Status.Voters == 2
	})
	return s
}

// within fails the test unless cond becomes true within limit.
func (f *fixture) within(limit time.Duration, what string, cond func() bool) {
	f.t.Helper()
	start := f.Now()
	if !f.Until(limit, cond) {
		f.t.Fatalf("timed out waiting for %s after %v: %v\n%s", what, f.Now()-start, (&Scenario{World: f.World}).describe(),
			strings.Join(f.trace[max(0, len(f.trace)-80):], "\n"))
	}
}

func (f *fixture) leader() (out *Node) {
	for _, n := range f.nodes {
		if n.Alive && n.Status != nil && n.Status.Role == core.RoleLeader && (out == nil || n.Status.Term > out.Status.Term) {
			out = n
		}
	}
	return out
}

func (f *fixture) other(not ...*Node) *Node {
	for _, n := range f.nodes {
		eligible := n.Alive
		for _, x := range not {
			eligible = eligible && x != n
		}
		if eligible {
			return n
		}
	}
	f.t.Fatal("no other node")
	return nil
}

// add executes a command that increments the register x. The result of the operation is the new value.
func (f *fixture) add(n *Node, limit time.Duration) *Op {
	f.t.Helper()
	f.calls++
	o := &Op{ID: f.calls, Register: "x", Call: fmt.Sprintf("%d:a x 1", f.calls)}
	f.Submit(n, o, nil)
	f.within(limit, "a response", func() bool { return o.Done })
	if !o.OK {
		f.t.Fatalf("%v failed", o)
	}
	return o
}

func (f *fixture) read(n *Node) string {
	f.t.Helper()
	o := &Op{Register: "x"}
	f.Read(n, o, nil)
	f.within(2*time.Second, "the result of a read", func() bool { return o.Done })
	if !o.OK {
		f.t.Fatalf("%v failed", o)
	}
	return o.Result
}

func (f *fixture) leave(n *Node) {
	f.t.Helper()
	n.do(func() { n.eng.Leave(n.clock()) })
	f.within(2900*time.Millisecond, "a confirmed departure", func() bool { return n.Left })
	f.Crash(n, false)
}

func TestBootstrapJoinExecuteRead(t *testing.T) {
	t.Parallel()
	s := newFixture(t, 1, 3)
	for i := range 30 {
		o := s.add(s.nodes[i%3], time.Second)
		if o.Index != core.Index(i+1) || o.Result != fmt.Sprint(i+1) {
			t.Fatalf("%v: result %s at %d", o, o.Result, o.Index)
		}
		if got := s.read(s.nodes[(i+1)%3]); got != o.Result {
			t.Fatalf("another member reads %s after %s", got, o.Result)
		}
	}
}

// A crashed leader is replaced immediately if its connections close, and otherwise after the election timeout.
func TestFailoverAfterLeaderCrash(t *testing.T) {
	t.Parallel()
	for silent, limit := range map[bool]time.Duration{false: time.Second, true: 5 * time.Second} {
		t.Run(fmt.Sprintf("silent=%v", silent), func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= sample(20); seed++ {
				s := newFixture(t, seed, 3)
				s.add(s.nodes[0], time.Second)
				old := s.leader()
				s.Crash(old, silent)
				if o := s.add(s.other(old), limit); o.Index != 2 {
					t.Fatalf("index %d", o.Index)
				}
				s.Start(old.Index, core.Normal, 1)
				s.within(20*time.Second, "convergence", s.Converged)
				if got := s.read(s.nodes[old.Index]); got != "2" {
					t.Fatalf("the restarted member reads %s", got)
				}
			}
		})
	}
}

// A leaving leader transfers leadership first, so no caller waits for an election timeout. The last member leaves
// without a transfer.
func TestLeavingLeaderTransfersLeadership(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := newFixture(t, seed, 5)
		for left := 4; left >= 1; left-- {
			old := s.leader()
			s.leave(old)
			start := s.Now()
			s.add(s.other(), time.Second)
			if took := s.Now() - start; took > 500*time.Millisecond {
				t.Fatalf("next command %v after the leader had left", took)
			}
			s.within(3*time.Second, "smaller group", func() bool { return len(s.leader().Status.Members) == left })
		}
		s.leave(s.leader())
	}
}

// A bootstrapping member that leaves while peers are about to join adds them first, so that its acknowledged commands
// survive. It does not wait for peers that are leaving too.
func TestOnlyMemberAddsPeersBeforeLeaving(t *testing.T) {
	t.Parallel()
	alone := 0
	for seed := uint64(1); seed <= sample(40); seed++ {
		s := emptyFixture(t, seed)
		for i := range 3 {
			s.Start(i, core.Normal, 1)
		}
		s.within(10*time.Second, "the bootstrap", func() bool { return s.leader() != nil && s.leader().Status.Online })
		bootstrapper := s.leader()
		if seed%4 == 0 {
			for _, n := range s.nodes {
				n.do(func() { n.eng.Leave(n.clock()) })
			}
			s.within(time.Second, "departure of all", func() bool {
				return !slices.ContainsFunc(s.nodes, func(n *Node) bool { return !n.Left })
			})
			continue
		}
		s.add(bootstrapper, time.Second)
		if len(bootstrapper.Status.Members) == 1 {
			alone++
		}
		s.leave(bootstrapper)
		if o := s.add(s.other(bootstrapper), 5*time.Second); o.Result != "2" {
			t.Fatalf("seed %d: the others have %s, want 2", seed, o.Result)
		}
	}
	if manySeeds() && alone < 10 {
		t.Errorf("the bootstrapping member was alone in only %d runs", alone)
	}
}

// Two of three members repeatedly leave at the same time and rejoin. No command is lost.
func TestLeaveAndReturn(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(20); seed++ {
		s := newFixture(t, seed, 3)
		sum := 0
		for range 5 {
			s.add(s.other(), time.Second)
			sum++
			a := s.leader()
			b := s.other(a)
			for _, n := range []*Node{a, b} {
				n.do(func() { n.eng.Leave(n.clock()) })
			}
			s.within(2900*time.Millisecond, "departure of both", func() bool { return a.Left && b.Left })
			s.Crash(a, false)
			s.Crash(b, false)
			s.add(s.other(), 5*time.Second)
			sum++
			s.Start(a.Index, core.Normal, 1)
			s.Start(b.Index, core.Normal, 1)
			s.within(20*time.Second, "convergence", s.Converged)
			s.within(20*time.Second, "three voters", func() bool { return s.leader().Status.Voters == 3 })
		}
		for _, n := range s.nodes {
			if got := s.read(n); got != fmt.Sprint(sum) {
				t.Fatalf("%v reads %s, want %d", n, got, sum)
			}
		}
	}
}

// The state survives a rolling restart of volatile members.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= sample(10); seed++ {
		s := newFixture(t, seed, 3)
		sum := 0
		for round := range 9 {
			n := s.nodes[round%3]
			s.add(n, time.Second)
			sum++
			s.Crash(n, round%2 == 0)
			s.Run(time.Second)
			s.Start(n.Index, core.Normal, 1)
			s.within(30*time.Second, "convergence", s.Converged)
			s.within(10*time.Second, "three voters", func() bool { return s.leader().Status.Voters == 3 })
			if got := s.read(s.nodes[n.Index]); got != fmt.Sprint(sum) {
				t.Fatalf("seed %d: read returned %s, want %d", seed, got, sum)
			}
		}
	}
}

// An isolated member is removed. It learns of the removal when it reconnects, and rejoins under a new ID.
func TestIsolatedMemberIsRemovedAndRejoins(t *testing.T) {
	t.Parallel()
	s := newFixture(t, 3, 3)
	s.add(s.nodes[0], time.Second)
	lost := s.other(s.leader())
	before := lost.Status.Member
	for i := range s.nodes {
		if i != lost.Index {
			s.Block(i, lost.Index)
			s.Block(lost.Index, i)
		}
	}
	s.within(30*time.Second, "removal", func() bool { return len(s.leader().Status.Members) == 2 })
	if s.leader().Status.Voters != 2 {
		t.Errorf("%d voters are left", s.leader().Status.Voters)
	}
	if lost.Status.Online || lost.Status.Reason == "" {
		t.Errorf("the isolated member reports %+v", lost.Status)
	}
	s.add(s.other(lost), time.Second)
	s.Heal()
	s.within(10*time.Second, "convergence", s.Converged)
	if lost.Status.Member == before {
		t.Error("the member rejoined under its old ID")
	}
	if got := s.read(lost); got != "2" {
		t.Errorf("the member reads %s", got)
	}
}

// Two histories that were bootstrapped separately merge and keep the commands of both.
func TestSeparateHistoriesMerge(t *testing.T) {
	t.Parallel()
	for name, with := range map[string][]int{"both hold commands": {0, 1, 2, 3}, "one holds commands": {0}, "both are empty": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= sample(20); seed++ {
				s := emptyFixture(t, seed)
				w := s.World
				w.NamesMergePolicy = len(with) == 4 // a history without commands joins in any case
				apart := func() {
					for _, pair := range [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}} {
						w.blocked[pair], w.blocked[[2]int{pair[1], pair[0]}] = true, true
					}
				}
				apart()
				nodes := 4
				if len(with) < 4 {
					nodes = 3 // the third node is alone in an empty history
				}
				for i := range nodes {
					w.Start(i, core.Normal, 1)
				}
				s.within(20*time.Second, "two histories", func() bool {
					for _, n := range w.nodes {
						if n.Status == nil || !n.Status.Online || n.Index < 2 && len(n.Status.Members) != 2 {
							return false
						}
					}
					return true
				})
				for _, i := range with {
					s.add(w.nodes[i], time.Second)
				}
				w.Heal()
				s.within(15*time.Second, "one group", w.Converged)
				s.within(10*time.Second, "the commands of both histories", func() bool {
					for _, n := range w.nodes {
						if len(n.Log) != len(with) {
							return false
						}
					}
					return true
				})
				for _, n := range w.nodes {
					if want := fmt.Sprint(len(with)); s.read(n) != want && len(with) > 0 {
						t.Fatalf("seed %d: %v reads %s, want %s", seed, n, s.read(n), want)
					}
				}
			}
		})
	}
}
