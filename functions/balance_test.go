package functions_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// busyFor blocks for d, or until ctx is done.
func busyFor(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// serveInstances serves "f" on the first n nodes. It returns their counters of started calls.
func serveInstances(t *testing.T, net *testnet.Sim, n int, fn func(ctx context.Context, node int) error, opts ...functions.Option) []atomic.Int64 {
	started := make([]atomic.Int64, n)
	for i := range n {
		serve(t, net.Node(i), "f", func(ctx context.Context, _ int) (int, error) {
			started[i].Add(1)
			return i, fn(ctx, i)
		}, opts...)
	}
	time.Sleep(3 * time.Second)
	return started
}

// offerCalls starts n calls at a fixed interval, and returns the number of successes.
func offerCalls(n int, interval time.Duration, call func() error) int {
	var succeeded atomic.Int64
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			if err := call(); err == nil {
				succeeded.Add(1)
			}
		})
		time.Sleep(interval)
	}
	calls.Wait()
	return int(succeeded.Load())
}

// A bad handler gets few calls, the status says why, and the handler is used again when it recovers. Each call has its
// own caller.
func TestBadHandlerIsAvoided(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	const often, rarely = 20 * time.Millisecond, 1100 * time.Millisecond
	broken := func(context.Context) error { return functions.Errorf(functions.Unavailable, "no database") }
	plain := func(context.Context) error { return errors.New("exit status 1") }
	slow := func(ctx context.Context) error { return busyFor(ctx, 500*time.Millisecond) }
	hung := func(ctx context.Context) error { return busyFor(ctx, time.Hour) }
	for name, tc := range map[string]struct {
		handlers, from int
		interval       time.Duration
		bad            func(context.Context) error
		reason         string
		opts           []functions.Option
	}{
		"broken":     {3, 3, often, broken, "unavailable", nil},
		"one of two": {2, 2, often, plain, "unknown", nil},
		"local":      {2, 0, rarely, broken, "unavailable", nil},
		"nearest":    {2, 0, often, broken, "unavailable", []functions.Option{functions.Nearest()}},
		"slow":       {2, 0, rarely, slow, "slow", nil},
		"hung":       {2, 0, rarely, hung, "deadline exceeded", nil},
		"hedged":     {2, 0, rarely, hung, "slow", []functions.Option{functions.Idempotent(), functions.Hedge(200 * time.Millisecond)}},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, max(tc.handlers, tc.from+1), func(t *testing.T, net *testnet.Sim) {
				var recovered atomic.Bool
				started := serveInstances(t, net, tc.handlers, func(ctx context.Context, node int) error {
					if node == 0 && !recovered.Load() {
						return tc.bad(ctx)
					}
					return busyFor(ctx, 50*time.Millisecond)
				})
				once := func() error {
					c := caller[int, int](t, net.Node(tc.from), "f", tc.opts...)
					defer c.Close()
					_, err := call(t, time.Second, c, 0)
					return err
				}
				offerCalls(450, tc.interval, once)
				if n := started[0].Load(); n > 9 {
					t.Errorf("the bad handler received %d of 450 calls", n)
				}
				c := caller[int, int](t, net.Node(tc.from), "f", tc.opts...)
				if got := c.Status().Avoided; len(got) != 1 || !strings.Contains(fmt.Sprint(got[net.Node(0).ID()]), tc.reason) {
					t.Errorf("avoided: %v, want the reason %q", got, tc.reason)
				}
				started[0].Store(0)
				for range c.All(t.Context(), 0) {
				}
				if started[0].Load() != 1 {
					t.Error("All skipped the avoided handler")
				}
				recovered.Store(true)
				offerCalls(350, tc.interval, once)
				if n, avoided := started[0].Load(), c.Status().Avoided; n < 20 || len(avoided) > 0 {
					t.Errorf("the recovered handler received %d calls; avoided: %v", n, avoided)
				}
			})
		})
	}
}

