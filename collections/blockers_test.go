package collections_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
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
				acquire := locks[0].Acquire
				if role == "client" {
					client, err := collections.NewKeyedLockClient(net.Add(), "orders")
					checkNoError(t, err)
					defer client.Close()
					net.DiscoverAll(t.Context())
					_, err = client.Acquire(t.Context(), "b")
					checkNoError(t, err)
					acquire = client.Acquire
				}
				mustRelease(t, held)
				for range 25 {
					ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					_, err := acquire(ctx, "a")
					cancel()
					if err == nil {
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

// All keys of a map share one wait queue, in which each caller that proceeds cancels all probes.
func TestUpdateSkipsCrashedWaiterWhileAnotherKeyIsContended(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		crashing := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "m", collections.Observer()))
		waiting := make(chan struct{})
		startGoroutine(t, func(ctx context.Context) {
			_ = txFromWaitQueue(ctx, crashing, 1, func() { close(waiting); <-ctx.Done() })
		})
		<-waiting
		net.Kill(1)
		startGoroutine(t, func(ctx context.Context) {
			for runFor(ctx, 150*time.Millisecond) == nil {
				_ = txFromWaitQueue(ctx, m, 2, func() {})
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		_, err := m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
		checkNoError(t, err)
	})
}

func TestSlowTransactionKeepsItsTurnWithinItsHandle(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		attempts := 0
		checkNoError(t, txFromWaitQueue(t.Context(), m, 1, func() {
			attempts++
			if attempts > 1 {
				t.Fatal("a later update has overtaken the transaction")
			}
			startGoroutine(t, func(ctx context.Context) {
				_, _ = m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
			})
			time.Sleep(20 * time.Second)
		}))
	})
}
