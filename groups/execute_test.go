package groups_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// startLeaderAndFollowers starts a group in which node 0 bootstraps alone and is the leader. Nodes 1 and 2 join before
// the first command.
func startLeaderAndFollowers(t *testing.T) (*testnet.Net, []*counterGroup) {
	t.Helper()
	net := vtime.Net(t, 1)
	key := groups.RandomKey()
	g := []*counterGroup{join(t, net.Node(0), key)}
	leads := func(i int) {
		t.Helper()
		within(t, bootstrapTimeout(), "online", g[i].When().Online)
		leader, ok := g[i].Leader()
		equal(t, "has a leader", ok, true)
		equal(t, "leader", leader, net.Node(0).ID())
		equal(t, "committed", g[i].Committed(), 0)
	}
	leads(0)
	net.Add()
	net.Add()
	net.DiscoverAll(t.Context())
	g = append(g, join(t, net.Node(1), key), join(t, net.Node(2), key))
	equal(t, "id of the second", g[1].ID(), g[0].ID())
	equal(t, "id of the third", g[2].ID(), g[0].ID())
	leads(1)
	leads(2)
	return net, g
}

// The leader and the followers execute commands and serve weak reads, before and after the leader is closed.
//
// spec: groups/execute/no_catchup_weak_query
func TestWeakQuery(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, g := startLeaderAndFollowers(t)

		execute(t, g[0], 3)
		execute(t, g[0], 4)
		equal(t, "committed on the leader", g[0].Committed(), 2)
		equal(t, "strong on the leader", query(t, g[0], groups.Strong).Value, 7)
		for i := 1; i <= 2; i++ {
			waitForIndex(t, g[i], 2)
			equal(t, "committed on a follower", g[i].Committed(), 2)
			equal(t, "weak on a follower", query(t, g[i], groups.Weak).Value, 7)
		}

		res := execute(t, g[1], -2)
		equal(t, "index of the follower's command", res.Index, 3)
		equal(t, "result of the follower's command", res.Value, 5)
		if vtime.Active() { // in real time, the leader has committed the command but may still be applying it
			equal(t, "weak on the leader, without a wait", query(t, g[0], groups.Weak).Value, 5)
		}
		// Node 1 having applied the command does not imply that the other follower has.
		for i := range g {
			waitForIndex(t, g[i], 3)
			equal(t, "weak everywhere", query(t, g[i], groups.Weak).Value, 5)
		}

		old := net.Node(0).ID()
		net.Close(0)
		equal(t, "the new leader, as the two see it", nextLeader(t, g[1], old, bootstrapTimeout()), nextLeader(t, g[2], old, bootstrapTimeout()))

		first := must(t, longTimeout, "batch on node 1", func(ctx context.Context) (groups.Batch[int64], error) {
			return g[1].ExecuteMany(ctx, 10, -2, 3)
		})
		equal(t, "end of the first batch", first.Range.Last, 6)
		second := must(t, longTimeout, "batch on node 2", func(ctx context.Context) (groups.Batch[int64], error) {
			return g[2].ExecuteMany(ctx, 20, -4, -1)
		})
		equal(t, "second batch", second.Range, groups.Range{First: 7, Last: 9})
		equal(t, "last result of the second batch", second.Values[2], 31)
		for i := 1; i <= 2; i++ {
			waitForIndex(t, g[i], second.Range.Last)
			equal(t, "committed at the end", g[i].Committed(), 9)
			equal(t, "weak at the end", query(t, g[i], groups.Weak).Value, 31)
		}
	})
}

