package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// collectionWatch runs one Watch on a collection and publishes the changes to all of its subscribers.
type collectionWatch struct {
	kind       *kind
	collection *cachedCollection
	source     *source
	filter     selection // the keys that the member sends
	// published is the version of the latest change that the watch has received.
	published atomic.Uint64
	// position is the resume position after the latest change that the feeds have received.
	position atomic.Uint64
	// replaced estimates the bytes that the received changes have overwritten or removed.
	replaced atomic.Int64

	mu            sync.Mutex
	keys          map[selection]*keyFeed // feeds for subscribers of a key or a prefix
	prefixLengths map[int]int            // number of prefixes in keys, by length
	reached       event                  // position and version up to which the feeds are complete
	offline       string                 // why the collection is offline; empty while it is online
}

// keyFeed is the feed of changes to one key or prefix. Its users count is guarded by collectionWatch.mu.
type keyFeed struct {
	*feed
	users int
}

const (
	maxKeyEvents = 64 // size of the feed of a key
	// maxFilteredWatches is the number of keys and prefixes of a map that get their own watch. Further ones share the watch of
	// the whole map. Each watch uses one of the 16,384 calls of the link to a member.
	maxFilteredWatches = 32
	// currentCheckInterval is the interval at which a watch checks whether it has caught up after an outage.
	currentCheckInterval = 50 * time.Millisecond
	// currentCheckPause is the pause after such a check, as a multiple of its duration. A check transfers changes too, so it would
	// otherwise take half of a slow link from the watch.
	currentCheckPause = 4
	// maxCurrentCheckPause limits that pause, because a check also takes long if it waits for a quorum.
	maxCurrentCheckPause = 5 * time.Second
	// maxResetDelay is how long a watch then waits for a reset to start. It may get none, because its client can resume at a
	// later position than the last change.
	maxResetDelay = time.Second
)

var errTooManyFilters = errors.New("too many filtered watches")

// noPosition is a position that no collection has. Watch responds to it with a Reset and all elements.
const noPosition = ^collections.Version(0)

// formatPosition encodes a subscriber's position in a collection for an event ID.
func formatPosition(resume, version collections.Version) string {
	return strconv.FormatUint(uint64(resume), 36) + "." + strconv.FormatUint(uint64(version), 36)
}

// resetPosition is the position of a subscriber whose copy is incomplete. It does not parse, so every server of every
// release responds to it with a reset. With the changes parameter, an empty position would skip the current contents.
const resetPosition = "reset"

// resetEvent starts a reset. Its position applies until the subscriber has received "ready".
var resetEvent = event{body: `"kind":"reset"}`, position: resetPosition}

// positionAfter returns the position of a subscriber that has received c. previous is the resume position of the
// preceding change.
//
// A subscriber that reconnects in the middle of a write gets all changes of that write again. That would corrupt the
// copy of a list, whose changes are not idempotent, so such a subscriber gets a reset.
func (w *collectionWatch) positionAfter(c *change, previous collections.Version) string {
	if w.kind == listKind && c.resume == previous {
		return resetPosition
	}
	return formatPosition(c.resume, c.version)
}

// versionMask selects the version in a resume position. The higher bits identify the history.
const versionMask = 1<<43 - 1

// parsePosition decodes the result of formatPosition. complete is the version up to which the subscriber has received
// all changes. In the middle of a write, it is lower than the version of the last event. parsePosition returns
// noPosition for malformed input, and also for a plain version, which does not identify a history.
func parsePosition(at string) (resume, complete collections.Version) {
	a, b, _ := strings.Cut(at, ".")
	r, err1 := strconv.ParseUint(a, 36, 64)
	v, err2 := strconv.ParseUint(b, 36, 64)
	if err1 != nil || err2 != nil || r <= v {
		return noPosition, 0
	}
	return collections.Version(r), collections.Version(min(v, r&versionMask))
}

