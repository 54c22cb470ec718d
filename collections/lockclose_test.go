package collections_test

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// A handler holds a lock, and needs 5 s to roll back after its node has canceled it. No other node gets the lock meanwhile.
func TestNodeClosesDuringCriticalSection(t *testing.T) {
	t.Parallel()
	const leaseTime = 30 * time.Second
	serve := func(t *testing.T, node *mosaik.Network, work func(context.Context)) *functions.Handler {
		h, err := functions.Serve(node, "f", func(ctx context.Context, _ string) (string, error) { work(ctx); return "", nil })
		checkNoError(t, err)
		c, err := functions.NewCaller[string, string](node, "f", functions.Timeout(time.Hour))
		checkNoError(t, err)
		go c.Call(t.Context(), "x")
		return h
	}
	for name, c := range map[string]struct {
		// start runs work on the node, and returns what the program calls before it closes the node.
		start    func(t *testing.T, node *mosaik.Network, work func(context.Context)) (beforeClose func())
		released bool
		rollback time.Duration // zero means 5 s
	}{
		"function": {start: func(t *testing.T, node *mosaik.Network, work func(context.Context)) func() {
			serve(t, node, work)
			return func() {}
		}},
		"function that returns in time": {released: true, rollback: 1500 * time.Millisecond, start: func(t *testing.T, node *mosaik.Network, work func(context.Context)) func() {
			serve(t, node, work)
			return func() {}
		}},
		"job": {start: func(t *testing.T, node *mosaik.Network, work func(context.Context)) func() {
			q, err := jobs.Open[string](node, "q")
			checkNoError(t, err)
			_, err = q.Enqueue(t.Context(), "x")
			checkNoError(t, err)
			go q.Run(t.Context(), jobs.Pool{}, func(ctx context.Context, _ *jobs.Job[string]) error { work(ctx); return nil })
			return func() {}
		}},
		// The changelog recommends this to programs that need Close to wait for their functions.
		"CloseWithin first": {released: true, start: func(t *testing.T, node *mosaik.Network, work func(context.Context)) func() {
			h := serve(t, node, work)
			return func() {
				ctx, cancel := context.WithTimeout(context.Background(), 7500*time.Millisecond)
				defer cancel()
				h.CloseWithin(ctx)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withNet(t, 3, func(t *testing.T, net *testnet.Net) {
				_, err := functions.NewCaller[string, string](net.Node(0), "f") // the functions then close after the collections
				checkNoError(t, err)
				locks := openLocks(t, net, collections.LeaseTime(leaseTime))
				entered := make(chan *collections.Lease)
				var inside atomic.Bool
				beforeClose := c.start(t, net.Node(0), func(ctx context.Context) {
					lease, err := locks[0].Acquire(ctx)
					if err != nil {
						t.Error(err)
					}
					inside.Store(true)
					defer inside.Store(false)
					entered <- lease
					<-ctx.Done()
					time.Sleep(cmp.Or(c.rollback, 5*time.Second))
				})
				lease, start := <-entered, time.Now()
				var closing sync.WaitGroup
				defer closing.Wait()
				closing.Go(func() {
					beforeClose()
					if err := net.Node(0).Close(); c.released && (err != nil || inside.Load()) {
						t.Errorf("Close returned %v; the function is still running: %v", err, inside.Load())
					}
					select {
					case <-lease.Done():
					default:
						t.Error("the lease is still valid after Close")
					}
				})
				next, err := locks[1].Acquire(t.Context())
				checkNoError(t, err)
				defer mustRelease(t, next)
				if inside.Load() {
					t.Error("two nodes are in the critical section")
				}
				if took := time.Since(start); c.released != (took < leaseTime/2) {
					t.Errorf("the lock is free after %v", took)
				}
			})
		})
	}
}
