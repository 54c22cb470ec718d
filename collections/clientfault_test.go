package collections_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// memberFaults make a member unusable for the client on node 3. Each returns the function that ends the fault.
var memberFaults = map[string]func(net *testnet.Sim, member int) (repair func()){
	"kill":      func(net *testnet.Sim, i int) func() { net.Kill(i); return func() {} },
	"close":     func(net *testnet.Sim, i int) func() { net.Close(i); return func() {} },
	"freeze":    func(net *testnet.Sim, i int) func() { net.Pause(i); return func() { net.Resume(i) } },
	"isolate":   func(net *testnet.Sim, i int) func() { net.Isolate(i); return net.Heal },
	"no answer": func(net *testnet.Sim, i int) func() { net.CutOneWay(i, 3); return net.Heal },
	"no quorum": func(net *testnet.Sim, i int) func() {
		net.Cut(i, (i+1)%3)
		net.Cut(i, (i+2)%3)
		return net.Heal
	},
}

// withSlowLinks runs a test on three members and a fourth node. The links are slow enough for faults to hit calls in
// flight.
func withSlowLinks(t *testing.T, do func(t *testing.T, net *testnet.Sim)) {
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond, Jitter: 5 * time.Millisecond})
		do(t, net)
	})
}

// openMembers opens the collection "m" on the first three nodes, and again on each of them that restarts.
func openMembers[H handle](t *testing.T, net *testnet.Sim, open func(*mosaik.Network, string, ...collections.Option) (H, error)) []H {
	members := make([]H, 3)
	join := func(i int, node *mosaik.Network) { members[i] = must(open(node, "m", collections.ExpectMembers(3))) }
	net.OnRestart(join)
	for i := range members {
		join(i, net.Node(i))
	}
	for _, m := range members {
		waitOnline(t, m)
	}
	return members
}

func memberOf(net *testnet.Sim, c anyClient) int { return net.IndexOf(c.Connection().Member) }

// No write fails or is applied twice, and a watch sees each write once and in order.
func TestClientFailsOver(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, fault := range memberFaults {
		t.Run(name, func(t *testing.T) {
			withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
				members := openMembers(t, net, collections.NewMap[string, int])
				ctx, c := t.Context(), connectCounters(t, net.Node(3))
				from := mustWrite[int](t)(c.Put(ctx, "n", 0)).Version
				var watched, acknowledged atomic.Int64
				startGoroutine(t, func(ctx context.Context) {
					for change := range c.Watch(ctx, from) {
						if want := watched.Add(1); change.Kind != collections.Put || change.New != int(want) {
							t.Errorf("Watch delivered %+v, want a put of %d", change, want)
							return
						}
					}
				})

				member := memberOf(net, c)
				limit := 2 * time.Second
				if leader := members[member].Status().Group.Leader; leader == net.Node(member).ID() {
					limit += 3 * time.Second // for the election
				}
				var writers sync.WaitGroup
				end := time.Now().Add(3 * time.Second)
				for range 8 { // enough for batches
					writers.Go(func() {
						for time.Now().Before(end) {
							start := time.Now()
							if _, err := c.Add(ctx, "n", 1); err != nil || time.Since(start) > limit {
								t.Errorf("Add took %v and returned %v", time.Since(start), err)
							}
							acknowledged.Add(1)
						}
					})
				}
				time.Sleep(500 * time.Millisecond)
				repair := fault(net, member)
				writers.Wait()
				if memberOf(net, c) == member {
					t.Error("the client still uses the failed member")
				}
				repair()
				time.Sleep(5 * time.Second) // delayed copies of the writes arrive
				expect(t, fmt.Sprint(acknowledged.Load(), true))(c.Get(ctx, "n"))
				expect(t, fmt.Sprint(acknowledged.Load()))(watched.Load())
			})
		})
	}
}

// The member in use crashes and restarts again and again, and each write still takes effect exactly once.
func TestClientCountsExactlyAcrossRestarts(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		members := openMembers(t, net, collections.NewMap[string, int])
		c := connectCounters(t, net.Node(3))
		var acknowledged atomic.Int64
		var stopped atomic.Bool
		var writers sync.WaitGroup
		for range 3 {
			writers.Go(func() {
				for !stopped.Load() {
					if _, err := c.Add(t.Context(), "n", 1); err != nil {
						t.Error(err)
					}
					acknowledged.Add(1)
				}
			})
		}
		for range 4 {
			time.Sleep(time.Second)
			member := memberOf(net, c)
			net.Kill(member)
			net.Restart(member)
			net.WaitFor("three members vote again", func() bool {
				s := members[member].Status()
				return s.Online && len(s.Group.Members) == 3 && !slices.ContainsFunc(s.Group.Members, func(m groups.Member) bool { return !m.Voter })
			})
		}
		stopped.Store(true)
		writers.Wait()
		expect(t, fmt.Sprint(acknowledged.Load(), true))(c.Get(t.Context(), "n"))
	})
}