// Strong reads on the leader and on a follower return the committed state and its index.
//
// spec: groups/execute/no_catchup_strong_query
func TestStrongQuery(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, g := startLeaderAndFollowers(t)
		execute(t, g[0], 3)
		execute(t, g[0], 4)
		waitForIndex(t, g[1], 2)
		equal(t, "committed on the leader", g[0].Committed(), 2)

		strong := groups.Result[int64]{Value: 7, Index: 2}
		equal(t, "strong on the leader", query(t, g[0], groups.Strong), strong)
		equal(t, "weak on the follower", query(t, g[1], groups.Weak), strong)
		equal(t, "strong on the follower", query(t, g[1], groups.Strong), strong)

		// A strong read takes one round trip on any of three voters, and a weak read takes none. Compare the
		// minimum of many measurements, because single measurements are noisy.
		waitForMembership(t, g) // a leader that is still the only voter needs no round trip
		fastest := func(best time.Duration, g *counterGroup, c groups.Consistency) time.Duration {
			for range 30 {
				started := time.Now()
				query(t, g, c)
				best = min(best, time.Since(started))
			}
			return best
		}
		onLeader, onFollower, weak := time.Hour, time.Hour, time.Hour
		for started := time.Now(); onLeader <= weak || onFollower <= weak; {
			if onLeader < time.Hour && time.Since(started) > longTimeout {
				t.Fatalf("strong on the follower took %v, on the leader %v, weak %v", onFollower, onLeader, weak)
			}
			leader, follower := g[0], g[1]
			if follower.IsLeader() { // a busy host can cause an election
				leader, follower = follower, leader
			}
			onLeader = fastest(onLeader, leader, groups.Strong)
			onFollower = fastest(onFollower, follower, groups.Strong)
			weak = fastest(weak, follower, groups.Weak)
		}
		if vtime.Active() {
			const roundTrip = 2 * time.Millisecond // of a simulated link; its jitter adds less than another one
			equal(t, "round trips of a strong read on the leader", fastest(time.Hour, g[0], groups.Strong)/roundTrip, 1)
			equal(t, "round trips of a strong read on the follower", fastest(time.Hour, g[1], groups.Strong)/roundTrip, 1)
			equal(t, "duration of a weak read", weak, 0)
		}
	})
}

// startPair starts a group of two members.
func startPair(t *testing.T) []*counterGroup {
	t.Helper()
	_, g := startGroup(t, 2)
	return g
}

// Concurrent single commands from both members are all applied.
//
// spec: groups/execute/execute_is_send_sync_via_joinset
func TestConcurrentExecute(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g := startPair(t)
		var wg sync.WaitGroup
		for i := range int64(5) {
			for member, amount := range []int64{1 + i, 10 + i} {
				wg.Go(func() {
					if _, err := g[member].Execute(t.Context(), amount); err != nil {
						t.Errorf("member %d, amount %d: %v", member, amount, err)
					}
				})
			}
		}
		wg.Wait()
		for _, g := range g {
			waitForIndex(t, g, 10)
			equal(t, "sum", query(t, g, groups.Weak).Value, 75)
		}
	})
}

// Concurrent batches from both members are all applied, each atomically.
//
// spec: groups/execute/execute_many_is_send_sync_via_joinset
func TestConcurrentExecuteMany(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g := startPair(t)
		var wg sync.WaitGroup
		for _, job := range []struct {
			member int
			batch  []int64
		}{
			{0, []int64{1, 2, 3}}, {0, []int64{-1, 5}}, {1, []int64{10, 20}}, {1, []int64{-5, 15}},
		} {
			wg.Go(func() {
				res, err := g[job.member].ExecuteMany(t.Context(), job.batch...)
				if err != nil {
					t.Errorf("member %d, batch %v: %v", job.member, job.batch, err)
					return
				}
				if res.Range.Len() != len(job.batch) || len(res.Values) != len(job.batch) {
					t.Errorf("batch %v got range %v and values %v", job.batch, res.Range, res.Values)
					return
				}
				for i := 1; i < len(job.batch); i++ {
					if res.Values[i] != res.Values[i-1]+job.batch[i] {
						t.Errorf("batch %v was interleaved with other commands: %v", job.batch, res.Values)
					}
				}
			})
		}
		wg.Wait()
		for _, g := range g {
			waitForIndex(t, g, 9)
			equal(t, "sum", query(t, g, groups.Weak).Value, 50)
		}
	})
}

// Concurrent queries of both kinds on both members agree.
//
// spec: groups/execute/query_is_send_sync_via_joinset
func TestConcurrentQueries(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g := startPair(t)
		execute(t, g[0], 10)
		execute(t, g[0], 20)
		waitForIndex(t, g[1], 2)
		var wg sync.WaitGroup
		for range 3 {
			for _, c := range []groups.Consistency{groups.Weak, groups.Strong} {
				for member := range g {
					wg.Go(func() {
						res, err := g[member].Query(t.Context(), struct{}{}, c)
						if err != nil || res.Value != 30 {
							t.Errorf("%v query on member %d: %v, %v", c, member, res.Value, err)
						}
					})
				}
			}
		}
		wg.Wait()
	})
}