// subscribeCollection subscribes to the collection named parts[0], or to the key or the prefix in the other parts.
func (s *subscriber) subscribeCollection(ctx context.Context, k *kind, parts []string, at string) (*subscription, error) {
	defer s.collection.release(&s.handles)
	from, err := s.openForEvents(ctx, k, parts[0])
	if err != nil {
		return nil, s.annotate(err, false)
	}
	o := s.collection.cachedCollection
	keys, err := s.collection.parseSelection(parts[1:])
	if err != nil {
		return nil, err
	}
	source, err := s.openWatch(k, o, keys, from)
	if err == errTooManyFilters {
		source, err = s.openWatch(k, o, selection{}, from)
	}
	if err != nil {
		return nil, err
	}
	w := source.impl.(*collectionWatch)
	sub := &subscription{source: source, feed: source.feed, position: at, collection: o, selection: keys}
	sub.catchUp = func(sub *subscription, _ uint64, fresh bool) error {
		return catchUpWithinBudget(sub, &w.replaced, func(write func(event) error) error {
			if keys.key != "" {
				return w.catchUpKey(sub, write, keys.key)
			}
			return w.catchUp(sub, write, fresh)
		})
	}
	if !keys.isAll() {
		sub.feed, sub.cleanup = w.acquireKey(keys).feed, func() { w.releaseKey(keys) }
	}
	return sub, nil
}

// openWatch returns a source that has the changes of the selected keys. A new source starts at the position from.
func (s *server) openWatch(k *kind, o *cachedCollection, keys selection, from collections.Version) (*source, error) {
	w := &collectionWatch{kind: k, collection: o, keys: make(map[selection]*keyFeed), prefixLengths: make(map[int]int)}
	name, filters := k.path+"/"+o.key.name, int32(0)
	if canFilter(k, o, keys) {
		name, filters, w.filter = fmt.Sprintf("%q %s", keys, name), 1, keys
	}
	return s.hub.open(name, func(src *source) error {
		if o.filters.Load()+filters > maxFilteredWatches { // The hub starts one source at a time.
			return errTooManyFilters
		}
		o.filters.Add(filters)
		s.handles.retain(o) // released when the source closes
		src.impl, w.source = w, src
		w.position.Store(uint64(from))
		s.hub.spawn(src, func() {
			defer s.handles.put(o)
			defer o.filters.Add(-filters)
			w.run(from)
		})
		s.spawn(w.reportOffline)
		return nil
	})
}

// openForEvents opens a collection, and returns a position from which a new source can watch it.
func (s *subscriber) openForEvents(ctx context.Context, k *kind, name string) (from collections.Version, err error) {
	policy := s.quorumPolicy()
	policy.stale = s.heartbeat == 0 // Without heartbeats, an event stream stays open while the quorum is unreachable.
	if err := s.openCollection(ctx, k, name, policy); err != nil {
		return 0, err
	}
	ctx, _ = readContext(ctx, s.collection.cachedCollection)
	if s.collection.wasOnline.Load() && !s.collection.Connection().Online {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, staleTimeout+s.allowance())
		defer cancel()
	}
	if err := s.collection.loadTypes(ctx); err != nil {
		return 0, err
	}
	from, _, err = s.collection.Client.(watchable).Resume(ctx)
	return from, err
}

// readContext returns the context for the reads of an event stream, which are stale while the collection is offline.
func readContext(ctx context.Context, c *cachedCollection) (_ context.Context, stale bool) {
	if c.Connection().Online {
		return ctx, false
	}
	return collections.WithStaleReads(ctx), true
}

// run publishes the changes after the position from until the source closes.
func (w *collectionWatch) run(from collections.Version) {
	lost := false
	for c := range w.changes(w.source.ctx, w.filter, from, true) {
		if c.kind != progressKind {
			w.published.Store(uint64(c.version))
		}
		w.replaced.Add(c.replacedBytes())
		previous := from
		from = c.resume
		if c.kind == collections.Reset {
			lost = true // Do not publish the elements; each subscriber reads them at its own pace.
		}
		switch {
		case !lost:
			w.publish(&c, w.positionAfter(&c, previous))
		case c.resume != noPosition:
			lost = false
			w.invalidate()
		}
		w.position.Store(uint64(from))
	}
	w.eachFeed((*feed).close)
}

// invalidate makes all subscribers catch up from their own positions.
func (w *collectionWatch) invalidate() {
	w.mu.Lock()
	w.reached = event{} // It may belong to another history with higher versions.
	w.mu.Unlock()
	w.eachFeed((*feed).invalidate)
}

