package groups_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// callCounter is a state machine that counts commands.
type callCounter struct{ n int }

func newCallCounter() *callCounter { return new(callCounter) }

func (*callCounter) Signature() id.ID { return id.Of("groups test callCounter v1") }

func (c *callCounter) Apply(groups.ApplyContext, []byte) int {
	c.n++
	return c.n
}

func (c *callCounter) Query(struct{}) int { return c.n }

// A member behind a link with low bandwidth or high latency gets the throughput of the link, regardless of the number
// of pending calls, because each call is sent once. A strong read does not queue behind the calls.
func TestThroughputOverSlowLink(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	const size, took = 8000, 15 * time.Second
	for _, c := range []struct {
		callers int
		link    testnet.Link
		minRate float64       // minimum calls per second
		read    time.Duration // maximum latency of a strong read
	}{
		{100, testnet.Link{Delay: time.Millisecond, Bandwidth: 1e6}, 0.7 * 1e6 / size, time.Second},
		{1000, testnet.Link{Delay: time.Millisecond, Bandwidth: 1e6}, 0.7 * 1e6 / size, time.Second},
		{100, testnet.Link{Delay: 200 * time.Millisecond}, 50, 2 * time.Second},
	} {
		t.Run(fmt.Sprint(c.callers, " callers, ", c.link.Bandwidth, " bytes a second, ", c.link.Delay), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				net := testnet.Simulated(t, 2)
				net.Add(mosaik.WithMetrics(reg))
				net.DiscoverAll(t.Context())
				key := groups.RandomKey()
				var gs []*groups.Group[[]byte, struct{}, int]
				for _, n := range net.Nodes() {
					gs = append(gs, must(t, time.Minute, "join", func(context.Context) (*groups.Group[[]byte, struct{}, int], error) {
						return groups.Join(n, key, newCallCounter, groups.ExpectMembers(3))
					}))
				}
				waitForVoters(t, net.Net, 3, gs)
				if gs[2].IsLeader() {
					within(t, time.Minute, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(0).ID()))
					within(t, time.Minute, "a follower", gs[2].When().IsFollower)
				}
				net.SetLink(2, 0, c.link)
				net.SetLink(2, 1, c.link)
				before := metric(t, reg, "mosaik_groups_sent_bytes_total")
				ctx, cancel := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				var done atomic.Int64
				for range c.callers {
					wg.Go(func() {
						for ctx.Err() == nil {
							if _, err := gs[2].Execute(ctx, make([]byte, size)); err == nil {
								done.Add(1)
							}
						}
					})
				}
				time.Sleep(took / 2)
				started := time.Now()
				if _, err := gs[2].Query(ctx, struct{}{}, groups.Strong); err != nil || time.Since(started) > c.read {
					t.Errorf("strong read after %v: %v", time.Since(started), err)
				}
				time.Sleep(took - took/2 - time.Since(started))
				n := float64(done.Load())
				if n/took.Seconds() < c.minRate {
					t.Errorf("%.1f calls a second, want %.1f", n/took.Seconds(), c.minRate)
				}
				// The data in flight does not exceed the capacity of the link.
				if sent := metric(t, reg, "mosaik_groups_sent_bytes_total") - before; sent > 1.1*n*size+1<<20 {
					t.Errorf("%.0f bytes sent for %.0f calls of %d bytes", sent, n, size)
				}
				cancel()
				wg.Wait()
				net.SetLinks(testnet.Link{Delay: time.Millisecond})
			})
		})
	}
}

// isolateFollowerOneWay starts a group, drops one direction of the link between the leader and a follower, and returns
// that follower. If receives is true, the follower still receives messages from the leader.
func isolateFollowerOneWay(t *testing.T, net *testnet.Sim, receives bool) *counterGroup {
	t.Helper()
	gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3))
	leader := leaderOf(t, gs)
	follower := (leader + 1) % len(gs)
	if receives {
		net.CutOneWay(follower, leader)
	} else {
		net.CutOneWay(leader, follower)
	}
	return gs[follower]
}

// A Feed whose acknowledgment is lost completes with the same result when the command is applied locally.
func TestFeedWithoutAck(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		g := isolateFollowerOneWay(t, net, false)
		time.AfterFunc(10*time.Second, net.Heal)
		var wg sync.WaitGroup
		wg.Go(func() {
			r, err := g.FeedMany(t.Context(), 1, 2)
			if err != nil || r.Last != r.First+1 {
				t.Errorf("feed many: %v, %v", r, err)
			}
		})
		wg.Go(func() {
			if i, err := g.Feed(t.Context(), 4); err != nil || i == 0 {
				t.Errorf("feed: %v, %v", i, err)
			}
		})
		wg.Wait()
		within(t, time.Minute, "online", g.When().Online)
		if res := execute(t, g, 0); res.Value != 7 {
			t.Errorf("the sum is %d, want 7", res.Value)
		}
	})
}

// Calls that were sent and then canceled keep their slots in the session. A later call is queued behind them.
func TestCallQueuedBehindCanceledCalls(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		g := isolateFollowerOneWay(t, net, true)
		var wg sync.WaitGroup
		for range 1100 { // exceeds the limit on in-flight calls
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				if _, err := g.Execute(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v", err)
				}
			})
		}
		wg.Wait()
		time.AfterFunc(2*time.Second, net.Heal)
		if _, err := g.Execute(t.Context(), 1); err != nil {
			t.Errorf("the queued call: %v", err)
		}
	})
}
