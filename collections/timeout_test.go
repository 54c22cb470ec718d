package collections_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Callers time out and close their handle, like a function with a deadline and "defer lock.Close()". They do not delay
// later callers, even if the lock was granted just as they timed out.
func TestTimeoutAndCloseLeaveLockFree(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net)
		attempt := func(within time.Duration) {
			l := openLock(t, net.Node(1))
			defer l.Close()
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			_, _ = l.Acquire(ctx) // Close releases the lock
		}
		soon := func(what string) {
			t.Helper()
			start := time.Now()
			lease := mustAcquire(t, locks[2])
			if took := time.Since(start); took > 200*time.Millisecond {
				t.Errorf("%s: acquiring the free lock took %v", what, took)
			}
			mustRelease(t, lease)
		}
		lease := mustAcquire(t, locks[0])
		for range 3 {
			attempt(100 * time.Millisecond)
		}
		mustRelease(t, lease)
		soon("after callers that waited")
		for i := range 30 {
			attempt(time.Duration(i) * 200 * time.Microsecond)
			soon("after a caller that was granted the lock")
		}
	})
}

// Transactions with short deadlines make progress under contention, because a caller that times out leaves the wait
// queue.
func TestTxWithDeadlines(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		var maps []*collections.Map[int, int]
		for _, node := range net.Nodes() {
			maps = append(maps, intMap(t, node, "m"))
		}
		for _, m := range maps {
			waitOnline(t, m)
		}
		var mu sync.Mutex
		applied := 0
		var wg sync.WaitGroup
		for i := range 12 {
			wg.Go(func() {
				for range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), rand.N(100*time.Millisecond)+1)
					_, err := maps[i%3].Tx(ctx, func(tx *collections.Tx[int, int]) error {
						n, _ := tx.Get(1)
						tx.Put(1, n+1)
						return nil
					})
					cancel()
					if err == nil {
						mu.Lock()
						applied++
						mu.Unlock()
					} else if !errors.Is(err, context.DeadlineExceeded) {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if applied < 300 {
			t.Errorf("only %d of 1200 transactions committed", applied)
		}
	})
}
