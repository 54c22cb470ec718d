package web

import (
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	nodememory "github.com/mosaik-go/mosaik/internal/policy/memory"
)

// feed is a bounded buffer of recent events, encoded once for all subscribers. Events have consecutive sequence
// numbers, and each subscriber reads at its own pace. publish never waits for a subscriber: it drops the oldest
// events, and read reports the loss. A feed is safe for concurrent use.
type feed struct {
	waker     *waker
	maxEvents int // maximum number of buffered events
	maxBytes  int // maximum size of the buffered events; the newest event may exceed it
	// budget shrinks the feed further if memory is scarce. It may be nil. A feed that has a budget must be closed.
	budget *nodememory.Budget

	mu          sync.Mutex
	events      []event
	bytes       int
	account     *nodememory.Cache // opened by the first event
	first       uint64            // sequence number of events[0]
	closed      bool              // no more events will be published
	subscribers map[*subscriber]struct{}
	queued      bool // the feed is in the waker's queue
	pace        pace
}

// event is a server-sent event.
type event struct {
	// body is the event's JSON object without the opening brace and the "of" member, which subscription.write adds.
	body string
	// position is where a subscriber resumes after this event. An empty position leaves the subscriber's position
	// unchanged.
	position string
	// version is the version of the collection after a change. It is zero for all other events.
	version collections.Version
}

// eventOverhead is the memory of a buffered event in addition to its body, in bytes.
const eventOverhead = 96

func newFeed(w *waker, maxEvents, maxBytes int) *feed {
	return &feed{waker: w, maxEvents: maxEvents, maxBytes: maxBytes, subscribers: make(map[*subscriber]struct{}), pace: pace{progress: make(chan struct{}, 1)}}
}

// publish appends an event and wakes the subscribers.
func (f *feed) publish(e event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, e)
	f.bytes += len(e.body)
	f.pace.unreadBytes += len(e.body)
	if f.account == nil && f.budget != nil && !f.closed {
		f.account = f.budget.NewCache(nodememory.EventFeeds, f.shrink)
	}
	f.account.SetSize(f.sizeLocked()) // The growth marks the feed as busy, even if it is full.
	f.trimLocked(1)
	f.wakeLocked()
}

// shrink reduces the feed to its share of the memory. It can also drop the newest change of a collection, which subscribers
// then read from a member. Otherwise, the feeds of many keys would hold a copy of their map.
func (f *feed) shrink() {
	f.mu.Lock()
	defer f.mu.Unlock()
	keep := 1
	if n := len(f.events); n > 0 && f.events[n-1].version != 0 {
		keep = 0
	}
	f.trimLocked(keep)
	f.events = append([]event(nil), f.events...) // Release the backing array.
}

// trimLocked drops the oldest events until the feed is within its limits, or only keep events remain.
func (f *feed) trimLocked(keep int) {
	share := f.account.Share()
	for len(f.events) > keep && (len(f.events) > f.maxEvents || f.bytes > f.maxBytes || f.sizeLocked() > share) {
		f.dropLocked()
	}
	f.account.SetSize(f.sizeLocked())
}

// sizeLocked estimates the memory of the buffered events, in bytes.
func (f *feed) sizeLocked() int64 { return int64(f.bytes + eventOverhead*len(f.events)) }

func (f *feed) dropLocked() {
	f.markReadLocked(f.first + 1)
	f.bytes -= len(f.events[0].body)
	f.events[0] = event{} // Release the body, which the backing array would keep alive.
	f.events = f.events[1:]
	f.first++
}

// invalidate drops all events and skips a sequence number, which forces every subscriber to catch up.
func (f *feed) invalidate() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.events) > 0 {
		f.dropLocked()
	}
	f.account.SetSize(0)
	f.first++
	f.wakeLocked()
}

// close marks the end of the feed. Subscribers disconnect after they have read the remaining events.
func (f *feed) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.account.Close()
	f.wakeLocked()
}

// read copies events to buf, starting at the sequence number from. If that event was dropped, read copies nothing and
// returns the number of lost events. It stops after maxBytes, because a blocked subscriber keeps the copied events alive.
// closed reports that no further events will follow.
func (f *feed) read(from uint64, buf []event, maxBytes int) (n int, lost uint64, closed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from < f.first {
		return 0, f.first - from, f.closed
	}
	unread := f.events[min(from-f.first, uint64(len(f.events))):]
	for size := 0; n < min(len(buf), len(unread)) && size < maxBytes; n++ {
		buf[n] = unread[n]
		size += len(buf[n].body)
	}
	end := f.first + uint64(len(f.events)-len(unread)+n)
	if n > 0 || end > f.pace.readTo { // A new subscriber starts after the unread events.
		f.markReadLocked(end)
		f.pace.stalled = false
		chans.Signal(f.pace.progress)
	}
	return n, 0, f.closed && n == len(unread)
}

// next returns the sequence number that the next event will get.
func (f *feed) next() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.first + uint64(len(f.events))
}

// subscribe registers s to be woken by new events.
func (f *feed) subscribe(s *subscriber) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subscribers[s] = struct{}{}
}

// unsubscribe removes s and returns the number of remaining subscribers.
func (f *feed) unsubscribe(s *subscriber) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, s)
	chans.Signal(f.pace.progress)
	return len(f.subscribers)
}

// wake wakes the subscribers without publishing an event.
func (f *feed) wake() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wakeLocked()
}

// wakeLocked wakes the subscribers directly if they fit in one batch, and otherwise queues the feed for the waker.
func (f *feed) wakeLocked() {
	if len(f.subscribers) > maxWakeBatch {
		if !f.queued {
			f.queued = true
			f.waker.add(f)
		}
		return
	}
	for s := range f.subscribers {
		s.wake()
	}
}

const (
	maxWakeBatch = 64               // subscribers woken at once
	minWakeBatch = 4                // batch size under CPU saturation
	wakeDelay    = time.Millisecond // delay between batches
)

// waker wakes the subscribers of large feeds in batches, so that a fan-out does not starve other requests of CPU time.
type waker struct {
	mu    sync.Mutex
	feeds []*feed
	ready chan struct{} // signals that feeds is not empty; capacity 1
}

func (w *waker) add(f *feed) {
	w.mu.Lock()
	w.feeds = append(w.feeds, f)
	w.mu.Unlock()
	chans.Signal(w.ready)
}

// run processes queued feeds until stop is closed.
func (w *waker) run(stop <-chan struct{}) {
	var all []*subscriber
	for {
		select {
		case <-w.ready:
		case <-stop:
			return
		}
		w.mu.Lock()
		feeds := w.feeds
		w.feeds = nil
		w.mu.Unlock()
		for _, f := range feeds {
			f.mu.Lock()
			f.queued = false
			all = slices.Grow(all[:0], len(f.subscribers))
			for s := range f.subscribers {
				all = append(all, s)
			}
			f.mu.Unlock()
			w.wake(all)
			clear(all)
		}
	}
}

// wake wakes the subscribers in batches of adaptive size. If the sleep between batches overruns, the scheduler has a
// backlog that also delays other requests, and the batch size is halved.
func (w *waker) wake(all []*subscriber) {
	for batch := maxWakeBatch / 2; len(all) > 0; {
		n := min(batch, len(all))
		for _, s := range all[:n] {
			s.wake()
		}
		all = all[n:]
		start := time.Now()
		time.Sleep(wakeDelay)
		if time.Since(start) > 2*wakeDelay {
			batch = max(batch/2, minWakeBatch)
		} else {
			batch = min(batch+minWakeBatch, maxWakeBatch)
		}
	}
}
