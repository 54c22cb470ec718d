package simnet

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/internal/transport"
)

// dispatcher delivers a host's events to its watchers, in order, from a goroutine that runs only while events are
// queued. Watchers do not block, so the queue holds at most one burst of events. The fabric's mutex guards it.
type dispatcher struct {
	stopped  bool
	running  bool
	queue    []queuedEvent
	watchers []*watcher
}

// queuedEvent is an event with the watchers that were registered when it occurred.
type queuedEvent struct {
	event    transport.Event
	watchers []*watcher
}

type watcher struct {
	mu       sync.Mutex // held during fn
	fn       func(transport.Event)
	canceled bool
}

func (w *watcher) call(e transport.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.canceled {
		w.fn(e)
	}
}

// Watch calls fn for each future event. When cancel returns, fn is not running and will not be called again.
func (h *host) Watch(fn func(transport.Event)) (cancel func()) {
	w := &watcher{fn: fn}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	// Queued events share the slice, so it is copied on write.
	h.events.watchers = append(slices.Clone(h.events.watchers), w)
	return func() {
		h.f.mu.Lock()
		rest := slices.Clone(h.events.watchers)
		h.events.watchers = slices.DeleteFunc(rest, func(x *watcher) bool { return x == w })
		h.f.mu.Unlock()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.canceled = true
	}
}

// emit queues an event for the watchers.
func (h *host) emit(e transport.Event) {
	w := &h.events
	if w.stopped || len(w.watchers) == 0 {
		return
	}
	w.queue = append(w.queue, queuedEvent{e, w.watchers})
	if !w.running {
		w.running = true
		h.wg.Go(h.dispatch)
	}
}

func (h *host) dispatch() {
	for {
		h.f.mu.Lock()
		if len(h.events.queue) == 0 {
			h.events.running = false
			h.f.mu.Unlock()
			return
		}
		q := h.events.queue[0]
		h.events.queue = h.events.queue[1:]
		h.f.mu.Unlock()
		for _, w := range q.watchers {
			w.call(q.event)
		}
	}
}

// stop discards queued events and ignores further events.
func (d *dispatcher) stop() {
	d.stopped = true
	d.queue = nil
}
