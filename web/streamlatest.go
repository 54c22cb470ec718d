package web

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/streams"
)

// Limits of a latestTable, which allow for several producers and for the size of JSON.
const (
	maxLatestEvents = 4 * streams.MaxLatestKeys
	maxLatestBytes  = 4 * streams.MaxLatestBytes
	// latestRetention is the minimum time for which the items of a departed producer or a forgotten key remain for slow
	// subscribers, unless the table is full.
	latestRetention = time.Minute
)

// latestTable holds the latest event for each key of the producers with the policy KeepLatest. These events bypass the
// feed, in which they would age. The zero value is empty. A table is safe for concurrent use.
type latestTable struct {
	mu      sync.Mutex
	byKey   map[latestKey]*list.Element
	order   list.List // of *latestEvent, by version
	bytes   int
	version uint64 // incremented for each item
	sweptAt time.Time

	forgotten list.List // the elements of order whose keys have been forgotten; they are evicted first
	discarded uint64    // highest version of a forgotten event that has been removed
}

type latestKey struct {
	producer streams.PeerID
	key      string
}

// latestEvent is the latest item of a key. It is guarded by the table's mutex.
type latestEvent struct {
	key       latestKey
	body      string
	version   uint64
	slot      uint64          // version of the key's first event
	done      <-chan struct{} // closed when the producer has departed
	forgotten *list.Element   // in the table's list of that name; nil while the producer retains the key
	expiring  bool            // the event was obsolete at the last sweep
}

// obsolete reports whether a new consumer would not receive the event's item.
func (e *latestEvent) obsolete() bool { return e.forgotten != nil || chans.Ready(e.done) }

// slot returns the number that identifies a key for clients. The next put must be for this key.
func (t *latestTable) slot(from streams.PeerID, key string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if element := t.byKey[latestKey{from, key}]; element != nil {
		return element.Value.(*latestEvent).slot
	}
	return t.version + 1
}

// forget hides the event of a key from new subscribers, and lets it expire.
func (t *latestTable) forget(from streams.PeerID, key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	element := t.byKey[latestKey{from, key}]
	if element == nil {
		return
	}
	if e := element.Value.(*latestEvent); e.forgotten == nil {
		e.forgotten = t.forgotten.PushBack(element)
	}
}

// put stores an event. It returns the number of keys that it evicted because the table was full, not counting forgotten keys.
func (t *latestTable) put(from streams.PeerID, info streamkey.Info, body string) (evicted uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byKey == nil {
		t.byKey = make(map[latestKey]*list.Element)
	}
	key := latestKey{from, info.Key}
	element := t.byKey[key]
	if element == nil {
		element = t.order.PushBack(&latestEvent{slot: t.version + 1})
		t.byKey[key] = element
	}
	t.order.MoveToBack(element)
	e := element.Value.(*latestEvent)
	t.version++
	t.bytes += len(body) - len(e.body)
	if e.forgotten != nil {
		t.forgotten.Remove(e.forgotten)
	}
	*e = latestEvent{key: key, body: body, version: t.version, slot: e.slot, done: info.Done}
	if time.Since(t.sweptAt) >= latestRetention {
		t.sweepLocked()
	}
	for len(t.byKey) > maxLatestEvents || t.bytes > maxLatestBytes {
		if first := t.forgotten.Front(); first != nil {
			t.removeLocked(first.Value.(*list.Element))
		} else {
			t.removeLocked(t.order.Front())
			evicted++
		}
	}
	return evicted
}

// sweepLocked removes the events that were already obsolete at the previous sweep.
func (t *latestTable) sweepLocked() {
	t.sweptAt = time.Now()
	for _, element := range t.byKey {
		e := element.Value.(*latestEvent)
		if e.expiring {
			t.removeLocked(element)
		}
		e.expiring = e.obsolete()
	}
}

func (t *latestTable) removeLocked(element *list.Element) {
	e := t.order.Remove(element).(*latestEvent)
	delete(t.byKey, e.key)
	t.bytes -= len(e.body)
	if e.forgotten != nil {
		t.forgotten.Remove(e.forgotten)
		t.discarded = max(t.discarded, e.version)
	}
}

// latestCursor is a subscriber's position in a latestTable. It reads in rounds, each of which visits the keys that have
// changed since the previous round began, so no key starves.
type latestCursor struct {
	table   *latestTable
	joined  uint64                  // obsolete events up to this version are skipped
	version uint64                  // version of the table when the round began
	started bool                    // the subscriber may have received events
	round   []*latestEvent          // the remaining events of the round
	ahead   map[*latestEvent]uint64 // versions that were read in this round and are newer than its beginning
}

// cursor returns a cursor that starts with the latest event of each key. It includes obsolete events only
// if the subscriber resumes.
func (t *latestTable) cursor(resume bool) *latestCursor {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &latestCursor{table: t, started: resume, ahead: make(map[*latestEvent]uint64)}
	if !resume {
		c.joined = t.version
	}
	return c
}

// next returns the body of the next event, or false if the subscriber is up to date.
func (c *latestCursor) next() (body string, ok bool) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if len(c.round) == 0 {
		missed := c.started && c.table.discarded > c.version
		c.beginRoundLocked()
		if missed {
			return gapBody(0, "the last items of forgotten keys may be missing"), true
		}
	}
	if len(c.round) == 0 {
		return "", false
	}
	e := c.round[0]
	c.round = c.round[1:]
	if e.version > c.version {
		c.ahead[e] = e.version
	}
	return e.body, true
}

func (c *latestCursor) beginRoundLocked() {
	c.started, c.round = true, nil
	for element := c.table.order.Back(); element != nil; element = element.Prev() {
		e := element.Value.(*latestEvent)
		if e.version <= c.version {
			break
		}
		if c.ahead[e] != e.version && (e.version > c.joined || !e.obsolete()) {
			c.round = append(c.round, e)
		}
	}
	slices.Reverse(c.round)
	clear(c.ahead)
	c.version = c.table.version
}

// writeLatest writes a batch of events from the subscription's latestTable. If more may remain, it wakes the subscriber
// again, so that its other subscriptions get their turns.
func (sub *subscription) writeLatest() error {
	if sub.latest == nil {
		return nil
	}
	for range readBatch {
		body, ok := sub.latest.next()
		if !ok {
			return nil
		}
		if err := sub.write(event{body: body}); err != nil {
			return err
		}
	}
	sub.client.wake()
	return nil
}

// publishLatest publishes an item that replaces the earlier items of its key.
func (w *streamWatch) publishLatest(from streams.PeerID, info streamkey.Info, body string) {
	evicted := w.latest.put(from, info, body)
	if evicted > 0 {
		w.publish(gapBody(0, "the stream has more keys than this server can hold"))
	}
	w.source.feed.wake()
}
