package remote

import (
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// throttleTimeout is how long a throttle waits for a call to finish before it stops counting the calls in progress.
const throttleTimeout = 500 * time.Millisecond

// throttle applies backpressure to the large requests of all links of a node. A member holds several copies of a request while it
// executes the call, so further requests should wait at the clients. It is safe for concurrent use.
//
// A link reads nothing while it waits. Calls that do not finish, for example because their collection has no quorum, must not block
// the other collections, so only the limits of [load] apply to them after throttleTimeout.
type throttle struct {
	budget   *memory.Budget
	limit    int64         // bytes
	turn     chan struct{} // capacity 1; a lock that the links acquire in FIFO order
	finished chan struct{} // capacity 1; signaled when a call finishes
	used     *atomic.Int64 // bytes of the calls that count; turn guards the pointer
}

func newThrottle(limit int, budget *memory.Budget) *throttle {
	return &throttle{budget: budget, limit: int64(limit), turn: make(chan struct{}, 1), finished: make(chan struct{}, 1), used: new(atomic.Int64)}
}

// inGrace reports whether writes are waiting for a full memory to recover. They finish within memory.Grace, so they keep counting.
func (t *throttle) inGrace() bool {
	since := t.budget.FullSince()
	return since != nil && time.Since(*since) < memory.Grace
}

// acquire waits until there is room for a request of size bytes. The caller must call release when the call has finished.
func (t *throttle) acquire(size int) (release func()) {
	t.turn <- struct{}{}
	defer func() { <-t.turn }()
	for t.used.Load() >= t.limit {
		progressed := chans.WaitFor(throttleTimeout, t.finished)
		if !progressed && !t.inGrace() {
			t.used = new(atomic.Int64)
		}
	}
	used := t.used
	used.Add(int64(size))
	return func() {
		used.Add(-int64(size))
		chans.Signal(t.finished)
	}
}

// admit passes a request through the node's throttle and starts it. While it waits, heartbeats report the request as in transit.
func (l *serverLink) admit(h header, frame, request []byte) error {
	release := func() {}
	if l.server.throttle != nil && h.class != Waiting && isLarge(frame) {
		l.setReceiving(frame, true)
		l.scheduleHeartbeat()
		release = l.server.throttle.acquire(len(frame))
		l.setReceiving(frame, false)
	}
	started, err := l.start(h, request, release)
	if !started {
		release()
	}
	return err
}
