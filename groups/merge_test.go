package groups_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// splitBrain starts disconnected nodes. Each node bootstraps the same group and executes the given number of commands.
func splitBrain(t *testing.T, commands []int, opts ...groups.Option) (*testnet.Net, []*counterGroup) {
	t.Helper()
	net := vtime.Net(t, len(commands), testnet.Patience(2*time.Minute))
	key := groups.RandomKey()
	var gs []*counterGroup
	for i := range commands {
		gs = append(gs, join(t, net.Node(i), key, opts...))
	}
	for i, g := range gs {
		within(t, bootstrapTimeout(), "bootstrap", g.When().IsLeader)
		for k := range commands[i] {
			execute(t, g, int64(100*i+k+1))
		}
	}
	return net, gs
}

// connectAll connects all nodes of a network, and waits until they have discovered each other.
func connectAll(t testing.TB, net *testnet.Net) {
	t.Helper()
	for i, n := range net.Nodes() {
		for _, o := range net.Nodes()[i+1:] {
			if err := n.Discovery().Dial(t.Context(), o.Addr()); err != nil {
				t.Log(err) // a failed dial is fine if discovery succeeds below
			}
		}
	}
	net.WaitFor("all know each other", func() bool {
		for _, n := range net.Nodes() {
			if n.Discovery().Catalog().Len() != net.Len()-1 {
				return false
			}
		}
		return true
	})
}

// waitForCommonLeader waits until all members are online in one history and report the same leader.
func waitForCommonLeader(t *testing.T, gs []*counterGroup, limit time.Duration) groups.PeerID {
	t.Helper()
	started := time.Now()
	for {
		leader, ok := gs[0].Leader()
		same := ok
		for _, g := range gs {
			l, _ := g.Leader()
			same = same && l == leader && g.Status().Online && g.Status().History == gs[0].Status().History
		}
		if same {
			t.Logf("one leader after %v", time.Since(started))
			return leader
		}
		if time.Since(started) > limit {
			for _, g := range gs {
				t.Log(g.Status())
			}
			t.Fatalf("no common leader within %v", limit)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// Three empty histories that were bootstrapped separately merge when their nodes connect.
//
// spec: groups/leader/rivals_with_same_log_pos
func TestMergeOfEmptyHistories(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, gs := splitBrain(t, []int{0, 0, 0})
		connectAll(t, net)
		waitForCommonLeader(t, gs, longTimeout)
		for i, g := range gs {
			res := execute(t, g, 1)
			equal(t, "index", res.Index, groups.Index(i+1))
		}
	})
}

// With MergeRepropose, the longest of three histories that were bootstrapped separately wins the merge, and no command is lost.
//
// spec: groups/leader/rivals_with_different_log_pos
func TestLongestHistoryWinsMerge(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, gs := splitBrain(t, []int{3, 1, 0}, groups.MergeRepropose())
		events := gs[0].Events(t.Context())
		reverted := make(chan error, 1)
		watch := gs[1].When().Committed()
		go func() { _, err := watch.Reverted(t.Context()); reverted <- err }()
		connectAll(t, net)
		equal(t, "leader", waitForCommonLeader(t, gs, longTimeout), net.Node(0).ID())
		for _, g := range gs {
			waitForIndex(t, g, 4)
			equal(t, "sum", query(t, g, groups.Strong).Value, 1+2+3+101)
			equal(t, "committed", g.Committed(), 4)
		}
		within(t, longTimeout, "reverted", func(ctx context.Context) error {
			select {
			case err := <-reverted:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		merged := 0
		for ev := range events {
			if ev.Kind == groups.Merged {
				merged++
				equal(t, "into", ev.Into, gs[0].Status().History)
			}
			if merged == 2 {
				break
			}
		}
		eventually(t, "two ancestors", func() bool { return len(gs[2].Status().Lineage) >= 2 })
		lineage := gs[2].Status().Lineage
		equal(t, "histories that were merged", len(lineage), 2)
		commands := lineage[0].Commands + lineage[1].Commands
		equal(t, "their commands", commands, 1)
	})
}

// Calls made during a merge do not fail, and are not lost, duplicated or reordered.
//
// defects: 13
func TestMergeUnderLoad(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const nodes, senders = 4, 3
		net := vtime.Net(t, nodes, testnet.Patience(3*time.Minute))
		key := groups.RandomKey()
		var gs []*groups.Group[step, struct{}, uint64]
		for i := range nodes {
			g, err := groups.Join(net.Node(i), key, newLedger, fastConsensus, groups.MergeRepropose())
			if err != nil {
				t.Fatal(err)
			}
			gs = append(gs, g)
			within(t, bootstrapTimeout(), "online", g.When().IsLeader)
		}
		var acked atomic.Uint64
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var wg sync.WaitGroup
		for n := range nodes {
			for s := range senders {
				wg.Go(func() {
					for number := uint64(1); ctx.Err() == nil; number++ {
						if _, err := gs[n].Execute(context.Background(), step{n*senders + s, number}); err != nil {
							t.Errorf("node %d: %v", n, err)
							return
						}
						acked.Add(1)
						time.Sleep(5 * time.Millisecond) // lets virtual time advance, because a sole member commits without delay
					}
				})
			}
		}
		net.WaitFor("commands to merge", func() bool { return acked.Load() > 500 })
		connectAll(t, net)
		started := time.Now()
		net.WaitUntil("one history", func() error {
			for i, g := range gs {
				if st := g.Status(); !st.Online || st.History != gs[0].Status().History || len(st.Members) != nodes {
					return fmt.Errorf("node %d:\n%v", i, st)
				}
			}
			return nil
		})
		t.Logf("one history after %v", time.Since(started))
		before := acked.Load()
		net.WaitFor("calls continue", func() bool { return acked.Load() > before+200 })
		stop()
		wg.Wait()
		for n, g := range gs {
			res := must(t, longTimeout, "strong read", func(ctx context.Context) (groups.Result[uint64], error) {
				return g.Query(ctx, struct{}{}, groups.Strong)
			})
			if res.Value != acked.Load() || res.Index != groups.Index(res.Value) {
				t.Errorf("node %d has %d commands at index %d, %d were acknowledged", n, res.Value, res.Index, acked.Load())
			}
		}
		t.Logf("%d commands", acked.Load())
	})
}

