package locks

import (
	"cmp"
	"context"
	"time"
)

// Last attempts keep an overloaded key in use, but its wait queue is long, and its holders have no time left for their work. A
// handle whose calls keep timing out therefore admits only as many as the key serves in a part of their timeout.
const (
	// sustainedMisses is the number of grants that must each be followed by a timeout, so that one stall or burst sets no limit.
	// It is also the threshold of backlog.abandoned.
	sustainedMisses = 10
	// waitDivisor is the ratio of a call's timeout to the wait that the limit allows.
	waitDivisor = 3
	// minLimit is the lowest limit that keeps a key in use.
	minLimit = 3
	// limitTimeouts is the lifetime of a limit, as a multiple of the calls' timeout.
	limitTimeouts = 10
	// minLatencies is the timeout that a call needs to join the wait queue and leave it in time, as a multiple of the latency.
	minLatencies = 4
)

// backlog describes the calls with a deadline that wait for one key on one handle. It exists only while there are such calls.
// lock.leaseMu guards it.
type backlog struct {
	calls, grants int
	// misses counts the grants that were followed by a timeout, and lastMiss is the number of the latest one.
	misses, lastMiss int
	// limit is the maximum of calls. Until it expires, it applies to new calls whose timeout is at most maxTimeout.
	limit      int
	maxTimeout time.Duration
	expires    time.Time
	// abandoned counts the calls that have left their turn behind in the queue of a busy key, where it blocks later calls. Calls that
	// joined before the first of them had left do not count, so a burst counts once. abandonedTimeout is the timeout of the latest.
	abandoned        int
	abandonedTimeout time.Duration
	// latency is the latest waiter.latency of the calls that have left.
	latency time.Duration
	// drained is closed when no call is left.
	drained chan struct{}
}

// admit starts a call that waits until ctx is done. A call above the limit is rejected unless the backlog drains within half of
// its timeout. It then makes only a last attempt. If calls keep abandoning their turns, a call whose timeout is too short for the
// wait queue starts with its last attempt. The caller must call leaveBacklog.
func (w *waiter) admit(ctx context.Context) {
	end, ok := ctx.Deadline()
	if !ok {
		return
	}
	w.end, w.timeout = end, time.Until(end)
	w.lock.leaseMu.Lock()
	b := w.lock.backlogs[w.key]
	full := b != nil && b.calls >= b.limit && w.timeout <= b.maxTimeout && time.Now().Before(b.expires)
	w.last = b != nil && !full && b.abandoned >= sustainedMisses && w.timeout < min(minLatencies*b.latency, b.abandonedTimeout+b.abandonedTimeout/8)
	w.lock.leaseMu.Unlock()
	if full {
		select {
		case <-b.drained:
		case <-ctx.Done():
		case <-time.After(w.timeout / 2):
			w.rejected, w.last = true, true
		}
	} else if b != nil {
		w.joinBacklog()
	}
}

// joinBacklog adds the call to the backlog of its key, unless it has joined already.
func (w *waiter) joinBacklog() {
	if w.backlog != nil {
		return
	}
	w.lock.leaseMu.Lock()
	defer w.lock.leaseMu.Unlock()
	b := w.lock.backlogs[w.key]
	if b == nil {
		b = &backlog{drained: make(chan struct{})}
		w.lock.backlogs[w.key] = b
	}
	b.calls++
	w.backlog, w.grantsBefore, w.abandonedBefore = b, b.grants, b.abandoned
}

// departure is the reason for which a call leaves its backlog.
type departure int

const (
	granted departure = iota
	timedOut
	returned
)

// leaveBacklog removes the call from its backlog, if it has one.
func (w *waiter) leaveBacklog(why departure) {
	b := w.backlog
	if b == nil {
		return
	}
	w.backlog = nil
	w.lock.leaseMu.Lock()
	defer w.lock.leaseMu.Unlock()
	switch {
	case why == granted:
		b.grants++
	case why == returned && (w.busy || w.timeout < 2*w.latency): // a distant call needs that time to learn that the key is busy
		if b.abandoned == 0 || w.abandonedBefore > 0 {
			b.abandoned, b.abandonedTimeout = b.abandoned+1, w.timeout
		}
	case why == timedOut && b.grants > b.lastMiss:
		b.misses, b.lastMiss = b.misses+1, b.grants
		if limit := 1 + (b.grants-w.grantsBefore)/waitDivisor; b.misses >= sustainedMisses && limit >= minLimit {
			b.limit, b.maxTimeout, b.expires = limit, w.timeout+w.timeout/8, time.Now().Add(limitTimeouts*w.timeout)
		}
	}
	b.latency = cmp.Or(w.latency, b.latency)
	b.calls--
	if b.calls == 0 {
		delete(w.lock.backlogs, w.key)
		close(b.drained)
	}
}
