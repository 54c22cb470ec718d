package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// window limits this member's calls in flight by count and by size, so that the limits of the engine's session are
// never exceeded. Further calls wait in a FIFO queue. A call that has waited for Config.Patience fails as overloaded,
// unless earlier calls were committed or in transit during that time. Group.mu guards the window.
type window struct {
	maxCalls int
	maxBytes int

	calls   int     // number of calls in flight
	bytes   int     // total size of their payloads
	head    *Call   // unordered list of the calls in flight
	queue   []*Call // calls waiting for room
	first   int     // index of the first waiting call in queue
	blocked bool    // no calls are admitted, because the member is stuck

	loopBlocked bool // no calls are admitted, because the loop is blocked; see watchdog

	detached     core.Load     // released calls that the engine's session still holds
	lastProgress time.Duration // time at which calls were last committed or in transit
}

// admit adds the call to the window. If the window is full, it queues the call and returns false.
func (w *window) admit(c *Call) bool {
	if w.first < len(w.queue) || !w.fits(c) {
		c.queued = true
		w.queue = append(w.queue, c)
		return false
	}
	w.add(c)
	return true
}

func (w *window) fits(c *Call) bool {
	calls, bytes := w.calls+w.detached.Calls, w.bytes+w.detached.Bytes
	return !w.blocked && !w.loopBlocked && calls < w.maxCalls && (bytes+len(c.Payload) <= w.maxBytes || calls == 0)
}

func (w *window) add(c *Call) {
	w.calls++
	c.size = len(c.Payload)
	w.bytes += c.size
	c.inWindow = true
	c.prev, c.next = nil, w.head
	if w.head != nil {
		w.head.prev = c
	}
	w.head = c
}

// release removes a finished call. It must be called before the call is completed, because the owner may reuse the call
// immediately.
func (w *window) release(c *Call) {
	if !c.inWindow {
		return // already removed by drain
	}
	c.inWindow = false
	w.calls--
	w.bytes -= c.size
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		w.head = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	}
	c.prev, c.next = nil, nil
}

// admitQueued admits as many queued calls as fit and appends them to out. It drops calls that were canceled.
func (w *window) admitQueued(out []*Call) []*Call {
	for w.first < len(w.queue) {
		c := w.queue[w.first]
		if !c.completed.Load() {
			if !w.fits(c) {
				break
			}
			w.add(c)
			out = append(out, c)
		}
		w.pop()
	}
	return out
}

func (w *window) pop() {
	w.queue[w.first].queued = false
	w.queue[w.first] = nil
	w.first++
	if w.first == len(w.queue) {
		w.queue, w.first = recycle(w.queue), 0
	} else if w.first > 1024 && w.first > len(w.queue)/2 {
		n := copy(w.queue, w.queue[w.first:])
		clear(w.queue[n:])
		w.queue, w.first = w.queue[:n], 0
	}
}

// expire removes the queued calls that were made at or before the given time and appends them to out.
func (w *window) expire(before time.Duration, out []*Call) []*Call {
	for w.first < len(w.queue) {
		c := w.queue[w.first]
		if !c.completed.Load() {
			if c.Since > before {
				break
			}
			out = append(out, c)
		}
		w.pop()
	}
	return out
}

// olderThan returns the calls in flight that were made at or before the given time.
func (w *window) olderThan(before time.Duration) (out []*Call) {
	for c := w.head; c != nil; c = c.next {
		if c.Since <= before {
			out = append(out, c)
		}
	}
	return out
}

// drain empties the window and returns the calls in flight and the queued calls.
func (w *window) drain() (in, waiting []*Call) {
	for c := w.head; c != nil; c = c.next {
		in = append(in, c)
	}
	for _, c := range in {
		c.prev, c.next, c.inWindow = nil, nil, false
	}
	waiting = append(waiting, w.queue[w.first:]...)
	*w = window{maxCalls: w.maxCalls, maxBytes: w.maxBytes}
	return in, waiting
}
