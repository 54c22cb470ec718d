package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/input"
)

// handle is a collection of any kind, with keys and values as JSON.
type handle interface {
	When() *collections.When
	Status() collections.Status
	Strong(context.Context) error
	Version() collections.Version
	Resume() collections.Version
	Close() error
}

// kind is a kind of collection.
type kind struct {
	name string // as collections.Status has it
	path string // in the interface
	open func(*mosaik.Network, string, ...collections.Option) (handle, error)

	// watch is the Watch of the collection.
	watch func(context.Context, handle, collections.Version) iter.Seq[change]

	// get returns the value of a key, and a version that has it. It is nil for kinds without keys.
	get func(handle, collections.JSON) (collections.Version, collections.JSON)
}

// opening makes a constructor one of handles.
func opening[H handle](open func(*mosaik.Network, string, ...collections.Option) (H, error)) func(*mosaik.Network, string, ...collections.Option) (handle, error) {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (handle, error) {
		h, err := open(net, name, opts...)
		if err != nil {
			return nil, err
		}
		return h, nil
	}
}

type (
	jsonMap   = collections.Map[collections.JSON, collections.JSON]
	jsonSet   = collections.Set[collections.JSON]
	jsonList  = collections.Vec[collections.JSON]
	jsonCell  = collections.Cell[collections.JSON]
	jsonOnce  = collections.Once[collections.JSON]
	jsonQueue = collections.PriorityQueue[collections.JSON, collections.JSON, collections.JSON]
	jsonEntry = collections.Entry[collections.JSON, collections.JSON, collections.JSON]
)

var (
	mapKind   = &kind{"map", "maps", opening(collections.NewMap[collections.JSON, collections.JSON]), watchMap, getFromMap}
	setKind   = &kind{"set", "sets", opening(collections.NewSet[collections.JSON]), watchSet, getFromSet}
	listKind  = &kind{"vec", "lists", opening(collections.NewVec[collections.JSON]), watchList, nil}
	cellKind  = &kind{"cell", "cells", opening(collections.NewCell[collections.JSON]), watchCell, nil}
	onceKind  = &kind{"once", "onces", opening(collections.NewOnce[collections.JSON]), watchOnce, nil}
	queueKind = &kind{"queue", "queues", opening(collections.NewPriorityQueue[collections.JSON, collections.JSON, collections.JSON]), watchQueue, getFromQueue}
	lockKind  = &kind{"lock", "locks", opening(observeLock), watchLock, nil}

	kinds = []*kind{mapKind, setKind, listKind, cellKind, onceKind, queueKind, lockKind}
)

// observeLock opens a lock without a vote: the clients of this node come and go.
func observeLock(net *mosaik.Network, name string, opts ...collections.Option) (*collections.Lock, error) {
	return collections.NewLock(net, name, append([]collections.Option{collections.Observer()}, opts...)...)
}

func isKind(name string) bool {
	return slices.ContainsFunc(kinds, func(k *kind) bool { return k.name == name })
}

// place says which collection is meant.
type place struct{ kind, name string }

// shelf has the collections that were asked for. Requests share their handles.
type shelf struct {
	site *site
	mu   sync.Mutex
	open map[place]*opened
}

// opened is an open collection.
type opened struct {
	place place
	ready chan struct{} // closed when the next two are set
	handle
	err error

	users   int       // guarded by the mutex of the shelf
	since   time.Time // when there were no users any more
	retired bool      // it closes with its last user: another one has taken its place

	current atomic.Bool // it was online once, so this node has a copy
	types   atomic.Pointer[collections.Status]
}

const (
	idleMost  = 5 * time.Minute // that a collection without users stays open
	firstCopy = 3 * time.Second // to wait for a copy from the others before an old one is shown
	takesFor  = time.Second     // to ask one node what a collection takes
	looksFor  = 3 * time.Second // that a young node looks for the others before a name is said to be wrong
)

// take opens a collection, or returns the one that is open. It must be given back with leave.
func (f *shelf) take(ctx context.Context, k *kind, name string) (*opened, error) {
	at := place{k.name, input.Text(name)}
	f.mu.Lock()
	o := f.open[at]
	if o == nil {
		f.mu.Unlock()
		if err := f.site.exists(ctx, k, at); err != nil {
			return nil, err
		}
		f.mu.Lock()
		o = f.open[at]
	}
	if o != nil {
		o.users++
		f.mu.Unlock()
	} else {
		o = &opened{place: at, ready: make(chan struct{}), users: 1}
		if f.open == nil {
			f.open = make(map[place]*opened)
		}
		f.open[at] = o
		f.mu.Unlock()
		o.handle, o.err = k.open(f.site.net, at.name, f.site.options.own[at]...)
		if o.err != nil {
			f.mu.Lock()
			if f.open[at] == o {
				delete(f.open, at) // the next request tries again
			}
			f.mu.Unlock()
		}
		close(o.ready)
	}
	select {
	case <-o.ready:
	case <-ctx.Done():
		f.leave(o)
		return nil, context.Cause(ctx)
	}
	if o.err != nil {
		f.leave(o)
		return nil, o.err
	}
	return o, nil
}

// hold adds a user to what is open.
func (f *shelf) hold(o *opened) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o.users++
}

// leave gives back what take returned.
func (f *shelf) leave(o *opened) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o.users--
	o.since = time.Now()
	if o.retired && o.users == 0 {
		f.site.background(func() { o.Close() })
	}
}

