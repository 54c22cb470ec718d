package overload

import (
	"context"
	"sync"
	"time"
)

// Gate limits the calls in flight to a server that does not know their deadlines. Further calls wait in a [Queue], and so do
// calls that the server would serve too late. It is safe for concurrent use.
type Gate struct {
	capacity int
	onReject func()
	epoch    time.Time

	mu         sync.Mutex // guards the following fields
	meter      meter
	queue      Queue[*waiter]
	lastServed time.Duration
}

type waiter struct {
	entry Entry[*waiter]
	pass  Pass
	ready chan struct{} // closed when pass is set
}

// NewGate returns a gate for capacity calls. It calls onReject for each call that times out in the gate because of overload.
func NewGate(capacity int, onReject func()) *Gate {
	return &Gate{capacity: capacity, onReject: onReject, epoch: time.Now()}
}

// InFlight returns the number of calls between Enter and Leave.
func (g *Gate) InFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.meter.backlog.Work
}

// Fastest returns the lowest latency since the server last had no backlog, or zero.
func (g *Gate) Fastest() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.meter.fastest
}

// Enter waits until a call may start. It returns false if ctx is done or abandon is closed first. Otherwise the caller must
// call Leave.
func (g *Gate) Enter(ctx context.Context, abandon <-chan struct{}, upkeep Upkeep) (Pass, bool) {
	c := Call{Weight: 1}
	now := time.Since(g.epoch)
	if deadline, ok := ctx.Deadline(); ok && !bool(upkeep) {
		c.Deadline = deadline.Sub(g.epoch)
		c.Timeout = max(c.Deadline-now, 1)
	}
	g.mu.Lock()
	if g.hasRoom() && g.queue.Bypasses(now, c, g.meter.backlog) {
		defer g.mu.Unlock()
		return g.meter.start(now, c), true
	}
	w := &waiter{ready: make(chan struct{})}
	w.entry = Entry[*waiter]{Call: c, Value: w}
	g.queue.Add(&w.entry, upkeep)
	g.admit(now)
	g.mu.Unlock()
	select {
	case <-w.ready:
		if ctx.Err() == nil {
			return w.pass, true
		}
	case <-ctx.Done():
	case <-abandon:
	}
	if rejected := g.withdraw(w); rejected {
		g.onReject()
	}
	return Pass{}, false
}

// withdraw removes a waiter, and reports whether it has timed out in the queue while other calls were served.
func (g *Gate) withdraw(w *waiter) (rejected bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, e := time.Since(g.epoch), &w.entry
	rejected = e.Queued() && e.Timeout > 0 && now >= e.Deadline && g.lastServed > e.Deadline-e.Timeout
	if e.Queued() {
		g.queue.Remove(e)
	} else {
		g.meter.finish(now, w.pass, Failed, g.queue.Len())
	}
	g.admit(now)
	return rejected
}

// Leave ends a call. A call that has failed after its deadline counts as missed.
func (g *Gate) Leave(p Pass, o Outcome) {
	now := time.Since(g.epoch)
	g.mu.Lock()
	defer g.mu.Unlock()
	if o == Served {
		g.lastServed = now
	} else if p.Timeout > 0 && now >= p.Deadline {
		o = Missed
	}
	g.meter.finish(now, p, o, g.queue.Len())
	g.admit(now)
}

func (g *Gate) hasRoom() bool { return g.meter.backlog.Work < g.capacity }

// admit starts waiting calls while there is room.
func (g *Gate) admit(now time.Duration) {
	for g.hasRoom() {
		e := g.queue.Next(now, g.meter.backlog)
		if e == nil {
			return
		}
		g.queue.Remove(e)
		e.Value.pass = g.meter.start(now, e.Call)
		close(e.Value.ready)
	}
}

// OutcomeOf returns the outcome of a call that has returned err.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Served
	}
	return Failed
}