func TestSharedErrorsExcludeNobody(t *testing.T) {
	t.Parallel()
	var calls [2]atomic.Int64
	for name, tc := range map[string]struct {
		code  functions.Code
		fails func(node int) bool
	}{
		"always":      {functions.Unavailable, func(int) bool { return true }},
		"often":       {functions.Internal, func(node int) bool { return calls[node].Add(1)%8 < 4 }},
		"bad request": {functions.InvalidArgument, func(node int) bool { return node == 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				started := serveInstances(t, net, 2, func(_ context.Context, node int) error {
					time.Sleep(50 * time.Millisecond)
					if tc.fails(node) {
						return functions.Errorf(tc.code, "no")
					}
					return nil
				})
				c := caller[int, int](t, net.Node(2), "f")
				offerCalls(200, 10*time.Millisecond, func() error { _, err := c.Call(t.Context(), 0); return err })
				if n, avoided := started[0].Load(), c.Status().Avoided; n < 50 || n > 150 || len(avoided) > 0 {
					t.Errorf("one of two handlers received %d of 200 calls; avoided: %v", n, avoided)
				}
			})
		})
	}
}

// A handler with a capacity of 40 calls per second is offered 80 for 10 s.
func TestOverloadKeepsThroughput(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		queue, callers int
		delay          time.Duration
	}{
		"default queue":   {1024, 1, time.Millisecond},
		"small queue":     {4, 1, time.Millisecond},
		"no queue":        {0, 1, time.Millisecond},
		"several callers": {1024, 4, time.Millisecond},
		"slow link":       {1024, 1, 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 1+tc.callers, func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(testnet.Link{Delay: tc.delay})
				serveInstances(t, net, 1, func(ctx context.Context, _ int) error {
					return busyFor(ctx, 80*time.Millisecond+rand.N(40*time.Millisecond))
				}, functions.Concurrency(4), functions.Queue(tc.queue))
				var callers []*functions.Caller[int, int]
				for i := range tc.callers {
					callers = append(callers, caller[int, int](t, net.Node(1+i), "f"))
				}
				n := offerCalls(800, time.Second/80, func() error {
					_, err := call(t, time.Second, callers[rand.N(tc.callers)], 0)
					return err
				})
				if n < 320 {
					t.Errorf("%d calls succeeded, want 80%% of 400", n)
				}
			})
		})
	}
}

// A waiting call gets a free slot even if earlier calls took longer than its deadline allows.
func TestCheapCallRunsAfterExpensiveCalls(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		for queue := range 2 {
			name := fmt.Sprint("f", queue)
			serve(t, net.Node(0), name, func(ctx context.Context, seconds int) (int, error) {
				return 0, busyFor(ctx, time.Duration(seconds)*time.Second)
			}, functions.Concurrency(1), functions.Queue(queue))
			c := caller[int, int](t, net.Node(1), name)
			available(t, c, 1)
			for range 3 {
				go c.Call(t.Context(), 10)
				time.Sleep(8 * time.Second)
				if _, err := call(t, 2100*time.Millisecond, c, 0); err != nil {
					t.Errorf("Queue(%d): %v", queue, err)
				}
			}
		}
	})
}

// Streams that wait behind endless streams move to new handlers, also to the farthest one.
func TestWaitingStreamsMoveToIdleHandler(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		net.SetLink(2, 3, testnet.Link{Delay: 50 * time.Millisecond})
		open := func(node int) *functions.Handler {
			h, err := functions.ServeStream(net.Node(node), "f", func(ctx context.Context, _ int, _ func(int) error) error {
				return busyFor(ctx, time.Hour)
			}, functions.Concurrency(20))
			if err != nil {
				t.Fatal(err)
			}
			return h
		}
		full := open(0)
		c := caller[int, int](t, net.Node(2), "f", functions.Nearest())
		for range 60 {
			go c.CallStream(t.Context(), 0)(func(int, error) bool { return true })
		}
		time.Sleep(5 * time.Second)
		if s := full.Stats(); s.Waiting != 40 || s.Refused != 0 {
			t.Errorf("the only handler: %+v", s)
		}
		open(1)
		idle := open(3)
		time.Sleep(3 * time.Second)
		if s := idle.Stats(); s.Running != 20 {
			t.Errorf("the new handler: %+v", s)
		}
	})
}

func TestBrokenStreamHandlerIsAvoided(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		for i, node := range net.Nodes() {
			_, err := functions.ServeStream(node, "f", func(_ context.Context, _ int, send func(int) error) error {
				if i == 0 {
					return errors.New("no database")
				}
				return send(1)
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		n := offerCalls(100, 10*time.Millisecond, func() (err error) {
			for _, err = range functions.CallJSON(t.Context(), net.Node(0), "f", "0") {
			}
			return err
		})
		if n < 95 {
			t.Errorf("%d of 100 streams succeeded", n)
		}
	})
}
