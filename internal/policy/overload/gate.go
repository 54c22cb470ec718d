package overload

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// minLimit is the number of calls in flight that a Gate always allows.
const minLimit = 64

// Gate limits the calls that a client has in flight. Further calls wait in order, except that calls with too little time left
// go last. The server does not know the deadlines, so under overload the gate also lowers its limit until the backlog is in
// the gate instead of the server. It is safe for concurrent use.
type Gate struct {
	capacity int
	onReject func()
	epoch    time.Time

	mu         sync.Mutex // guards the following fields
	inFlight   int
	detector   Detector
	limit      float64       // replaces capacity for calls with a deadline under overload
	minLatency time.Duration // estimated latency without a backlog
	lastServed time.Duration
	// The lists hold *waiter values, and are served in this order.
	upkeep, waiting, late list.List
}

// Pass is the permission for one call.
type Pass struct {
	call    Call
	limit   float64 // of the gate when the call started
	crowded bool    // the call has waited, or has started beside more than minLimit others
}

type waiter struct {
	Pass
	ready   chan struct{} // closed when the call may start
	queue   *list.List    // nil once ready is closed
	element *list.Element
}

// NewGate returns a gate for capacity calls. It calls onReject for each call that times out in the gate because of overload.
func NewGate(capacity int, onReject func()) *Gate {
	return &Gate{capacity: capacity, onReject: onReject, epoch: time.Now(), limit: float64(capacity)}
}

// InFlight returns the number of calls between Enter and Leave.
func (g *Gate) InFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inFlight
}

// Enter waits until a call may start. It returns false if ctx is done or abandon is closed first. Otherwise the caller must
// call Leave. waited is the time that the call has already waited elsewhere.
func (g *Gate) Enter(ctx context.Context, abandon <-chan struct{}, waited time.Duration, upkeep Upkeep) (Pass, bool) {
	var p Pass
	now := time.Since(g.epoch)
	if deadline, ok := ctx.Deadline(); ok && !bool(upkeep) {
		p.call.Deadline = deadline.Sub(g.epoch)
		p.call.Timeout = max(p.call.Deadline-now+waited, 1)
	}
	queue := &g.waiting
	if upkeep {
		queue = &g.upkeep
	}
	g.mu.Lock()
	if queue.Len() == 0 && g.hasRoom(now, p.call) && !g.detector.Skip(now, p.call) {
		p.call.Started, p.limit = now, g.limit
		p.crowded = waited > 0 || g.inFlight > minLimit
		g.inFlight++
		g.mu.Unlock()
		return p, true
	}
	w := &waiter{Pass: Pass{call: p.call, crowded: true}, ready: make(chan struct{})}
	w.moveTo(queue)
	g.admit(now)
	g.mu.Unlock()
	select {
	case <-w.ready:
		if ctx.Err() == nil {
			return w.Pass, true
		}
	case <-ctx.Done():
	case <-abandon:
	}
	if rejected := g.withdraw(w); rejected {
		g.onReject()
	}
	return Pass{}, false
}

// withdraw removes a waiter, and reports whether it has timed out while other calls were served.
func (g *Gate) withdraw(w *waiter) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if w.queue == nil {
		g.inFlight--
	}
	w.moveTo(nil)
	now := time.Since(g.epoch)
	g.admit(now)
	return w.call.Timeout > 0 && now >= w.call.Deadline && now-g.lastServed < w.call.Timeout && g.detector.Overloaded(now)
}

// Leave ends a call. served reports whether it has succeeded.
func (g *Gate) Leave(p Pass, served bool) {
	now, c := time.Since(g.epoch), p.call
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case c.Timeout == 0:
	case served:
		latency := max(now-c.Started, 1)
		if g.minLatency == 0 || latency < g.minLatency || g.limit == minLimit && g.inFlight <= minLimit {
			g.minLatency = latency
		}
		g.lastServed = now
		g.detector.Served(now, c)
		g.adjust(now, p, true)
	case p.crowded && now >= c.Deadline:
		g.detector.Missed(now, c)
		g.adjust(now, p, false)
	}
	g.inFlight--
	g.admit(now)
}

// adjust steers the limit so that the slowest calls take three quarters of their timeout. A slow call scales the limit under
// which it started, so that a round of slow calls lowers the limit only once. The limit grows slowly, because a single write that
// times out delays all later writes until it is fenced.
func (g *Gate) adjust(now time.Duration, p Pass, served bool) {
	target := max(p.call.Timeout/4*3, g.minLatency/2*3)
	switch factor := float64(target) / float64(max(now-p.call.Started, 1)); {
	case !g.detector.Overloaded(now):
		g.limit = float64(g.capacity)
	case factor < 1:
		g.limit = max(min(g.limit, p.limit*factor), minLimit)
	case served:
		g.limit = min(g.limit+(factor-1)/4, float64(g.capacity))
	}
}

func (g *Gate) hasRoom(now time.Duration, c Call) bool {
	return g.inFlight < g.capacity && (c.Timeout == 0 || g.inFlight < int(g.limit) || !g.detector.Overloaded(now))
}

// admit starts waiting calls while there is room.
func (g *Gate) admit(now time.Duration) {
	for {
		var next *list.Element
		switch {
		case g.upkeep.Len() > 0:
			next = g.upkeep.Front()
		case g.waiting.Len() > 0:
			next = g.waiting.Front()
		case g.late.Len() > 0:
			next = g.late.Back() // probably has the most time left
		default:
			return
		}
		switch w := next.Value.(*waiter); {
		case w.queue == &g.waiting && g.detector.Skip(now, w.call):
			w.moveTo(&g.late)
		case w.queue == &g.late && w.call.Deadline-now < min(2*g.detector.latency, w.call.Timeout/4*3):
			return // its outcome might be unknown, and fencing it would make further calls late
		case g.hasRoom(now, w.call):
			w.moveTo(nil)
			w.call.Started, w.limit = now, g.limit
			g.inFlight++
			close(w.ready)
		default:
			return
		}
	}
}

// moveTo removes the waiter from its queue, and appends it to another unless that is nil.
func (w *waiter) moveTo(queue *list.List) {
	if w.queue != nil {
		w.queue.Remove(w.element)
	}
	w.queue = queue
	if queue != nil {
		w.element = queue.PushBack(w)
	}
}
