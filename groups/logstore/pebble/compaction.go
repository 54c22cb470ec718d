package pebble

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Each of Pebble's compactions rewrites the live entries of a busy log, although the group deletes them seconds later.
// By default, a compaction follows every second flush, so each entry is written about three times. The store defers
// compactions, so that most entries are deleted before a compaction sees them. The cost is the disk space of the deleted entries in the meantime.
//
// Pebble's value separation would avoid the rewrites too, but Pebble 2.1 panics in a background goroutine if a blob file
// is damaged or missing. Large entries bypass Pebble instead; see entryfiles.go.
const (
	maxDeferredBytes   = 160 << 20        // bytes that are flushed between two compactions
	maxDeferredFlushes = 20               // flushes between two compactions; each adds a level that reads must search
	flushIdleDelay     = 2 * reclaimDelay // time without a flush after which compactions are no longer deferred

	// stopWritesLevels is the number of uncompacted flushes at which Pebble blocks writes.
	stopWritesLevels = maxDeferredFlushes + 12
)

// compactionScheduler implements pebble.CompactionScheduler. It runs one compaction at a time, as Pebble does by default.
type compactionScheduler struct {
	// onRegister is called while the database opens, before its first flush or compaction.
	onRegister func()
	// diskIsLow reports whether the disk is nearly full. Compactions are not deferred then.
	diskIsLow func() bool
	// wake makes run check for a compaction, and finished reports that the running compaction has finished. Both have
	// capacity one.
	wake, finished chan struct{}
	stop           chan struct{}
	wg             sync.WaitGroup

	mu sync.Mutex // guards all following fields
	// flushes and bytes count the flushes since compactions were last allowed.
	flushes int
	bytes   uint64
	// allowedAt is the time from which compactions are allowed. The next flush postpones it.
	allowedAt time.Time
	// stalled is true while Pebble blocks writes, which may need a compaction to continue.
	stalled bool
	// purging is true while a purge waits for its compactions.
	purging bool
}

func newCompactionScheduler(onRegister func(), diskIsLow func() bool) *compactionScheduler {
	return &compactionScheduler{
		onRegister: onRegister, diskIsLow: diskIsLow,
		wake: make(chan struct{}, 1), finished: make(chan struct{}, 1), stop: make(chan struct{}),
	}
}

// flushed is called after each flush.
func (c *compactionScheduler) flushed(info pebble.FlushInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushes++
	c.bytes += info.InputBytes
	c.allowedAt = time.Now().Add(flushIdleDelay)
	chans.Signal(c.wake)
}

// setStalled is called when Pebble starts and stops blocking writes.
func (c *compactionScheduler) setStalled(stalled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stalled = stalled
	chans.Signal(c.wake)
}

// setPurging is called before and after the compactions of a purge.
func (c *compactionScheduler) setPurging(purging bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.purging = purging
	chans.Signal(c.wake)
}

// delay returns the time until compactions are allowed, unless a flush changes it.
func (c *compactionScheduler) delay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stalled || c.purging || c.diskIsLow() || c.bytes >= maxDeferredBytes || c.flushes >= maxDeferredFlushes {
		c.allowedAt = time.Time{}
	}
	if d := time.Until(c.allowedAt); d > 0 {
		return d
	}
	c.flushes, c.bytes = 0, 0
	return 0
}

// run starts the compactions that the database is waiting for, until Unregister is called.
func (c *compactionScheduler) run(db pebble.DBForCompaction) {
	for {
		wake, timeout := c.wake, (<-chan time.Time)(nil)
		if d := c.delay(); d > 0 {
			timeout = time.After(d)
		} else if waiting, _ := db.GetWaitingCompaction(); waiting && db.Schedule(c) {
			wake = c.finished
		}
		select {
		case <-wake:
		case <-timeout:
		case <-c.stop:
			return
		}
	}
}

// Register implements pebble.CompactionScheduler.
func (c *compactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	c.onRegister()
	c.wg.Go(func() { c.run(db) })
}

// Unregister implements pebble.CompactionScheduler.
func (c *compactionScheduler) Unregister() {
	close(c.stop)
	c.wg.Wait()
}

// TrySchedule implements pebble.CompactionScheduler. It leaves the decision to run.
func (c *compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	chans.Signal(c.wake)
	return false, nil
}

// Done implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) Done() { c.finished <- struct{}{} }

// The remaining methods of both interfaces report load, which the scheduler ignores.

func (*compactionScheduler) UpdateGetAllowedWithoutPermission()                {}
func (*compactionScheduler) Started()                                          {}
func (*compactionScheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*compactionScheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
