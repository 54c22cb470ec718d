package groups_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// Concurrent strong reads on the leader share ReadIndex rounds. Each read sees the commands acknowledged on another
// member before it started, and no read hangs when other reads are canceled.
//
// The test runs on sockets, so that cancellations race with the responses.
func TestSharedStrongReads(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 3)
	net.DiscoverAll(t.Context())
	key := groups.RandomKey()
	var gs []*counterGroup
	for i := range 3 {
		gs = append(gs, join(t, net.Node(i), key, shortBootstrap, groups.ExpectMembers(3)))
	}
	for i, g := range gs {
		within(t, time.Minute, "online", g.When().Online)
		if g.IsLeader() {
			gs[0], gs[i] = g, gs[0]
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var acknowledged atomic.Int64
	var done atomic.Bool
	var readers sync.WaitGroup
	for i := range 12 {
		readers.Go(func() {
			for n := 0; !done.Load(); n++ {
				timeout, cancels := time.Minute, i < 2
				if cancels {
					timeout = time.Duration(n%200) * time.Microsecond
				}
				own, cancel := context.WithTimeout(ctx, timeout)
				lower := acknowledged.Load()
				got, err := gs[0].Query(own, struct{}{}, groups.Strong)
				cancel()
				if err != nil && !cancels || err == nil && got.Value < lower {
					t.Errorf("read %d, %v, want at least %d", got.Value, err, lower)
					return
				}
			}
		})
	}
	for range 100 {
		sum, err := gs[1].Execute(ctx, 1)
		if err != nil {
			t.Error(err)
			break
		}
		acknowledged.Store(sum.Value)
	}
	done.Store(true)
	readers.Wait()
}