// With MergeSurface, the commands of the losing history are handed to the application.
func TestMergeSurface(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, gs := splitBrain(t, []int{3, 2}, fastConsensus, groups.MergeSurface())
		from := gs[1].Status().History
		events := gs[1].Events(t.Context())
		connectAll(t, net)
		waitForCommonLeader(t, gs, longTimeout)
		equal(t, "sum", query(t, gs[1], groups.Strong).Value, 1+2+3)
		for ev := range events {
			if ev.Kind == groups.Diverged {
				equal(t, "commands in the event", ev.Commands, 2)
				break
			}
		}
		all := gs[1].Divergences()
		equal(t, "divergences", len(all), 1)
		if d := all[0]; d.From != from || d.Into != gs[0].Status().History || d.First != 1 || !slices.Equal(d.Commands, []int64{101, 102}) {
			t.Errorf("divergence %+v", d)
		}
		equal(t, "divergences of the other", len(gs[0].Divergences()), 0)
		// The member that switched histories continues with a new session.
		equal(t, "sum after another command", execute(t, gs[1], 10).Value, 16)
	})
}

// With MergeFunc, the application chooses the commands that are proposed in the winning history.
func TestMergeFunc(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		negate := groups.MergeFunc(func(d groups.Divergence[int64]) []int64 {
			var out []int64
			for _, c := range d.Commands {
				out = append(out, -c)
			}
			return out
		})
		net, gs := splitBrain(t, []int{3, 2}, fastConsensus, negate)
		connectAll(t, net)
		waitForCommonLeader(t, gs, longTimeout)
		equal(t, "sum", query(t, gs[1], groups.Strong).Value, 1+2+3-101-102)
		equal(t, "commands", query(t, gs[0], groups.Strong).Index, 5)
		equal(t, "divergences", len(gs[1].Divergences()), 1)

		_, err := groups.Join(net.Node(0), groups.RandomKey(), newCounter, groups.MergeFunc(func(groups.Divergence[string]) []string { return nil }))
		wantError(t, err, groups.ErrTypeMismatch)
	})
}

