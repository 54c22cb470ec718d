package transfer

import (
	"context"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// maxDeferredCalls is the number of deferred calls above which no new snapshot is written or fetched.
const maxDeferredCalls = 16

// deferredCalls runs calls of the store and of the application in order, for callers that must not block: the group's loop,
// and holders of a mutex that the loop needs. A goroutine runs while calls are pending. The queue is bounded, because each
// snapshot adds only a few calls, and new snapshots wait in throttle. The zero value is ready for concurrent use.
type deferredCalls struct {
	mu      sync.Mutex    // guards all following fields
	pending []func()      // oldest first, including the running call
	drained chan struct{} // closed when pending becomes empty
}

// add queues a call. It does not block.
func (d *deferredCalls) add(call func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending = append(d.pending, call)
	if len(d.pending) == 1 {
		d.drained = make(chan struct{})
		go d.run()
	}
}

func (d *deferredCalls) run() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.pending) > 0 {
		call := d.pending[0]
		d.mu.Unlock()
		call()
		d.mu.Lock()
		d.pending[0], d.pending = nil, d.pending[1:]
	}
	close(d.drained)
}

// throttle waits for the queue to drain if it has more than limit calls. It fails only if ctx is done.
func (d *deferredCalls) throttle(ctx context.Context, limit int) error {
	d.mu.Lock()
	full, drained := len(d.pending) > limit, d.drained
	d.mu.Unlock()
	if full && !chans.Wait(ctx, drained) {
		return context.Cause(ctx)
	}
	return nil
}

// wait waits for all pending calls.
func (d *deferredCalls) wait() { _ = d.throttle(context.Background(), 0) }
