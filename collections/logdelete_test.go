package collections_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// A consumer that created itself again would process the whole log a second time.
func TestDeleteRunningConsumer(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 5, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var processed atomic.Int64
		runCursor := func() error {
			return l.Cursor("mail").Run(ctx, func(_ context.Context, batch []paymentItem) error {
				processed.Add(int64(len(batch)))
				return nil
			})
		}
		busy := l.Workers("busy") // the handle of the pool also deletes the group
		consumers := map[string]func() error{
			"cursor":  runCursor,
			"standby": runCursor,
			"idle pool": func() error {
				return l.Workers("idle").RunPool(ctx, collections.Pool{Workers: 2}, func(context.Context, *collections.LogJob[payment]) error {
					processed.Add(1)
					return nil
				})
			},
			"busy pool": func() error {
				return busy.RunPool(ctx, collections.Pool{Workers: 1}, func(context.Context, *collections.LogJob[payment]) error {
					processed.Add(1)
					time.Sleep(10 * time.Second)
					return nil
				})
			},
			"TakeLease": func() error {
				_, _, err := l.Workers("lease", collections.StartAt(collections.Next())).TakeLease(ctx, time.Minute, time.Minute)
				return err
			},
		}
		ended := make(chan struct{})
		for name, run := range consumers {
			go func() {
				if err := run(); !errors.Is(err, collections.ErrLost) {
					t.Errorf("%s: got %v, want ErrLost", name, err)
				}
				ended <- struct{}{}
			}()
		}
		time.Sleep(5 * time.Second)
		must(c.voters[0].Cursor("mail").Delete(ctx))
		must(c.voters[0].Workers("idle").Delete(ctx))
		must(c.voters[0].Workers("lease").Delete(ctx))
		must(busy.Delete(ctx))
		for range consumers {
			<-ended
		}
		if info := must(l.Info(t.Context())); processed.Load() != 11 || len(info.Cursors)+len(info.Workers) > 0 {
			t.Errorf("the consumers have processed %d items, want 11; the log is %+v", processed.Load(), info)
		}
		takeOffset(t, busy, 1) // a later call creates the group
	})
}
