package web

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/collections"
)

// watch reads the changes of a collection for all its followers.
type watch struct {
	kind   *kind
	opened *opened
	source *source

	mu      sync.Mutex
	keys    map[collections.JSON]*keyFeed // of followers of one key
	offline string                        // why it takes no writes; empty: it does
}

// keyFeed has the changes of one key.
type keyFeed struct {
	*feed
	users int
}

const keyKeep = 64 // notes of one key

// noPosition is a position that no collection has: Watch answers with a Reset and all elements.
const noPosition = ^collections.Version(0)

// position returns the place of a follower in a collection, for the id of events.
func position(resume, version collections.Version) string {
	return strconv.FormatUint(uint64(resume), 36) + "." + strconv.FormatUint(uint64(version), 36)
}

// resetPosition is the position of a subscriber whose copy is incomplete. It does not parse, so every server of every
// release responds to it with a reset. An empty position would mean "from now on" with the parameter changes.
const resetPosition = "reset"

// resetNote starts a reset. Its position applies until the subscriber has received "ready".
var resetNote = note{body: `"kind":"reset"}`, at: resetPosition}

// positionAfter returns the position of a subscriber that has received c. previous is the resume of the change before c.
//
// A subscriber that reconnects in the middle of a write gets all changes of that write again. That would corrupt the copy
// of a list, whose changes are not idempotent, so such a subscriber gets a reset.
func (x *watch) positionAfter(c *change, previous collections.Version) string {
	if x.kind == listKind && c.resume == previous {
		return resetPosition
	}
	return position(c.resume, c.version)
}

// parsePosition is the opposite of position. What is no position is that of a new follower, and so is a plain version: it does
// not say of which history it is.
func parsePosition(at string) (resume, version collections.Version) {
	a, b, _ := strings.Cut(at, ".")
	r, err1 := strconv.ParseUint(a, 36, 64)
	v, err2 := strconv.ParseUint(b, 36, 64)
	if err1 != nil || err2 != nil || r <= v {
		return noPosition, 0
	}
	return collections.Version(r), collections.Version(v)
}

// followCollection follows a collection, or one key of it.
func (w *follower) followCollection(ctx context.Context, k *kind, parts []string, at string) (*following, error) {
	defer w.release()
	if _, err := open[handle](ctx, w.named(parts[0]), k); err != nil {
		return nil, w.why(err)
	}
	o := w.opened
	source, err := w.hub.use(k.path+"/"+o.place.name, func(s *source) error {
		w.shelf.hold(o) // for the time that the source is open
		x := &watch{kind: k, opened: o, source: s}
		s.more = x
		from := o.Resume()
		w.hub.background(s, func() {
			defer w.shelf.leave(o)
			x.run(from)
		})
		w.site.background(x.tellOffline)
		return nil
	})
	if err != nil {
		return nil, err
	}
	x := source.more.(*watch)
	f := &following{source: source, feed: source.feed, at: at, recover: x.catchUp}
	if len(parts) == 1 {
		return f, nil
	}
	key, err := w.canonical(parts[1])
	if err != nil {
		w.hub.leave(source)
		return nil, err
	}
	own := x.key(key)
	f.feed, f.leave = own.feed, func() { x.leaveKey(key) }
	f.recover = func(f *following, _ uint64, fresh bool) error { return x.catchUpKey(f, key, fresh) }
	return f, nil
}

// named sets which collection the call is about.
func (w *follower) named(name string) *call {
	w.parts = map[string]string{"name": name}
	return w.call
}

// run publishes the changes after a position.
func (x *watch) run(from collections.Version) {
	lost := false
	for c := range x.kind.watch(x.source.life, x.opened.handle, from) {
		previous := from
		from = c.resume
		if c.kind == collections.Reset {
			lost = true // each follower reads the elements at its own pace
		}
		if lost {
			if c.resume != noPosition {
				lost = false
				x.each(func(_ collections.JSON, f *feed) { f.lose() })
			}
			continue
		}
		n := note{body: c.body(), at: x.positionAfter(&c, previous), version: c.version}
		x.source.feed.publish(n)
		x.mu.Lock()
		if c.kind == collections.Cleared {
			for _, f := range x.keys {
				f.publish(n)
			}
		} else if f := x.keys[c.key]; f != nil {
			f.publish(n)
		}
		x.mu.Unlock()
	}
	x.each(func(_ collections.JSON, f *feed) { f.end() })
}

// each calls do with all feeds. The key is empty for that of the whole collection.
func (x *watch) each(do func(collections.JSON, *feed)) {
	do("", x.source.feed)
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, f := range x.keys {
		do(key, f.feed)
	}
}