// A write that spans several chunks is delivered once, although the member fails in the middle of it.
func TestClientWatchResumesWithinAWrite(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		const n = 9000 // more than the window of a stream
		openMembers(t, net, collections.NewVec[int])
		c := mustConnect[*collections.VecClient[int]](t)(collections.NewVecClient[int](net.Node(3), "m"))
		from := mustWrite[int](t)(c.PushBack(t.Context(), 0)).Version
		mustWrite[int](t)(c.Extend(collections.WithSequence(t.Context(), "one command", 1), make([]int, n)...))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		next := 1
		for change, err := range c.Changes(ctx, from) {
			if err != nil || change.At != next {
				t.Fatalf("got %+v and the error %v, want an insertion at %d", change, err, next)
			}
			next++
			if next == 100 {
				net.Kill(memberOf(net, c))
			}
		}
		expect(t, fmt.Sprint(n+1))(next)
	})
}

// A write that has timed out is not applied after a later write of the same client.
func TestClientFencesAbandonedWrite(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		openMembers(t, net, collections.NewMap[string, int])
		c := connectCounters(t, net.Node(3))
		mustWrite[int](t)(c.Put(t.Context(), "k", 0))
		member := memberOf(net, c)
		net.Cut(member, (member+1)%3)
		net.Cut(member, (member+2)%3)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := c.Put(ctx, "k", 1)
		checkIs(t, err, collections.ErrOutcomeUnknown, context.DeadlineExceeded)
		mustWrite[int](t)(c.Put(t.Context(), "k", 2))
		net.Heal()
		time.Sleep(5 * time.Second)
		expect(t, "2 true")(c.Get(t.Context(), "k"))
	})
}

func TestClientWithoutQuorum(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		ctx, c := t.Context(), must(collections.NewMapClient[string, int](net.Node(3), "m"))
		defer c.Close()
		_, err := c.Put(ctx, "k", 1)
		checkIs(t, err, collections.ErrNoMember, groups.ErrOffline, collections.ErrNotApplied)

		openMembers(t, net, collections.NewMap[string, int])
		mustWrite[int](t)(c.Put(ctx, "k", 1))
		time.Sleep(time.Second)
		net.Cut(0, 1)
		net.Cut(0, 2)
		net.Cut(1, 2)
		time.Sleep(4 * time.Second)
		checkNoError(t, c.When().Offline(ctx))
		expect(t, "1 true")(c.Get(collections.WithStaleReads(ctx), "k"))
		_, _, err = c.Get(ctx, "k")
		checkIs(t, err, groups.ErrOffline)
		_, err = c.Put(ctx, "k", 2)
		checkIs(t, err, groups.ErrOffline, collections.ErrNotApplied)
		net.Heal()
		checkNoError(t, c.When().Online(ctx))
		expect(t, "1 true")(c.Get(ctx, "k"))
	})
}

var passive = bridge.Collections.Passive().(collections.Option)

// A passive client repeats a write at another member, and the write takes effect once.
func TestPassiveClientRepeatsWrite(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		openMembers(t, net, collections.NewMap[string, int])
		ctx, c := t.Context(), connectCounters(t, net.Node(3), passive)
		mustWrite[int](t)(c.Add(ctx, "n", 1))
		net.CutOneWay(memberOf(net, c), 3)
		expect(t, "2 true")(brief(c.Add(ctx, "n", 1)))
		net.Heal()
	})
}

// Contended updates of several clients all take effect.
func TestClientUpdatesUnderContention(t *testing.T) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		openMembers(t, net, collections.NewMap[string, int])
		clients := []*counterClient{connectCounters(t, net.Node(3)), connectCounters(t, net.Node(3)), connectCounters(t, net.Node(3))}
		var writers sync.WaitGroup
		for i := range 12 {
			writers.Go(func() {
				for range 10 {
					if _, err := clients[i%3].Update(t.Context(), "n", func(n int, _ bool) (int, bool) { return n + 1, true }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		time.Sleep(time.Second)
		net.Kill(memberOf(net, clients[0]))
		writers.Wait()
		expect(t, "120 true")(clients[1].Get(t.Context(), "n"))
	})
}
