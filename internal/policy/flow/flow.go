// Package flow sizes the receive windows of transfers. A window starts at its base size, and grows to twice the data that its
// consumer takes in one round trip while that consumer keeps up. See docs/decisions/0043-windows.md.
package flow

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Base and Max are the smallest and the largest size of a window, in bytes.
	Base = 1 << 20
	Max  = 16 << 20
	// NodeLimit is the default of Budget.Limit.
	NodeLimit = 128 << 20

	// minPeriod is the shortest time over which a rate is measured.
	minPeriod = 20 * time.Millisecond
)

// Budget counts the bytes by which the windows of a node have grown. The zero value is ready for use.
type Budget struct {
	// Limit limits the growth, in bytes. Zero means NodeLimit. It must not change once there are windows.
	Limit int

	used atomic.Int64
}

// reserve takes up to n bytes and returns their number. A negative n gives bytes back.
func (b *Budget) reserve(n int) int {
	for {
		used := b.used.Load()
		granted := min(int64(n), int64(cmp.Or(b.Limit, NodeLimit))-used)
		if b.used.CompareAndSwap(used, used+granted) {
			return int(granted)
		}
	}
}

// Window is the receive window of one transfer. A nil Window keeps the size Base. It is safe for concurrent use.
type Window struct {
	budget *Budget
	rtt    func() (time.Duration, bool)
	// revocable is set if the sender is told of a smaller size. Otherwise, it keeps the credit that it has been given.
	revocable bool
	// peak is the largest growth so far. Data that was sent under it may still be in flight.
	peak atomic.Int64

	mu     sync.Mutex // guards the following fields
	growth int        // the size minus Base
	route  route
	period period
	demand [8]int // the sizes that the latest periods have asked for, newest first; data arrives in bursts, so the largest counts
	closed bool
}

// period is a measurement of at least one round trip.
type period struct {
	start                  time.Time
	consumed, usedCredit   int
	minBacklog, maxBacklog int
}

// NewWindow returns a window whose link has the round-trip time that rtt returns. The caller must close it.
func (b *Budget) NewWindow(rtt func() (time.Duration, bool)) *Window {
	return &Window{budget: b, rtt: rtt}
}

// NewRevocableWindow is like NewWindow, for a protocol in which a smaller size takes unused credit back.
func (b *Budget) NewRevocableWindow(rtt func() (time.Duration, bool)) *Window {
	return &Window{budget: b, rtt: rtt, revocable: true}
}

// Consumed records that the consumer has taken n bytes, and that backlog further bytes have arrived. It returns the size of the
// window. It reads the clock, so it should be called once per credit and not for each item.
func (w *Window) Consumed(n, backlog int) (size int) { return w.ConsumedChunk(n, n, backlog) }

// ConsumedChunk is like Consumed, for a protocol in which the n bytes have used a larger credit.
func (w *Window) ConsumedChunk(n, credit, backlog int) (size int) {
	if w == nil {
		return Base
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now, p := time.Now(), &w.period
	p.consumed, p.usedCredit = p.consumed+n, min(p.usedCredit+credit, Max)
	p.minBacklog, p.maxBacklog = min(p.minBacklog, backlog), max(p.maxBacklog, backlog)
	if elapsed := now.Sub(p.start); elapsed >= max(w.route.baseRTT, minPeriod) && !w.closed {
		if rtt, ok := w.rtt(); ok {
			w.route.observe(now, rtt, p.consumed, w.growth > 0)
		}
		w.growth += w.budget.reserve(w.target(elapsed) - Base - w.growth)
		w.peak.Store(max(w.peak.Load(), int64(w.growth)))
		*p = period{start: now, minBacklog: math.MaxInt}
	}
	return Base + w.growth
}

// target returns the size that follows from the current period.
func (w *Window) target(elapsed time.Duration) int {
	p, size := &w.period, Base+w.growth
	copy(w.demand[1:], w.demand[:])
	w.demand[0] = int(2 * float64(p.consumed) * float64(w.route.baseRTT) / float64(elapsed))
	if elapsed > time.Duration(len(w.demand))*max(w.route.baseRTT, minPeriod) { // the transfer has been idle
		clear(w.demand[1:])
	}
	target := slices.Max(w.demand[:])
	switch {
	case p.minBacklog > Base/2: // The consumer is the bottleneck.
		target = size - p.minBacklog
		clear(w.demand[:])
	case p.maxBacklog > Base/2:
		target = min(target, size)
	}
	if p.maxBacklog > Base/2 { // The sender keeps half of the consumer's rate, so that it is not blocked until the backlog is gone.
		target = max(target, size-p.consumed/2)
	}
	if !w.revocable { // Credit counts toward the budget until the sender has used it.
		target = max(target, size-p.usedCredit)
	}
	return min(max(target, Base), Max)
}

// Peak returns the largest size that the window has had.
func (w *Window) Peak() int {
	if w == nil {
		return Base
	}
	return Base + int(w.peak.Load())
}

// Close returns the window's growth to the budget.
func (w *Window) Close() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.growth += w.budget.reserve(-w.growth)
	w.closed = true
}
