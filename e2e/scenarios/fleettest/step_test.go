package fleettest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// Two of three servers restart, and the third stays down. The first step does not wait for it.
func TestFirstStepWhileMemberIsDown(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 4)
		net.DiscoverAll(t.Context())
		var stores [3]logstore.Store
		dirs := [3]string{t.TempDir(), t.TempDir(), t.TempDir()}
		start := func(i int) {
			stores[i] = must(pebble.Open(dirs[i]))(t)
			opts := []collections.Option{collections.ExpectMembers(3), collections.WithStorage(stores[i])}
			must(jobs.Open[int](net.Node(i), "orders", opts...))(t)
			must(collections.NewMap[string, int](net.Node(i), "sums", opts...))(t)
		}
		stopAll := func() {
			for i, store := range stores {
				net.Kill(i)
				must(0, store.Close())(t)
			}
		}
		for i := range stores {
			start(i)
		}
		defer stopAll()
		queue := must(jobs.Connect[int](net.Node(3), "orders"))(t)
		sums := must(collections.NewMapClient[string, int](net.Node(3), "sums"))(t)
		must(0, queue.SetPolicy(t.Context(), jobs.Policy{MaxAttempts: 1}))(t)
		must(queue.Enqueue(t.Context(), 1))(t)
		time.Sleep(70 * time.Second) // until the address books are saved
		stopAll()
		for i := range stores {
			net.Restart(i)
			start(i)
			if i == 0 {
				continue
			}
			time.Sleep(15 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := queue.Run(ctx, jobs.Pool{}, func(ctx context.Context, _ *jobs.Job[int]) error {
				_, err := sums.Add(collections.Step(ctx, "sum"), "sum", 1)
				return err
			})
			cancel()
			must(0, err)(t)
			if s := must(queue.Stats(t.Context()))(t); s.FailedAttempts > 0 || s.Completed != 1 {
				t.Errorf("with %d servers: %+v", i+1, s)
			}
		}
		if sum, _, err := sums.Get(t.Context(), "sum"); sum != 1 {
			t.Errorf("the sum is %d, %v; want 1", sum, err)
		}
	})
}
