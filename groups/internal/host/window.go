package host

import (
	"math"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// window limits this member's calls in flight by count and by size, so that the limits of the engine's session are
// never exceeded. Further calls wait in a queue. A call that has waited for Config.Patience fails as overloaded,
// unless earlier calls were committed or in transit during that time.
//
// Under overload, the queue also holds back the calls that would miss their deadlines. Group.mu guards the window.
type window struct {
	maxCalls int
	maxBytes int

	calls   int                   // number of calls in flight
	bytes   int                   // total size of their payloads
	head    *Call                 // unordered list of the calls in flight
	queue   overload.Queue[*Call] // calls that wait for room, or for a smaller backlog
	blocked bool                  // no calls are admitted, because the member is stuck

	loopBlocked bool // no calls are admitted, because the loop is blocked; see watchdog
	pacing      bool // the queued calls wait for a shorter backlog, not for room

	detached     core.Load     // released calls that the engine's session still holds
	lastProgress time.Duration // time at which calls were last committed or in transit

	now   time.Duration // set before calls are admitted
	pacer overload.Pacer
}

// admit adds the call to the window. If the call has to wait, it queues the call and returns false.
func (w *window) admit(c *Call) bool {
	if w.queue.Len() == 0 {
		w.pacer.ForgetIfDrained()
	}
	c.entry.Weight, c.entry.Value = c.Count, c
	unhindered := c.entry.Timeout == 0 && w.queue.Len() == 0 // saves the estimate
	if w.fits(c) && (unhindered || w.queue.Bypasses(w.now, c.entry.Call, w.backlog())) {
		w.add(c)
		return true
	}
	w.queue.Add(&c.entry, c.Upkeep)
	return false
}

// backlog counts each detached call as one command, because its size is unknown.
func (w *window) backlog() overload.Backlog {
	return w.pacer.Backlog(w.now, w.detached.Calls, w.queue.LateWork())
}

func (w *window) hasRoom() bool {
	return !w.blocked && !w.loopBlocked && w.calls+w.detached.Calls < w.maxCalls
}

func (w *window) fits(c *Call) bool {
	alone := w.calls+w.detached.Calls == 0
	return w.hasRoom() && (alone || w.bytes+w.detached.Bytes+len(c.Payload) <= w.maxBytes)
}

func (w *window) add(c *Call) {
	c.flight = w.pacer.Start(w.now, c.entry.Call)
	w.calls++
	c.size = len(c.Payload)
	w.bytes += c.size
	c.link, c.next = &w.head, w.head
	if c.next != nil {
		c.next.link = &c.next
	}
	w.head = c
}

// release removes a finished call. It must be called before the call is completed, because the owner may reuse the call
// immediately.
func (w *window) release(c *Call) {
	if !c.inWindow() {
		return // already removed by drain
	}
	w.pacer.Finish(c.flight)
	w.calls--
	w.bytes -= c.size
	*c.link = c.next
	if c.next != nil {
		c.next.link = c.link
	}
	c.link, c.next = nil, nil
}

// committed records tasks for the applier.
func (w *window) committed(tasks []applyTask) {
	for i := range tasks {
		for j := range tasks[i].run.Items {
			it := &tasks[i].run.Items[j]
			var local *overload.Flight
			if it.Call != nil && it.Call.Host.(*Call).inWindow() {
				local = &it.Call.Host.(*Call).flight
			}
			w.pacer.Committed(w.now, it.Count, local)
		}
	}
}

// applied removes the local calls among a batch of applied items.
func (w *window) applied(items []core.Item, commands int, took time.Duration) {
	for i := range items {
		if c := items[i].Call; c != nil {
			w.release(c.Host.(*Call))
			w.lastProgress = w.now
		}
	}
	if w.pacing { // the queued calls also wait for the commands of other members
		w.lastProgress = w.now
	}
	w.pacer.Applied(w.now, commands, took)
}

// admitQueued admits as many queued calls as may start, and appends them to out.
func (w *window) admitQueued(out []*Call) []*Call {
	w.pacing = false
	for w.hasRoom() {
		e := w.queue.Next(w.now, w.backlog())
		w.pacing = e == nil && w.queue.Len() > 0
		if e == nil || !w.fits(e.Value) {
			break
		}
		w.queue.Remove(e)
		w.add(e.Value)
		out = append(out, e.Value)
	}
	return out
}

// expire removes and returns the queued calls that were made at or before the given time.
func (w *window) expire(before time.Duration) []*Call {
	return w.queue.RemoveFunc(func(c *Call) bool { return c.Since <= before })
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
	for w.head != nil {
		in = append(in, w.head)
		w.release(w.head)
	}
	return in, w.expire(math.MaxInt64)
}