// publish passes a change to the feeds that it concerns.
func (w *collectionWatch) publish(c *change, position string) {
	n := event{body: c.eventBody(), position: position, version: c.version}
	if w.filter.isAll() {
		w.source.feed.publish(n)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reached = event{position: position, version: c.version}
	switch c.kind {
	case progressKind:
		return
	case collections.Cleared:
		for _, f := range w.keys {
			f.publish(n)
		}
		return
	}
	if f := w.keys[selection{key: c.key}]; f != nil {
		f.publish(n)
	}
	if len(w.prefixLengths) == 0 {
		return
	}
	key := keyString(c.key)
	for length := range w.prefixLengths {
		if length > len(key) {
			continue
		}
		if f := w.keys[selection{prefix: key[:length]}]; f != nil {
			f.publish(n)
		}
	}
}

// eachFeed calls do for the collection's feed and for every key feed.
func (w *collectionWatch) eachFeed(do func(*feed)) {
	do(w.source.feed)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.keys {
		do(f.feed)
	}
}

// reportOffline notifies the subscribers whenever the collection goes offline or comes back online. The online event follows
// the changes that the watch has missed during the outage.
func (w *collectionWatch) reportOffline() {
	ctx := w.source.ctx
	for w.collection.When().Offline(ctx) == nil {
		w.setOffline(cmp.Or(w.collection.Connection().Reason, noQuorum))
		for current := false; !current; {
			if !w.collection.awaitOnline(ctx) {
				return
			}
			// The quorum can be lost again before the watch has caught up. Other errors must not keep the subscribers offline.
			current = w.awaitCurrent(ctx) == nil || w.collection.Connection().Online
			if ctx.Err() != nil {
				return
			}
		}
		w.setOffline("")
	}
}

// awaitCurrent waits until the feeds have all changes that were committed before the call. It fails if a read fails.
func (w *collectionWatch) awaitCurrent(ctx context.Context) error {
	_, now, err := w.collection.Client.(watchable).Resume(ctx)
	if err != nil {
		return err
	}
	for start := time.Now(); ; {
		checkStart := time.Now()
		behind, err := w.isBehind(ctx, now, time.Since(start) < maxResetDelay)
		if !behind || err != nil {
			return err
		}
		pause := min(currentCheckPause*time.Since(checkStart), maxCurrentCheckPause)
		if !backoff.Sleep(ctx, max(currentCheckInterval, pause)) {
			return ctx.Err()
		}
	}
}

// isBehind reports whether the feeds lack a change up to the given version. It asks the member, because a version need not
// have a change that the watch receives. If the member does not have the changes after w.position, isBehind returns ifUnknown.
func (w *collectionWatch) isBehind(ctx context.Context, version collections.Version, ifUnknown bool) (bool, error) {
	from := collections.Version(w.position.Load())
	if from == noPosition { // The watch is receiving a reset.
		return true, nil
	}
	for c, err := range w.changes(ctx, w.filter, from, false) {
		switch {
		case err != nil:
			return false, err
		case c.kind == collections.Reset:
			return ifUnknown, nil
		case c.kind != progressKind:
			return c.version <= version, nil
		}
	}
	return false, nil
}

func (w *collectionWatch) setOffline(reason string) {
	w.mu.Lock()
	w.offline = reason
	w.mu.Unlock()
	w.eachFeed(func(f *feed) { f.publish(offlineEvent(reason)) })
}

// offlineEvent returns an offline event with the given reason, or an online event if reason is empty.
func offlineEvent(reason string) event {
	if reason == "" {
		return event{body: `"kind":"online"}`}
	}
	text, _ := jsonString(strings.ToValidUTF8(reason, "?"))
	return event{body: `"kind":"offline","why":` + string(text) + `}`}
}

// acquireKey returns the feed of a key or a prefix, creating it if necessary. The caller must call releaseKey.
func (w *collectionWatch) acquireKey(key selection) *keyFeed {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.keys[key]
	if f == nil {
		f = &keyFeed{feed: newFeed(w.source.feed.waker, maxKeyEvents, maxFeedBytes)}
		f.budget = w.source.feed.budget
		if key.prefix != "" {
			f.maxEvents = maxFeedEvents
			w.prefixLengths[len(key.prefix)]++
		}
		w.keys[key] = f
	}
	f.users++
	return f
}

func (w *collectionWatch) releaseKey(key selection) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.keys[key]
	f.users--
	if f.users > 0 {
		return
	}
	f.close()
	delete(w.keys, key)
	if n := len(key.prefix); w.prefixLengths[n] > 1 {
		w.prefixLengths[n]--
	} else {
		delete(w.prefixLengths, n)
	}
}

