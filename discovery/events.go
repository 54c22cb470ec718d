package discovery

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"weak"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Event is a change to the catalog, or a condition that an operator should know about.
type Event struct {
	Kind EventKind
	// Peer is the subject of the event. It is this node for DuplicateIdentity, and zero for Lagged.
	Peer PeerID
	// Entry is the peer's new entry for Discovered and Updated, and its last entry for Departed.
	Entry PeerEntry
	// Reason is the cause of a Departed event.
	Reason DepartReason
	// Missed is the number of dropped events that a Lagged event replaces.
	Missed int
}

// EventKind is the type of an [Event].
type EventKind uint8

const (
	// Discovered means that a new peer entered the catalog, or that a lost peer is reachable again.
	Discovered EventKind = iota + 1
	// Updated means that a peer's entry changed.
	Updated
	// Departed means that a peer was removed from the catalog. [Event.Reason] gives the cause.
	Departed
	// Lagged means that the subscriber was too slow and [Event.Missed] earlier events were dropped.
	Lagged
	// DuplicateIdentity means that another node uses this node's private key.
	DuplicateIdentity
)

var eventNames = [...]string{
	Discovered: "discovered", Updated: "updated", Departed: "departed", Lagged: "lagged",
	DuplicateIdentity: "duplicate identity",
}

// String returns the name of the kind.
func (k EventKind) String() string {
	if k > 0 && int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("event %d", uint8(k))
}

// DepartReason is the cause of a [Departed] event.
type DepartReason uint8

const (
	// Left means that the peer shut down gracefully and announced its departure.
	Left DepartReason = iota + 1
	// Silent means that no heartbeat arrived for [Config.PurgeAfter].
	Silent
	// Lost means that a connection broke and redialing failed. The peer may return; see [Catalog.Lost].
	Lost
)

// String returns the name of the reason.
func (r DepartReason) String() string {
	switch r {
	case Left:
		return "left"
	case Silent:
		return "silent"
	case Lost:
		return "lost"
	default:
		return ""
	}
}

// String returns a short form for logs.
func (e Event) String() string {
	switch e.Kind {
	case Departed:
		return fmt.Sprintf("departed %s (%v)", names.Label(e.Entry.Name(), e.Peer.Short()), e.Reason)
	case Lagged:
		return fmt.Sprintf("lagged, %d events missed", e.Missed)
	default:
		return fmt.Sprintf("%v %s", e.Kind, names.Label(e.Entry.Name(), e.Peer.Short()))
	}
}

// Events subscribes to all events that occur after the call. The sequence blocks until the next event. It stops when
// ctx is done or the node closes, after delivering the events that are already buffered. Breaking out of a loop loses
// no events: the next loop over the same sequence resumes at the same position. Only one loop may run at a time.
//
// A catalog obtained after an event is at least as recent as that event. If more than [Config.EventBacklog] events are
// buffered, the oldest are replaced by one [Lagged] event. The subscription is released when ctx is done or the
// sequence is garbage collected.
func (d *Discovery) Events(ctx context.Context) iter.Seq[Event] {
	s := d.bus.subscribe(ctx, d.cfg.EventBacklog)
	return func(yield func(Event) bool) {
		for {
			e, ok := s.next()
			if !ok || !yield(e) {
				return
			}
		}
	}
}

// Watch returns a channel that is signaled when the catalog changes, and a function that cancels the watch. Signals are
// coalesced, so call [Discovery.Catalog] after each receive. Heartbeats alone do not count as changes.
func (d *Discovery) Watch() (changed <-chan struct{}, cancel func()) { return d.bus.watch() }

// eventBus delivers events to subscribers and change signals to watchers. Its maps are guarded by mu.
type eventBus struct {
	mu       sync.Mutex
	closed   chan struct{}
	subs     map[weak.Pointer[subscription]]struct{}
	watchers map[chan struct{}]struct{}
}

func newEventBus() *eventBus {
	return &eventBus{
		closed:   make(chan struct{}),
		subs:     make(map[weak.Pointer[subscription]]struct{}),
		watchers: make(map[chan struct{}]struct{}),
	}
}

// subscription is a bounded queue of events.
type subscription struct {
	ctx    context.Context
	limit  int
	closed <-chan struct{}
	// wake signals that events were queued. Its capacity is one.
	wake chan struct{}

	mu     sync.Mutex
	queue  []Event
	missed int
}

func (b *eventBus) subscribe(ctx context.Context, limit int) *subscription {
	s := &subscription{ctx: ctx, limit: limit, closed: b.closed, wake: make(chan struct{}, 1)}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subs[weak.Make(s)] = struct{}{}
	return s
}

// publish delivers the events, and signals the watchers if the catalog changed.
func (b *eventBus) publish(events []Event, changed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(events) > 0 {
		for w := range b.subs {
			s := w.Value()
			if s == nil || s.ctx.Err() != nil {
				delete(b.subs, w)
				continue
			}
			s.push(events)
		}
	}
	if changed {
		for w := range b.watchers {
			chans.Signal(w)
		}
	}
}

// close terminates all subscriptions.
func (b *eventBus) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.subs)
	close(b.closed)
}

func (b *eventBus) watch() (<-chan struct{}, func()) {
	w := make(chan struct{}, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watchers[w] = struct{}{}
	return w, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.watchers, w)
	}
}

func (s *subscription) push(events []Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, events...)
	if extra := len(s.queue) - s.limit; extra > 0 {
		s.missed += extra
		s.queue = append(s.queue[:0], s.queue[extra:]...)
	}
	chans.Signal(s.wake)
}

func (s *subscription) pop() (Event, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.missed > 0 {
		e := Event{Kind: Lagged, Missed: s.missed}
		s.missed = 0
		return e, true
	}
	if len(s.queue) == 0 {
		return Event{}, false
	}
	e := s.queue[0]
	s.queue = s.queue[1:]
	return e, true
}

// next blocks until an event is available. After cancellation it drains the queue and then returns false.
func (s *subscription) next() (Event, bool) {
	for {
		if e, ok := s.pop(); ok {
			return e, true
		}
		select {
		case <-s.wake:
		case <-s.ctx.Done():
			return s.pop()
		case <-s.closed:
			return s.pop()
		}
	}
}
