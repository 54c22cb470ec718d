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
	load  Share // sum over the calls in flight
	// pipeline is the number of calls that the server has been seen to serve within its lowest latency.
	pipeline int
	queue    Queue[waiter]
}

// Share is the part of one call's capacity that a call uses in a [Gate]. It is between 1 and FullShare.
type Share int

// FullShare is the share of an ordinary call.
const FullShare Share = 256

// waiter is a call in the queue of a gate.
type waiter struct {
	share Share
	pass  chan Pass // has room for the pass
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
	return g.EnterShare(ctx, abandon, upkeep, FullShare)
}

// EnterShare is Enter for a call that uses only a share of one call's capacity. The share does not affect the order of the calls.
// The number of calls in flight exceeds the capacity only as far as the server's throughput justifies; see hasRoom.
func (g *Gate) EnterShare(ctx context.Context, abandon <-chan struct{}, upkeep Upkeep, share Share) (Pass, bool) {
	c := Call{Weight: 1}
	now := time.Since(g.epoch)
	if deadline, ok := ctx.Deadline(); ok && !bool(upkeep) {
		c.Deadline = deadline.Sub(g.epoch)
		c.Timeout = max(c.Deadline-now, 1)
	}
	g.mu.Lock()
	if g.hasRoom() && g.queue.Bypasses(now, c, g.meter.backlog()) {
		defer g.mu.Unlock()
		return g.start(now, c, share), true
	}
	e := &Entry[waiter]{Call: c, Value: waiter{share, make(chan Pass, 1)}}
	g.queue.Add(e, upkeep)
	g.admit(now)
	g.mu.Unlock()
	select {
	case pass := <-e.Value.pass:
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
		g.finish(share)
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
	g.finish(p.share)
	if err == nil {
		g.measurePipeline(now, p)
		g.meter.serve(now, p, g.queue.Len())
	} else if now >= p.Deadline || errors.Is(err, context.DeadlineExceeded) {
		g.meter.miss(now, p)
	}
	g.admit(now)
}

// admit starts waiting calls while there is room.
func (g *Gate) admit(now time.Duration) {
	for g.hasRoom() {
		e := g.queue.Next(now, g.meter.backlog())
		if e == nil {
			return
		}
		g.queue.Remove(e)
		e.Value.pass <- g.start(now, e.Call, e.Value.share)
	}
}

// pipelineGain is the ratio of the calls in flight to the pipeline. It lets the throughput double within each latency.
const pipelineGain = 2

// hasRoom reports whether another call may start. Calls with small shares exceed the capacity only to keep the pipeline full. Any
// further calls would wait at the server or on the link, where their deadlines are unknown.
func (g *Gate) hasRoom() bool {
	// The capacity can be math.MaxInt, so it must not be multiplied.
	return int(g.load/FullShare) < g.capacity && g.meter.inFlight < max(g.capacity, pipelineGain*g.pipeline)
}

// measurePipeline updates the pipeline from the results that have arrived while a served call was in flight.
func (g *Gate) measurePipeline(now time.Duration, p Pass) {
	took, fastest := now-p.started, g.meter.fastest
	if took <= 0 || fastest == 0 {
		return
	}
	sample := int(time.Duration(g.meter.served.count-p.before.count) * min(fastest, took) / took)
	// A low sample only shows that there were few calls, unless the call has waited longer than the gate intends.
	if sample > g.pipeline || took > pipelineGain*fastest {
		g.pipeline = sample
	}
}

// start counts a call as in flight until finish.
func (g *Gate) start(now time.Duration, c Call, share Share) Pass {
	p := g.meter.start(now, c)
	p.share = share
	g.load += share
	return p
}

func (g *Gate) finish(share Share) {
	g.meter.inFlight--
	g.load -= share
}
