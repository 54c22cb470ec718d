package p2p

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/internal/transport"
)

// maxQueuedEvents is the queue length at which Refused and DuplicateIdentity events are dropped, because anyone can
// cause any number of them. Other events are never dropped. Their number is limited by how fast connections open and
// close.
const maxQueuedEvents = 4096

// eventQueue delivers a host's events in order, from a goroutine that runs only while the queue is not empty. Watchers
// must not block, so the queue normally holds at most one burst of connections. host.mu guards it.
type eventQueue struct {
	stopped  bool // the host has closed; events are dropped
	running  bool // dispatch is running
	queue    []queuedEvent
	watchers []*watcher // copied on write
}

type queuedEvent struct {
	event transport.Event
	to    []*watcher // the watchers at the time of the event
}

type watcher struct {
	mu       sync.Mutex // held while fn runs
	fn       func(transport.Event)
	canceled bool // guarded by mu
}

func (h *host) Watch(fn func(transport.Event)) (cancel func()) {
	w := &watcher{fn: fn}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events.watchers = append(slices.Clone(h.events.watchers), w)
	return func() {
		h.mu.Lock()
		h.events.watchers = slices.DeleteFunc(slices.Clone(h.events.watchers), func(o *watcher) bool { return o == w })
		h.mu.Unlock()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.canceled = true
	}
}

func (h *host) emitLocked(e transport.Event) {
	ev := &h.events
	if ev.stopped || len(ev.watchers) == 0 {
		return
	}
	if len(ev.queue) >= maxQueuedEvents && (e.Kind == transport.Rejected || e.Kind == transport.DuplicateIdentity) {
		return
	}
	ev.queue = append(ev.queue, queuedEvent{e, ev.watchers})
	if !ev.running {
		ev.running = h.spawnLocked(h.dispatch)
	}
}

func (h *host) dispatch() {
	for {
		h.mu.Lock()
		if len(h.events.queue) == 0 {
			h.events.running = false
			h.events.queue = nil
			h.mu.Unlock()
			return
		}
		q := h.events.queue[0]
		h.events.queue = h.events.queue[1:]
		h.mu.Unlock()
		for _, w := range q.to {
			w.mu.Lock()
			if !w.canceled {
				w.fn(q.event)
			}
			w.mu.Unlock()
		}
	}
}

func (e *eventQueue) stop() {
	e.stopped = true
	e.queue = nil
}
