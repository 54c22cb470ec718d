package engine

import (
	"context"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// RenewDuringDownload renews the leases of claimed jobs whose values are still arriving, four times per lease. renewal returns
// the operation for one of the n jobs, or false if it is unknown. It is called concurrently. Errors are ignored, because the
// receiver of a late job confirms its lease.
//
// stop must be called once. It waits for the renewals in flight, which could otherwise undo a worker's extension.
func (c *Collection) RenewDuringDownload(ctx context.Context, lease time.Duration, n int, renewal func(ctx context.Context, i int) (replica.Op, bool)) (stop func()) {
	stopped := make(chan struct{})
	start := time.AfterFunc(lease/4, func() {
		ticker := time.NewTicker(lease / 4)
		defer ticker.Stop()
		for {
			round, cancel := context.WithTimeout(ctx, lease)
			var wg sync.WaitGroup
			for i := range n {
				wg.Go(func() {
					op, ok := renewal(round, i)
					if ok {
						_, _, _ = c.Apply(round, c.Coder.Command(op))
					}
				})
			}
			wg.Wait()
			cancel()
			select {
			case <-stopped: // takes precedence over a tick that is overdue
				return
			default:
			}
			select {
			case <-stopped:
				return
			case <-ticker.C:
			}
		}
	})
	return func() {
		started := !start.Stop()
		if started {
			stopped <- struct{}{}
		}
	}
}
