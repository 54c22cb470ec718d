package host

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// window limits this member's calls in flight by count and by size, so that the limits of the engine's session are
// never exceeded. Further calls wait in a FIFO queue. A call that has waited for Config.Patience fails as overloaded,
// unless earlier calls were committed or in transit during that time.
//
// Under overload, the window drops the queued calls that would miss their deadlines. Group.mu guards the window.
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

	now      time.Duration // set before calls are admitted
	pacer    pacer
	detector overload.Detector
}

// admit adds the call to the window. If the window is full, it queues the call and returns false.
func (w *window) admit(c *Call) bool {
	position := len(w.queue)
	if c.Upkeep {
		position = w.first
		for position < len(w.queue) && w.queue[position].Upkeep {
			position++
		}
	}
	if w.first < position || !w.fits(c) {
		c.queued = true
		w.queue = slices.Insert(w.queue, position, c)
		return false
	}
	w.add(c)
	return true
}

func (w *window) fits(c *Call) bool {
	calls, bytes := w.calls+w.detached.Calls, w.bytes+w.detached.Bytes
	return !w.blocked && !w.loopBlocked && calls < w.maxCalls && (bytes+len(c.Payload) <= w.maxBytes || calls == 0) &&
		(c.Feed || w.pacer.allows(w.now, c.times, calls)) // a Feed does not wait for the state machine
}

func (w *window) add(c *Call) {
	c.times.Started = w.now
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

// releaseApplied removes the local calls among a batch of applied items. The pacer sees all of them as in flight, or it would cut its
// limit to the few calls that were not in the batch.
func (w *window) releaseApplied(items []core.Item) {
	for i := range items {
		if c := items[i].Call; c != nil {
			w.served(c.Host.(*Call))
			w.lastProgress = w.now
		}
	}
	for i := range items {
		if c := items[i].Call; c != nil {
			w.release(c.Host.(*Call))
		}
	}
}

// served records that a call in flight has its result. It must be called before release.
func (w *window) served(c *Call) {
	if c.times.Timeout > 0 {
		w.detector.Served(w.now, c.times)
		w.pacer.served(w.now, c.times, w.calls+w.detached.Calls)
	} else if c.Upkeep { // these calls count toward the limit, and could otherwise occupy it forever
		w.pacer.served(w.now, overload.Call{Timeout: w.pacer.timeout, Started: w.now}, w.calls+w.detached.Calls)
	}
}

// abandoned records that the caller has stopped waiting, and reports whether overload has made the call miss its deadline.
func (w *window) abandoned(c *Call) bool {
	if c.times.Timeout == 0 || w.now < c.times.Deadline || w.now-w.lastProgress > c.times.Timeout {
		return false
	}
	paced := w.pacer.paces(w.now, c.times)
	if c.queued {
		c.times.Started = w.now
	}
	if paced || (c.inWindow && c.times.Started > c.Since) {
		w.detector.Missed(w.now, c.times)
	}
	return paced || w.detector.Overloaded(w.now)
}

// admitQueued admits as many queued calls as fit and appends them to out. It drops calls that were canceled,
// and calls that would miss their deadlines.
func (w *window) admitQueued(out []*Call) []*Call {
	for w.first < len(w.queue) {
		c := w.queue[w.first]
		if !c.completed.Load() {
			if !w.fits(c) {
				break
			}
			if w.detector.Skip(w.now, c.times) {
				c.complete(0, failedLate, nil)
			} else {
				w.add(c)
				out = append(out, c)
			}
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
	for i := w.first; i < len(w.queue); i++ {
		c := w.queue[i]
		if !c.completed.Load() {
			if c.Since > before && c.Upkeep {
				continue // it may have passed older calls
			}
			if c.Since > before {
				break
			}
			out = append(out, c)
		}
		kept := copy(w.queue[w.first+1:], w.queue[w.first:i])
		w.queue[w.first] = c
		w.pop()
		i = w.first + kept - 1 // pop may have moved the queue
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
