package transport

import (
	"slices"
	"sync"
)

// Dispatcher implements [Host.Watch]. It delivers events in order, from a goroutine that runs only while events are
// queued. Watchers must not block, so the queue normally holds at most one burst of connections.
type Dispatcher struct {
	// Mu is the host's mutex. It guards the other fields, and the methods that end in Locked require it.
	Mu sync.Locker

	stopped  bool // the host has closed; events are dropped
	running  bool // dispatch is running
	queue    []queuedEvent
	watchers []*watcher // copied on write, because queued events share the slice
}

type queuedEvent struct {
	event Event
	to    []*watcher // the watchers at the time of the event
}

type watcher struct {
	mu       sync.Mutex // held while fn runs
	fn       func(Event)
	canceled bool // guarded by mu
}

// Watch calls fn for each future event. When cancel returns, fn is not running and will not be called again.
func (d *Dispatcher) Watch(fn func(Event)) (cancel func()) {
	w := &watcher{fn: fn}
	d.Mu.Lock()
	defer d.Mu.Unlock()
	d.watchers = append(slices.Clone(d.watchers), w)
	return func() {
		d.Mu.Lock()
		d.watchers = slices.DeleteFunc(slices.Clone(d.watchers), func(o *watcher) bool { return o == w })
		d.Mu.Unlock()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.canceled = true
	}
}

// EmitLocked queues an event. If no goroutine is delivering events, it starts one with spawn, which reports whether it
// has succeeded.
func (d *Dispatcher) EmitLocked(e Event, spawn func(func()) bool) {
	if d.stopped || len(d.watchers) == 0 {
		return
	}
	d.queue = append(d.queue, queuedEvent{e, d.watchers})
	if !d.running {
		d.running = spawn(d.dispatch)
	}
}

// LenLocked returns the number of queued events.
func (d *Dispatcher) LenLocked() int { return len(d.queue) }

// StopLocked discards the queued events and all further events.
func (d *Dispatcher) StopLocked() { d.stopped, d.queue = true, nil }

func (d *Dispatcher) dispatch() {
	for {
		d.Mu.Lock()
		if len(d.queue) == 0 {
			d.running, d.queue = false, nil
			d.Mu.Unlock()
			return
		}
		q := d.queue[0]
		d.queue = d.queue[1:]
		d.Mu.Unlock()
		for _, w := range q.to {
			w.mu.Lock()
			if !w.canceled {
				w.fn(q.event)
			}
			w.mu.Unlock()
		}
	}
}