// tellOffline tells the followers when the collection takes no writes any more, and when it does again.
func (x *watch) tellOffline() {
	ctx, when := x.source.life, x.opened.When()
	for when.Offline(ctx) == nil {
		x.setOffline(x.opened.Status().Reason)
		if when.Online(ctx) != nil {
			return
		}
		x.setOffline("")
	}
}

func (x *watch) setOffline(why string) {
	x.mu.Lock()
	x.offline = why
	x.mu.Unlock()
	x.each(func(_ collections.JSON, f *feed) { f.publish(offlineNote(why)) })
}

// offlineNote says whether something is offline, and why.
func offlineNote(why string) note {
	if why == "" {
		return note{body: `"kind":"online"}`}
	}
	text, _ := quoted(strings.ToValidUTF8(why, "?"))
	return note{body: `"kind":"offline","why":` + string(text) + `}`}
}

// key returns the feed of a key.
func (x *watch) key(key collections.JSON) *keyFeed {
	x.mu.Lock()
	defer x.mu.Unlock()
	f := x.keys[key]
	if f == nil {
		f = &keyFeed{feed: newFeed(x.source.feed.waker, keyKeep, feedSize)}
		if x.keys == nil {
			x.keys = make(map[collections.JSON]*keyFeed)
		}
		x.keys[key] = f
	}
	f.users++
	return f
}

func (x *watch) leaveKey(key collections.JSON) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if f := x.keys[key]; f != nil {
		if f.users--; f.users == 0 {
			delete(x.keys, key)
		}
	}
}

// done is a context that has ended. With it Watch returns what there is and does not wait.
var done = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// now returns where a follower that joins now is. The position is taken first: a follower that returns with it may get a
// change again, and misses none.
func (x *watch) now() (resume, version collections.Version) {
	return x.opened.Resume(), x.opened.Version()
}

// catchUp sends what a follower has missed: the changes since its position, which this node has kept, or all elements.
func (x *watch) catchUp(f *following, _ uint64, fresh bool) error {
	f.next = f.feed.next()
	resume, now := x.now()
	if fresh && f.at == "" && get(f.client.call, "changes", false) {
		f.seen = now
		return x.ready(f, position(resume, now))
	}
	return x.resume(f, fresh, now, func(c *change) bool { return true }, nil)
}

// catchUpKey is catchUp for the followers of one key.
func (x *watch) catchUpKey(f *following, key collections.JSON, fresh bool) error {
	f.next = f.feed.next()
	resume, now := x.now()
	current := func() error {
		version, value := x.kind.get(x.opened.handle, key)
		f.seen = version
		if err := f.write(resetNote); err != nil {
			return err
		}
		if value != "" {
			c := change{kind: collections.Put, key: key, new: value}
			if err := f.write(note{body: c.body()}); err != nil {
				return err
			}
		}
		return x.ready(f, position(resume, version))
	}
	if f.at == "" {
		if get(f.client.call, "changes", false) {
			f.seen = now
			return x.ready(f, position(resume, now))
		}
		return current()
	}
	return x.resume(f, fresh, now, func(c *change) bool { return c.key == key || c.kind == collections.Cleared }, current)
}

// resume sends the changes since the position of a follower that concern it. If this node does not have them any more, it
// sends all elements, or calls reset instead, if that is not nil. now is a version that this node had reached before.
func (x *watch) resume(f *following, fresh bool, now collections.Version, concerns func(*change) bool, reset func() error) error {
	from, seen := parsePosition(f.at)
	f.seen = 0 // what follows is sent in any case
	seen, all := max(seen, now), false
	at := ""
	for c := range x.kind.watch(done, x.opened.handle, from) {
		if c.kind == collections.Reset {
			if all = true; reset != nil {
				return reset()
			}
			seen = c.version // perhaps in another history, which has fewer
		}
		seen = max(seen, c.version)
		n := note{body: c.body()}
		switch {
		case all:
			n.at, at = resetPosition, position(c.resume, c.version)
		case c.resume != noPosition:
			at = x.positionAfter(&c, from)
			n.at = at
		}
		from = c.resume
		if concerns(&c) {
			if err := f.write(n); err != nil {
				return err
			}
		}
	}
	f.seen = seen
	if all {
		return x.ready(f, at)
	}
	if at != "" {
		f.at = at
	}
	return x.state(f)
}

// ready tells a follower that it has everything up to a position.
func (x *watch) ready(f *following, at string) error {
	if err := f.write(note{body: `"kind":"ready"}`, at: at}); err != nil {
		return err
	}
	return x.state(f)
}

// state tells a follower that the collection is offline, or online again, unless it knows.
func (x *watch) state(f *following) error {
	x.mu.Lock()
	why := x.offline
	x.mu.Unlock()
	if f.off == (why != "") {
		return nil
	}
	return f.write(offlineNote(why))
}
