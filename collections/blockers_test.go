package collections_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// A caller that gives up cancels its probes. Crashed waiters must not block such callers forever.
func TestCallersWithShortTimeoutsSkipCrashedWaiters(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"member", "client"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				locks := openKeyedLocks(t, net, 1)
				held := mustAcquireKey(t, locks[0], "a")
				for range 20 {
					startGoroutine(t, func(ctx context.Context) { _, _ = locks[1].Acquire(ctx, "a") })
				}
				time.Sleep(time.Second)
				net.Kill(1)
				acquire := func(ctx context.Context) bool {
					_, err := locks[0].Acquire(ctx, "a")
					return err == nil
				}
				if role == "client" {
					client, err := collections.NewKeyedLockClient(net.Add(), "orders")
					checkNoError(t, err)
					defer client.Close()
					net.DiscoverAll(t.Context())
					_, err = client.Acquire(t.Context(), "b")
					checkNoError(t, err)
					net.SetLinks(testnet.Link{Delay: time.Millisecond})
					acquire = func(ctx context.Context) bool { // the wait ends before the first response
						_, ok, _ := client.AcquireLease(ctx, "a", time.Minute, time.Microsecond)
						<-ctx.Done()
						return ok
					}
				}
				mustRelease(t, held)
				for range 25 {
					ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					acquired := acquire(ctx)
					cancel()
					if acquired {
						return
					}
				}
				t.Error("the crashed waiters still block the free key")
			})
		})
	}
}

// txFromWaitQueue runs a transaction on a key that conflicts twice, and therefore enters the wait queue. It calls waiting in each
// later attempt.
func txFromWaitQueue(ctx context.Context, m *collections.Map[int, int], key int, waiting func()) error {
	attempts := 0
	_, err := m.Tx(ctx, func(tx *collections.Tx[int, int]) error {
		n, _ := tx.Get(key)
		tx.Put(key, n+1)
		attempts++
		if attempts <= 2 {
			_, err := m.Put(ctx, key, n+1)
			return err
		}
		waiting()
		return nil
	})
	return err
}

// keepContended sends transactions on a key through the wait queue until the test ends.
func keepContended(t *testing.T, m *collections.Map[int, int], key int) {
	startGoroutine(t, func(ctx context.Context) {
		for runFor(ctx, 150*time.Millisecond) == nil {
			_ = txFromWaitQueue(ctx, m, key, func() {})
		}
	})
}

// All keys of a map share one wait queue, in which each caller that proceeds cancels all probes.
func TestUpdateSkipsCrashedWaiterWhileAnotherKeyIsContended(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		crashing := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "m", collections.Observer()))
		var waiting atomic.Bool
		startGoroutine(t, func(ctx context.Context) {
			_ = txFromWaitQueue(ctx, crashing, 1, func() { waiting.Store(true); <-ctx.Done() })
		})
		net.WaitFor("the waiter", waiting.Load)
		for _, handle := range slices.Repeat([]*collections.Map[int, int]{m, crashing}, 3) { // live and crashed waiters alternate
			startGoroutine(t, func(ctx context.Context) { _ = txFromWaitQueue(ctx, handle, 1, func() {}) })
			time.Sleep(10 * time.Millisecond)
		}
		net.Kill(1)
		keepContended(t, m, 2)
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		_, err := m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
		checkNoError(t, err)
	})
}

// A slow transaction keeps its turn on its own node. Another node takes it for crashed, but gives its next attempt more time.
func TestSlowTransactionCommitsWhileAnotherKeyIsContended(t *testing.T) {
	t.Parallel()
	for node, name := range []string{"same node", "other node"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				m, slow := intMap(t, net.Node(0), "m"), intMap(t, net.Node(node), "m")
				keepContended(t, m, 2)
				attempts := 0
				checkNoError(t, txFromWaitQueue(t.Context(), slow, 1, func() {
					attempts++
					if attempts > 1+node {
						t.Fatalf("later updates have overtaken the transaction %d times", attempts-1)
					}
					startGoroutine(t, func(ctx context.Context) {
						time.Sleep(time.Second)
						_, _ = m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
					})
					time.Sleep(9 * time.Second)
				}))
			})
		})
	}
}

// The removals of a slow transaction must not affect the other keys of its handle, where a slower one would never commit.
func TestSlowTransactionCommitsBesideOtherSlowOnes(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m, slow := intMap(t, net.Node(0), "m"), intMap(t, net.Node(1), "m")
		keepContended(t, m, 2)
		for _, key := range []int{1, 3} {
			startGoroutine(t, func(ctx context.Context) {
				for runFor(ctx, time.Second) == nil {
					_, _ = m.Update(ctx, key, func(n int, _ bool) (int, bool) { return n + 1, true })
				}
			})
		}
		startGoroutine(t, func(ctx context.Context) {
			for runFor(ctx, time.Millisecond) == nil {
				_ = txFromWaitQueue(ctx, slow, 3, func() { _ = runFor(ctx, 8*time.Second) })
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		checkNoError(t, txFromWaitQueue(ctx, slow, 1, func() { time.Sleep(25 * time.Second) }))
	})
}
