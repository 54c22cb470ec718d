package groups_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
)

// A strong read that is confirmed while its member switches to another history sees the state of the old history or of
// the new history, never an empty state machine.
//
// The test runs in real time, because its readers never pause and would stop a virtual clock.
//
// defects: 10
func TestStrongReadsDuringMerge(t *testing.T) {
	t.Parallel()
	net, gs := splitBrain(t, []int{6, 2, 2}, shortBootstrap, groups.MergeRepropose())
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var reads, empty atomic.Int64
	for _, g := range gs[1:] {
		for range 64 {
			wg.Go(func() {
				for ctx.Err() == nil {
					res, err := g.Query(ctx, struct{}{}, groups.Strong)
					if err != nil {
						continue
					}
					reads.Add(1)
					if res.Index < 2 || res.Value == 0 {
						empty.Add(1)
					}
				}
			})
		}
	}
	connectAll(t, net)
	waitForCommonLeader(t, gs, longTimeout)
	for _, g := range gs {
		waitForIndex(t, g, 10)
	}
	cancel()
	wg.Wait()
	if n := empty.Load(); n > 0 {
		t.Errorf("%d of %d strong reads saw less than had been acknowledged before", n, reads.Load())
	}
}
