package overload

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Gate limits the calls in flight to a server that does not know their deadlines. Further calls wait in a [Queue], and so do
// calls that the server would serve too late. It is safe for concurrent use.
type Gate struct {
	capacity int
	onReject func()
	epoch    time.Time

	mu    sync.Mutex // guards the following fields
	meter meter
	queue Queue[chan Pass] // each channel has room for the pass
}

// NewGate returns a gate for capacity calls. It calls onReject for each call that times out in the gate because of overload.
// onReject runs with the gate locked, so it must return quickly and must not use the gate.
func NewGate(capacity int, onReject func()) *Gate {
	return &Gate{capacity: capacity, onReject: onReject, epoch: time.Now()}
}

// InFlight returns the number of calls between Enter and Leave.
func (g *Gate) InFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.meter.inFlight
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
	if g.meter.inFlight < g.capacity && g.queue.Bypasses(now, c, g.meter.backlog()) {
		defer g.mu.Unlock()
		return g.meter.start(now, c), true
	}
	e := &Entry[chan Pass]{Call: c, Value: make(chan Pass, 1)}
	g.queue.Add(e, upkeep)
	g.admit(now)
	g.mu.Unlock()
	select {
	case pass := <-e.Value:
		if ctx.Err() == nil {
			return pass, true
		}
	case <-ctx.Done():
	case <-abandon:
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now = time.Since(g.epoch)
	if !e.Queued() { // the call has its pass, but will not be made
		g.meter.inFlight--
	} else if rejected := g.queue.Withdraw(now, e, g.meter.served.last); rejected {
		g.onReject()
	}
	g.admit(now)
	return Pass{}, false
}

// Leave records that a call has returned err. A call that gives up just before its deadline passes context.DeadlineExceeded.
func (g *Gate) Leave(p Pass, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Since(g.epoch)
	g.meter.inFlight--
	if err == nil {
		g.meter.serve(now, p, g.queue.Len())
	} else if now >= p.Deadline || errors.Is(err, context.DeadlineExceeded) {
		g.meter.miss(now, p)
	}
	g.admit(now)
}

// admit starts waiting calls while there is room.
func (g *Gate) admit(now time.Duration) {
	for g.meter.inFlight < g.capacity {
		e := g.queue.Next(now, g.meter.backlog())
		if e == nil {
			return
		}
		g.queue.Remove(e)
		e.Value <- g.meter.start(now, e.Call)
	}
}