// errBehindFeed disconnects a subscriber that would miss the changes between a stale read and the feed.
var errBehindFeed = errors.New("the reachable member lacks changes that were already published")

// startCatchUp moves a subscription to the end of its feed. It returns the context for the subscription's reads, and a
// position that is not before the end of the feed. Later reads may be newer than that position, so a subscriber that
// reconnects may receive a change twice but never misses one.
func (w *collectionWatch) startCatchUp(sub *subscription) (ctx context.Context, resume, version collections.Version, err error) {
	sub.next = sub.feed.next()
	published := collections.Version(w.published.Load())
	ctx, stale := readContext(&sub.client.results, w.collection)
	if resume, version, err = w.collection.Client.(watchable).Resume(ctx); err == nil && stale && version < published {
		err = errBehindFeed
	}
	return ctx, resume, version, err
}

// catchUp implements subscription.catchUp for a whole collection or a prefix. It sends the changes since the subscriber's
// position if the member still has them, and otherwise all elements.
func (w *collectionWatch) catchUp(sub *subscription, write func(event) error, fresh bool) error {
	ctx, resume, now, err := w.startCatchUp(sub)
	if err != nil {
		return err
	}
	if fresh && sub.position == "" && queryParam(sub.client.params, "changes", false) {
		sub.seen = now
		return w.sendReady(sub, formatPosition(resume, now))
	}
	return w.resume(ctx, sub, write, now, nil)
}

// catchUpKey implements subscription.catchUp for a single key.
func (w *collectionWatch) catchUpKey(sub *subscription, write func(event) error, key collections.JSON) error {
	ctx, resume, now, err := w.startCatchUp(sub)
	if err != nil {
		return err
	}
	current := func() error {
		o, err := w.kind.get(ctx, w.collection.Client, key)
		if err != nil {
			return err
		}
		sub.seen = o.Version
		if err := sub.write(resetEvent); err != nil {
			return err
		}
		if o.OK {
			c := change{kind: collections.Put, key: key, new: o.Value}
			if err := write(event{body: c.eventBody()}); err != nil {
				return err
			}
		}
		return w.sendReady(sub, formatPosition(resume, o.Version))
	}
	if sub.position == "" {
		if queryParam(sub.client.params, "changes", false) {
			sub.seen = now
			return w.sendReady(sub, formatPosition(resume, now))
		}
		return current()
	}
	return w.resume(ctx, sub, write, now, current)
}

// resume sends the changes of the selected keys since the subscriber's position. If the member no longer has
// those changes, resume calls reset or, if reset is nil, sends all elements. now is a version that the member had
// reached before the call.
func (w *collectionWatch) resume(ctx context.Context, sub *subscription, write func(event) error, now collections.Version, reset func() error) error {
	from, seen := parsePosition(sub.position)
	sub.seen = 0 // Disable duplicate suppression for the events below.
	seen, isReset := max(seen, now), false
	at := ""
	for c, err := range w.changes(ctx, sub.selection, from, false) {
		if err != nil {
			return err
		}
		if c.kind == collections.Reset {
			isReset = true
			if reset != nil {
				return reset()
			}
			seen = c.version // The reset may come from another history with lower versions.
		}
		seen = max(seen, c.version)
		n := event{body: c.eventBody()}
		switch {
		case isReset:
			n.position, at = resetPosition, formatPosition(c.resume, c.version)
		case c.resume != noPosition:
			at = w.positionAfter(&c, from)
			n.position = at
		}
		from = c.resume
		if c.kind != progressKind && sub.selection.matches(&c) {
			if err := write(n); err != nil {
				return err
			}
		}
	}
	sub.seen = seen
	if isReset {
		return w.sendReady(sub, at)
	}
	if at != "" {
		sub.position = at
	}
	return w.sendOnlineState(sub)
}

// sendReady notifies a subscriber that it is up to date at the position at.
func (w *collectionWatch) sendReady(sub *subscription, at string) error {
	if err := sub.write(event{body: `"kind":"ready"}`, position: at}); err != nil {
		return err
	}
	return w.sendOnlineState(sub)
}

// sendOnlineState sends an offline or online event if the state differs from the last state sent.
func (w *collectionWatch) sendOnlineState(sub *subscription) error {
	w.mu.Lock()
	reason := w.offline
	w.mu.Unlock()
	if sub.offline == (reason != "") {
		return nil
	}
	return sub.write(offlineEvent(reason))
}
