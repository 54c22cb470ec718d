package pebble

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// waitingDB is a database whose compactions finish immediately.
type waitingDB struct {
	waiting     atomic.Bool
	compactions atomic.Int64
}

func (*waitingDB) GetAllowedWithoutPermission() int { return 1 }

func (db *waitingDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return db.waiting.Load(), pebble.WaitingCompaction{}
}

func (db *waitingDB) Schedule(h pebble.CompactionGrantHandle) bool {
	db.waiting.Store(false)
	db.compactions.Add(1)
	h.Done()
	return true
}

// Compactions are deferred within the limits.
func TestCompactionsAreDeferred(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, c := new(waitingDB), newCompactionScheduler(func() {}, func() bool { return false })
		c.Register(1, db)
		defer c.Unregister()
		flush := func(n int, bytes uint64) {
			for range n {
				c.flushed(pebble.FlushInfo{InputBytes: bytes})
				db.waiting.Store(true)
				c.TrySchedule()
				synctest.Wait()
			}
		}
		check := func(when string, want int64) {
			t.Helper()
			synctest.Wait()
			if n := db.compactions.Swap(0); n != want {
				t.Errorf("%s: %d compactions, want %d", when, n, want)
			}
		}
		flush(2*maxDeferredFlushes, 1)
		check("small flushes", 2)
		flush(9, maxDeferredBytes/4)
		check("large flushes", 2)
		time.Sleep(flushIdleDelay)
		check("idle", 1)
		flush(1, 1)
		c.setStalled(true)
		check("stalled", 1)
	})
}
