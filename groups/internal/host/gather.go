package host

import (
	"sync/atomic"
	"time"
)

// Limits of the batcher.
const (
	yieldMost = time.Millisecond // a longer yield indicates that unrelated work is using the processors
	yieldWary = 8                // a second long yield within this many yields suspends yielding
	yieldRest = 100              // yielding is suspended for this multiple of the long yield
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
type gathering struct {
	callers atomic.Int32 // goroutines in Do and AwaitRead, including those that have yet to resume

	// The loop owns the following fields.

	now   func() time.Duration
	yield func()        // lets other goroutines run
	after time.Duration // yielding is suspended until this time
	wary  int           // remaining yields of the current probationYields
}

// maybeYield yields if that may add calls to the batch. The loop calls it before it drains the mailbox.
func (g *gathering) gather() {
	if g.callers.Load() < 2 {
		return
	}
	began := g.now()
	if began < g.after {
		return
	}
	g.yield()
	ended := g.now()
	took := ended - began
	if took <= yieldMost {
		g.wary = max(g.wary-1, 0)
		return
	}
	if g.wary > 0 {
		g.after = ended + yieldRest*took
	}
	g.wary = yieldWary
}
