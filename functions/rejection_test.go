package functions_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// A handler that rejects all calls, or hangs until they are canceled, is avoided until it recovers.
func TestRejectingHandlerIsAvoided(t *testing.T) {
	t.Parallel()
	rejects := func(code functions.Code) func(context.Context) error {
		return func(context.Context) error { return functions.Errorf(code, "no") }
	}
	hangs := func(ctx context.Context) error { return busyFor(ctx, time.Hour) }
	for name, bad := range map[string]func(context.Context) error{
		"not found": rejects(functions.NotFound),
		"canceled":  rejects(functions.Canceled),
		"hangs":     hangs,
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				recovery := time.Now().Add(25 * time.Second)
				started := serveInstances(t, net, 3, func(ctx context.Context, node int) error {
					if node == 0 && time.Now().Before(recovery) {
						return bad(ctx)
					}
					return busyFor(ctx, 50*time.Millisecond)
				})
				var opts []functions.Option
				if name != "hangs" {
					opts = append(opts, functions.AvoidRejecting())
				}
				c := caller[int, int](t, net.Node(0), "f", opts...)
				offer := func(n int) (failed int) {
					return n - offerCalls(n, 30*time.Millisecond, func() error {
						ctx, cancel := context.WithCancel(t.Context())
						defer time.AfterFunc(90*time.Millisecond, cancel).Stop()
						_, err := c.Call(ctx, 0)
						return err
					})
				}
				first := offer(300)
				if later, avoided := offer(400), c.Status().Avoided; first > 90 || later >= 12 || len(avoided) != 1 {
					t.Errorf("%d of 300 and then %d of 400 calls failed; avoided: %v", first, later, avoided)
				}
				started[0].Store(0)
				offer(400)
				if n, avoided := started[0].Load(), c.Status().Avoided; n < 20 || len(avoided) > 0 {
					t.Errorf("the recovered handler received %d calls; avoided: %v", n, avoided)
				}
			})
		})
	}
}

func TestRejectingHandlerGetsAnEqualShare(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		started := serveInstances(t, net, 3, func(ctx context.Context, node int) error {
			if node == 0 {
				return functions.Errorf(functions.NotFound, "no")
			}
			return busyFor(ctx, 50*time.Millisecond)
		})
		caller[int, int](t, net.Node(3), "f", functions.AvoidRejecting()).Close()
		c := caller[int, int](t, net.Node(3), "f")
		for range 2 { // The first round collects the evidence.
			started[0].Store(0)
			offerCalls(300, 5*time.Millisecond, func() error { _, err := c.Call(t.Context(), 0); return err })
		}
		if n, avoided := started[0].Load(), c.Status().Avoided; n < 50 || n > 100 || len(avoided) > 0 {
			t.Errorf("one of three handlers received %d of 300 calls; avoided: %v", n, avoided)
		}
	})
}

func TestBadRequestsExcludeNoHandler(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]functions.Option{"balanced": {functions.AvoidRejecting()}, "nearest": {functions.Nearest()}} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				for _, node := range net.Nodes() {
					serve(t, node, "f", func(ctx context.Context, bad bool) (int, error) {
						if bad {
							return 0, functions.Errorf(functions.InvalidArgument, "no")
						}
						return 0, busyFor(ctx, 50*time.Millisecond)
					})
				}
				c := caller[bool, int](t, net.Node(0), "f", opts...)
				available(t, c, 3)
				for i, n := range []int{200, 5, 50, 200, 100} {
					for range n {
						go c.Call(t.Context(), i%2 == 1)
						time.Sleep(time.Millisecond)
						if avoided := c.Status().Avoided; len(avoided) > 0 {
							t.Fatalf("avoided in phase %d: %v", i, avoided)
						}
					}
				}
			})
		})
	}
}

// Only one shard has the key that All asks for.
func TestRejectionsOfAllExcludeNoHandler(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		serveInstances(t, net, 2, func(_ context.Context, node int) error {
			if node == 0 {
				return functions.Errorf(functions.NotFound, "another shard has the key")
			}
			return nil
		})
		c := caller[int, int](t, net.Node(2), "f", functions.AvoidRejecting())
		for range 50 {
			for range c.All(t.Context(), 0) {
			}
		}
		if avoided := c.Status().Avoided; len(avoided) > 0 {
			t.Errorf("avoided: %v", avoided)
		}
	})
}

// The misses of a regional cache do not send calls to another region, even if a balanced caller avoids the cache.
func TestNearestIgnoresRejections(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		serveInstances(t, net, 3, func(ctx context.Context, node int) error {
			if node == 0 {
				return functions.Errorf(functions.NotFound, "no")
			}
			return busyFor(ctx, 50*time.Millisecond)
		})
		successes := func(opts ...functions.Option) int {
			c := caller[int, int](t, net.Node(0), "f", opts...)
			return offerCalls(200, 30*time.Millisecond, func() error {
				_, err := c.Call(t.Context(), 0)
				return err
			})
		}
		if balanced, nearest := successes(functions.AvoidRejecting()), successes(functions.Nearest()); balanced == 0 || nearest > 0 {
			t.Errorf("other nodes served %d balanced calls, and %d calls with Nearest", balanced, nearest)
		}
	})
}