// retire has the next request open the collection again.
func (f *shelf) retire(o *opened) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open[o.place] == o {
		delete(f.open, o.place)
		o.retired = true
	}
}

// outgrown reports whether a value may have been refused because the handle writes an earlier version of its type than the
// collection has now: it keeps that of its first write.
func (c *call) outgrown(err error) bool {
	if _, ok := errors.AsType[*codec.FieldError](err); !ok || c.opened == nil {
		return false
	}
	known := c.opened.types.Load()
	return known != nil && len(c.opened.Status().Values) > len(known.Values)
}

// sweep closes collections that are not used any more, or all.
func (f *shelf) sweep(all bool) {
	var unused []*opened
	f.mu.Lock()
	for at, o := range f.open {
		if all || o.users == 0 && time.Since(o.since) > idleMost {
			unused = append(unused, o)
			delete(f.open, at)
		}
	}
	f.mu.Unlock()
	var closing sync.WaitGroup
	for _, o := range unused {
		closing.Go(func() {
			if <-o.ready; o.err == nil {
				o.Close()
			}
		})
	}
	closing.Wait()
}

// exists returns an error if no node has a collection. So a name with a mistake in it creates nothing.
func (s *site) exists(ctx context.Context, k *kind, at place) error {
	if s.options.own[at] != nil {
		return nil
	}
	return s.look(ctx, func() error {
		if names := s.offered(k.groups); !slices.Contains(names, at.name) {
			return missing(strings.TrimSuffix(k.path, "s"), at.name, names)
		}
		return nil
	})
}

// look returns the error of check. While the node is young it waits for the others if there is one.
func (s *site) look(ctx context.Context, check func() error) error {
	changed, stop := s.net.Discovery().Watch()
	defer stop()
	young := time.NewTimer(looksFor - time.Since(s.net.Discovery().Catalog().Local().StartedAt()))
	defer young.Stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-changed:
		case <-young.C:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// namesMost is how many names an error lists.
const namesMost = 10

// missing is the problem of a name that nothing has. Of many names that there are it lists the most similar.
func missing(what, name string, names []string) error {
	there := "there are no " + what + "s"
	if n := len(names); n > 0 {
		if n > namesMost {
			names = slices.Clone(names)
			slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(likeness(name, b), likeness(name, a)) })
		}
		list := make([]string, min(n, namesMost))
		for i := range list {
			list[i] = fmt.Sprintf("%q", names[i])
		}
		if there = "there is " + strings.Join(list, ", "); n > namesMost {
			there += " and " + humanize.Number(n-namesMost) + " more"
		}
	}
	return failf(functions.NotFound, "no node has a %s %.80q: %s", what, name, there)
}

// likeness compares a wrong name with one that exists: the bytes that both have at their beginning and end, less those of
// the existing name that the wrong one lacks.
func likeness(wrong, there string) int {
	most, same, end := min(len(wrong), len(there)), 0, 0
	for same < most && wrong[same] == there[same] {
		same++
	}
	for same+end < most && wrong[len(wrong)-1-end] == there[len(there)-1-end] {
		end++
	}
	return 2*(same+end) - len(there)
}

// open returns the collection that a call is about, when this node has a copy of it.
func open[H handle](ctx context.Context, c *call, k *kind) (h H, err error) {
	o, err := c.shelf.take(ctx, k, c.parts["name"])
	if err != nil {
		return h, err
	}
	c.opened = o
	if !o.current.Load() {
		first, cancel := context.WithTimeout(ctx, firstCopy)
		err := o.When().Online(first)
		cancel()
		if err != nil && o.Version() == 0 { // there is no old copy to show
			if what := c.takes(ctx, k, o.place.name, o.Status().Group.Bonds); what != "" {
				return h, failf(functions.PermissionDenied, "the %s %q takes %s, and this node has none that fits: use web.Collection, or the flag --collection of mosaik web", k.name, o.place.name, what)
			}
			err = o.When().Online(ctx)
		}
		switch {
		case err == nil:
			o.current.Store(true)
		case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return h, err
		}
	}
	if get(c, "strong", false) {
		if err := o.Strong(ctx); err != nil {
			return h, err
		}
	}
	return o.handle.(H), nil
}

// release gives back the collection of a call.
func (c *call) release() {
	if c.opened != nil {
		c.shelf.leave(c.opened)
		c.opened = nil
	}
}

// why adds to the error of a call what is wrong with its collection.
func (c *call) why(err error) error {
	p := explain(err)
	if c.needsOtherThanText(err) {
		p.Message += textAdvice
		return p
	}
	if c.opened == nil || p.Code != codeName(functions.DeadlineExceeded) && p.Code != codeName(functions.Unavailable) {
		return err
	}
	if s := c.opened.Status(); !s.Online && s.Reason != "" {
		return &problem{Code: codeName(functions.Unavailable), Message: fmt.Sprintf("the %s %q is offline: %s", s.Kind, s.Name, s.Reason), Effect: p.Effect}
	}
	return err
}

// schema returns the types of the collection of a call. Values is empty if no program has declared them.
func (c *call) schema() *collections.Status {
	if s := c.opened.types.Load(); s != nil {
		return s
	}
	s := c.opened.Status()
	if s.Values != nil {
		c.opened.types.Store(&s) // only versions of these types follow
	}
	return &s
}

// key returns the key in the path as JSON.
func (c *call) key() (collections.JSON, error) { return fromPath(c.schema().Keys, c.parts[keyParam]) }
