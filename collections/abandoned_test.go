package collections_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// An Acquire that gives up during an outage must leave the wait queue. Otherwise later callers on the same handle would
// keep its turn alive forever.
func TestAcquireAbandonedDuringOutage(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		server := mustOpen[*collections.Lock](t)(collections.NewLock(net.Node(0), "l"))
		worker := mustOpen[*collections.Lock](t)(collections.NewLock(net.Node(1), "l", collections.Observer()))
		lease := mustAcquire(t, server)
		before := server.Version()
		time.AfterFunc(time.Second, func() { net.Isolate(1); net.Reset(0, 1) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := worker.Acquire(ctx); err == nil || server.Version() == before {
			t.Fatalf("the worker did not enter the wait queue: %v", err)
		}
		time.Sleep(8 * time.Second)
		mustRelease(t, lease)
		net.Heal()
		ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := worker.Acquire(ctx); err != nil {
			t.Error(err)
		}
	})
}

// A Tx or Update that gives up during an outage must also leave the wait queue.
func TestWriteAbandonedDuringOutage(t *testing.T) {
	t.Parallel()
	type intMap = collections.Map[int, int]
	for name, increment := range map[string]func(ctx context.Context, m *intMap, called func()) error{
		"Tx": func(ctx context.Context, m *intMap, called func()) error {
			_, err := m.Tx(ctx, func(tx *collections.Tx[int, int]) error {
				n, _ := tx.Get(1)
				tx.Put(1, n+1)
				called()
				return nil
			})
			return err
		},
		"Update": func(ctx context.Context, m *intMap, called func()) error {
			_, err := m.Update(ctx, 1, func(n int, _ bool) (int, bool) {
				called()
				return n + 1, true
			})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				server := mustOpen[*intMap](t)(collections.NewMap[int, int](net.Node(0), "m"))
				worker := mustOpen[*intMap](t)(collections.NewMap[int, int](net.Node(1), "m", collections.Observer()))
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				calls := 0
				err := increment(ctx, worker, func() {
					calls++
					if calls < 3 { // the second conflict puts the caller into the wait queue
						mustWrite[int](t)(server.Put(t.Context(), 1, 10*calls))
						return
					}
					net.Isolate(1)
					net.Reset(0, 1)
					time.Sleep(2 * time.Second) // afterwards the node is offline and does not send the command
				})
				if err == nil || calls != 3 {
					t.Fatalf("%d calls: %v", calls, err)
				}
				time.Sleep(30 * time.Second) // longer than any request waits for a leader
				net.Heal()
				ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				if err := increment(ctx, worker, func() {}); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
