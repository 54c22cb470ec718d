package host

import (
	"sync/atomic"
	"time"
)

// Limits of the batcher.
const (
	maxYield           = time.Millisecond // a longer yield indicates that unrelated work is using the processors
	probationYields    = 8                // a second long yield within this many yields suspends yielding
	yieldBackoffFactor = 100              // yielding is suspended for this multiple of the long yield
)

// batcher lets calls that arrive in quick succession share one iteration of the loop, and thus one log entry and its
// messages.
//
// Callers that were served together tend to call again in quick succession. If the loop drained the mailbox after the
// first of these calls, the others would wait for the next iteration. So while several callers are active, the loop
// yields before it drains the mailbox.
//
// If the application keeps all processors busy, a yield lasts until the scheduler preempts that work, which takes 10 ms
// or more. The loop then stops yielding for a while, so that yields take at most 1% of its time. A single long yield
// does not trigger this backoff, because garbage collection or hundreds of callers can also cause it.
type batcher struct {
	callers atomic.Int32 // goroutines in Do and AwaitRead, including those that have yet to resume

	// The loop owns the following fields.

	now            func() time.Duration
	yield          func()        // lets other goroutines run
	suspendedUntil time.Duration // yielding is suspended until this time
	probation      int           // remaining yields of the current probationYields
}

// maybeYield yields if that may add calls to the batch. The loop calls it before it drains the mailbox.
func (b *batcher) maybeYield() {
	if b.callers.Load() < 2 {
		return
	}
	start := b.now()
	if start < b.suspendedUntil {
		return
	}
	b.yield()
	end := b.now()
	took := end - start
	if took <= maxYield {
		b.probation = max(b.probation-1, 0)
		return
	}
	if b.probation > 0 {
		b.suspendedUntil = end + yieldBackoffFactor*took
	}
	b.probation = probationYields
}
