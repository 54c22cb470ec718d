package groups

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
)

// A busy writer does not starve readers, readers and the writer exclude each other, and canceled readers leave no state
// behind.
func TestMachineLock(t *testing.T) {
	t.Parallel()
	var l machineLock
	var writing atomic.Bool
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			default:
			}
			l.lock()
			writing.Store(true)
			writing.Store(false)
			l.unlock()
		}
	})
	var readers sync.WaitGroup
	for i := range 8 {
		readers.Go(func() {
			for n := range 500 {
				ctx, cancel := context.WithCancel(t.Context())
				if (n+i)%3 == 0 {
					cancel()
				}
				err := l.rlock(ctx, nil)
				if err == nil {
					if writing.Load() {
						t.Error("a reader and the writer hold the lock at the same time")
					}
					l.runlock()
				} else if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
				cancel()
			}
		})
	}
	readers.Wait()
	close(stop)
	wg.Wait()
	if len(l.waiters) > 0 || !l.rw.TryLock() {
		t.Error("the lock is still held or has waiters")
	}
}