// joinWithoutWaiting joins a counter group on every node and returns immediately.
func joinWithoutWaiting(t *testing.T, net *testnet.Sim, opts ...groups.Option) []*counterGroup {
	t.Helper()
	key := groups.RandomKey()
	var gs []*counterGroup
	for _, n := range net.Nodes() {
		gs = append(gs, join(t, n, key, opts...))
	}
	return gs
}

// With five expected members, a partition of three bootstraps the group and a partition of two does not. The two join
// after the partition heals.
func TestBootstrapNeedsQuorum(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	simulated(t, 5, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		net.Partition([]int{0, 1, 2}, []int{3, 4})
		gs := joinWithoutWaiting(t, net, groups.ExpectMembers(5))
		for _, g := range gs[:3] {
			within(t, time.Minute, "online", g.When().Online)
		}
		st := gs[0].Status()
		equal(t, "initial voters", st.Voters, 3)
		time.Sleep(time.Minute)
		for _, g := range gs[3:] {
			st := g.Status()
			if st.Online || st.History != "" || !contains(st.Reason, "3 of 5 expected members") {
				t.Fatalf("the minority:\n%v", st)
			}
		}
		net.Heal()
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
			equal(t, "history", g.Status().History, st.History)
		}
	})
}

// Five separate histories merge into one history that has all of their commands.
func TestMergeOfFiveHistories(t *testing.T) {
	simulated(t, 5, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		net.Partition([]int{0}, []int{1}, []int{2}, []int{3}, []int{4})
		gs := joinWithoutWaiting(t, net, groups.MergeRepropose())
		want := int64(0)
		for i, g := range gs {
			within(t, 5*time.Minute, "bootstrap", g.When().IsLeader)
			for k := range i {
				want += int64(10*i + k)
				must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[int64], error) {
					return g.Execute(ctx, int64(10*i+k))
				})
			}
		}
		net.Heal()
		started := time.Now()
		net.WaitUntil("one history", func() error {
			for i, g := range gs {
				if st := g.Status(); !st.Online || len(st.Members) != 5 {
					return fmt.Errorf("node %d:\n%v", i, st)
				}
			}
			return nil
		})
		t.Logf("one history after %v", time.Since(started))
		for _, g := range gs {
			res, err := g.Query(t.Context(), struct{}{}, groups.Strong)
			if err != nil || res.Value != want || res.Index != 10 {
				t.Errorf("%+v, %v, want %d at 10", res, err, want)
			}
		}
		if err := gs[0].LeadershipTransfer(t.Context(), gs[0].Status().Members[0].Peer); err != nil && errors.Is(err, groups.ErrClosed) {
			t.Error(err)
		}
	})
}

// A guard on either leader postpones a merge until it agrees.
func TestMergeGuard(t *testing.T) {
	t.Parallel()
	for guarded, name := range []string{"winner", "loser"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, key := testnet.Simulated(t, 2), groups.RandomKey()
				net.Isolate(0)
				var allowed atomic.Bool
				opts := [][]groups.Option{{groups.MergeRepropose()}, {groups.MergeRepropose()}}
				guard := bridge.Groups.WithHistoryRules(grouphistory.Rules{MayMerge: allowed.Load}).(groups.Option)
				opts[guarded] = append(opts[guarded], guard)
				gs := []*counterGroup{join(t, net.Node(0), key, opts[0]...), join(t, net.Node(1), key, opts[1]...)}
				for _, g := range []*counterGroup{gs[0], gs[0], gs[1]} {
					within(t, time.Minute, "bootstrap", g.When().IsLeader)
					execute(t, g, 1)
				}
				net.Heal()
				net.DiscoverAll(t.Context())
				time.Sleep(time.Minute)
				if gs[0].Status().History == gs[1].Status().History {
					t.Fatal("the histories have merged despite the guard")
				}
				allowed.Store(true)
				waitForCommonLeader(t, gs, 2*time.Minute)
				equal(t, "sum", query(t, gs[1], groups.Strong).Value, 3)
			})
		})
	}
}
