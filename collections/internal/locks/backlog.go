package locks

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// Last attempts keep an overloaded key in use, but its wait queue is long, and its holders have no time left for their work. The calls
// with a deadline therefore pass a gate before they join the wait queue.

// maxReserveDivisor gives a call at least half of its timeout to pass the gate.
const maxReserveDivisor = 2

// backlog is the gate of one key on one handle. It exists only while it has calls.
type backlog struct {
	gate  *overload.Gate
	calls int // in the gate or past it; guarded by lock.leaseMu
}

// admit starts a call that waits until ctx is done. If the gate holds the call until its last attempt is due, the call is rejected, and
// makes only that attempt. The caller must call leaveBacklog.
func (w *waiter) admit(ctx context.Context) {
	end, ok := ctx.Deadline()
	if !ok {
		return
	}
	w.end, w.timeout = end, time.Until(end)
	w.lock.leaseMu.Lock()
	w.backlog = w.lock.backlogs[w.key]
	if w.backlog == nil {
		w.backlog = &backlog{gate: overload.NewGate(math.MaxInt, func() {})} // a member counts the failed last attempts
		w.lock.backlogs[w.key] = w.backlog
	}
	w.backlog.calls++
	gate, contended := w.backlog.gate, w.backlog.calls > 1
	w.lock.leaseMu.Unlock()
	var due <-chan struct{}
	if contended {
		// The last attempt needs time for a handover, but the fastest grant may include a long wait.
		reserve := min(2*max(gate.Fastest(), minLatency), w.timeout/maxReserveDivisor)
		held, cancel := context.WithDeadline(context.Background(), end.Add(-reserve))
		defer cancel()
		due = held.Done()
	}
	w.pass, ok = gate.Enter(ctx, due, false)
	if !ok {
		w.rejected, w.last = true, true
		w.leaveBacklog(overload.Failed)
	}
}

// leaveBacklog removes the call from its backlog, if it has one.
func (w *waiter) leaveBacklog(o overload.Outcome) {
	b := w.backlog
	if b == nil {
		return
	}
	w.backlog = nil
	if !w.rejected {
		b.gate.Leave(w.pass, o)
	}
	w.lock.leaseMu.Lock()
	defer w.lock.leaseMu.Unlock()
	b.calls--
	if b.calls == 0 {
		delete(w.lock.backlogs, w.key)
	}
}
