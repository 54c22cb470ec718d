package locks

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// Last attempts keep an overloaded key in use, but its wait queue is long, and its holders have no time left for their work. The calls
// with a deadline therefore pass a gate before they join the wait queue.

// backlog is the gate of one key on one handle. It exists only while it has calls.
type backlog struct {
	gate  *overload.Gate
	calls int // in the gate or past it; guarded by lock.leaseMu
}

// admit starts a call that waits until ctx is done. If the gate holds the call for half of its timeout, the call is rejected, and
// makes only a last attempt. The caller must call leaveBacklog.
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
	gate := w.backlog.gate
	w.lock.leaseMu.Unlock()
	held, cancel := context.WithTimeout(w.lock.acquireCtx, w.timeout/2) // the other half is for the last attempt
	defer cancel()
	w.pass, ok = gate.Enter(ctx, held.Done(), false)
	if !ok {
		w.rejected, w.last = true, true
		w.leaveBacklog(context.DeadlineExceeded)
	}
}

// leaveBacklog removes the call from its backlog, if it has one. err is nil if the call has the key.
func (w *waiter) leaveBacklog(err error) {
	b := w.backlog
	if b == nil {
		return
	}
	w.backlog = nil
	if !w.rejected {
		b.gate.Leave(w.pass, err)
	}
	w.lock.leaseMu.Lock()
	defer w.lock.leaseMu.Unlock()
	b.calls--
	if b.calls == 0 {
		delete(w.lock.backlogs, w.key)
	}
}
