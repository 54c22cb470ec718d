package locks

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// Last attempts keep an overloaded key in use, but its wait queue is long, and its holders have no time left for their work. The calls
// with a deadline therefore pass a gate before they join the wait queue.

// backlog is the gate of one key on one handle. It exists only while it has calls. lock.leaseMu guards it.
type backlog struct {
	gate  *overload.Gate
	calls int // in the gate or past it
	// A call with less time than minTime starts with its last attempt. Another call had no time for that attempt, and has left its
	// turn behind in the wait queue, where it keeps later calls from a free key.
	minTime time.Duration
}

// admit starts a call that waits until ctx is done. The gate rejects a call after half of its timeout, or at once if the call has
// less than minTime or is short of time. A rejected call makes only a last attempt. The caller must call leaveBacklog.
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
	minTime, hold := w.backlog.minTime, w.timeout/2 // the other half is for the last attempt
	w.lock.leaseMu.Unlock()
	if w.timeout < minTime || w.shortOfTime() { // minTime stays zero as long as no attempt gets a response
		hold = 0
	}
	held, cancel := context.WithTimeout(w.lock.acquireCtx, hold)
	defer cancel()
	w.pass, ok = w.backlog.gate.Enter(ctx, held.Done(), false)
	w.timeout, w.rejected = time.Until(end), !ok
	w.last = w.rejected || w.timeout < minTime
}

// roundTripsAfterTimeout is the time that a client's command can take after an earlier command has timed out: one round trip to fence
// the earlier command, one to wait for the group's batch in progress, and its own.
const roundTripsAfterTimeout = 3

// shortOfTime reports whether a client's call has less than roundTripsAfterTimeout round trips left. A member needs no fence.
func (w *waiter) shortOfTime() bool {
	return !w.lock.IsReplica && !w.end.IsZero() && w.timeout < roundTripsAfterTimeout*w.lock.Backend.Delay().RoundTrip
}

// wouldAbandonTurn reports whether an admitted call has too little time for an attempt, because the handle is still removing an
// abandoned turn of the key. The attempt would time out and delay the next call in the same way, so no call would ever get the key.
func (w *waiter) wouldAbandonTurn() bool {
	return w.shortOfTime() && slices.ContainsFunc(w.lock.Turns.Pending(), func(t engine.QueuedTurn) bool { return t.Key == w.key })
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
	// A call needs a latency to join the queue, another to learn that the key is busy, and two for its last attempt.
	timedOutInQueue := err != nil && !w.left && time.Until(w.end) <= 0
	if timedOutInQueue && (w.busy || w.timeout < 2*w.latency) {
		b.minTime = min(w.timeout+w.latency/2, 4*w.latency)
	}
	b.calls--
	if b.calls == 0 {
		delete(w.lock.backlogs, w.key)
	}
}
