package web

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/input"
)

// collectionKey identifies a collection.
type collectionKey struct{ kind, name string }

// handleCache holds the collections that clients have requested. All requests for a collection share one handle.
type handleCache struct {
	refCache[collectionKey, *cachedCollection]
	server *server
}

// cachedCollection is a collection that is open or being opened.
type cachedCollection struct {
	refCount[collectionKey]

	ready chan struct{} // closed once handle and err are set
	handle
	err error

	synced atomic.Bool                        // the collection has been online, so the node has a replica
	types  atomic.Pointer[collections.Status] // cached by call.schema; nil until the types are declared
}

const (
	// handleIdleTimeout is how long an unused collection or producer stays open.
	handleIdleTimeout = 5 * time.Minute
	// initialSyncTimeout is how long a request waits for a collection to come online before it uses a stale replica.
	initialSyncTimeout = 3 * time.Second
)

func (c *cachedCollection) close() {
	if <-c.ready; c.err == nil {
		c.Close()
	}
}

// get returns a collection, opening it if necessary. The caller must pass it to put when it is done.
func (hc *handleCache) get(ctx context.Context, k *kind, name string) (*cachedCollection, error) {
	key := collectionKey{k.name, input.Text(name)}
	cached, ok := hc.lookup(key)
	if !ok {
		if err := hc.server.checkExists(ctx, k, key); err != nil {
			return nil, err
		}
		fresh := &cachedCollection{ready: make(chan struct{})}
		cached, _ = hc.acquire(key, func() (*cachedCollection, error) { return fresh, nil })
		if cached == fresh { // Opening can block, so it happens outside the cache's lock.
			cached.handle, cached.err = k.open(hc.server.net, key.name, hc.server.optionsFor(key)...)
			if cached.err != nil {
				hc.retire(cached) // The next request tries again.
			}
			close(cached.ready)
		}
	}
	select {
	case <-cached.ready:
	case <-ctx.Done():
		hc.put(cached)
		return nil, context.Cause(ctx)
	}
	if cached.err != nil {
		hc.put(cached)
		return nil, cached.err
	}
	return cached, nil
}

// put releases a collection after get or retain. It does not block.
func (hc *handleCache) put(cached *cachedCollection) {
	if hc.release(cached) {
		hc.server.spawn(cached.close)
	}
}

// drop removes the collections that match from the cache. Each closes with its last user.
func (hc *handleCache) drop(match func(collectionKey) bool) {
	hc.mu.Lock()
	keys := slices.Collect(maps.Keys(hc.entries))
	hc.mu.Unlock()
	for _, key := range slices.DeleteFunc(keys, func(key collectionKey) bool { return !match(key) }) {
		if cached, ok := hc.lookup(key); ok {
			hc.retire(cached)
			hc.put(cached)
		}
	}
}

// checkExists returns an error if no node has the collection, so that a mistyped name does not create a new collection.
// Collections configured with [Collection] are exempt.
func (s *server) checkExists(ctx context.Context, k *kind, key collectionKey) error {
	if s.options.collections[key] != nil || s.isRuntime(key) {
		return nil
	}
	return s.awaitDiscovery(ctx, func() error {
		if names := s.advertised(k.namesAt); !slices.Contains(names, key.name) {
			return unknownName(strings.TrimSuffix(k.path, "s"), key.name, names)
		}
		return nil
	})
}

// hasStaleSchema reports whether err may be due to the cached handle using an outdated version of the value type. A
// handle keeps the version that was current at its first write.
func (c *call) hasStaleSchema(err error) bool {
	if _, ok := errors.AsType[*codec.FieldError](err); !ok || c.collection == nil {
		return false
	}
	known := c.collection.types.Load()
	return known != nil && len(c.collection.Status().Values) > len(known.Values)
}

// openCollection returns the collection named in the path once the node has a replica of it. With the strong parameter,
// it also waits until the replica is up to date. The handle is valid until c.release is called.
func openCollection[H handle](ctx context.Context, c *call, k *kind) (h H, err error) {
	cached, err := c.handles.get(ctx, k, c.pathParams["name"])
	if err != nil {
		return h, err
	}
	c.collection = cached
	if !cached.synced.Load() {
		syncCtx, cancel := context.WithTimeout(ctx, initialSyncTimeout)
		err := cached.When().Online(syncCtx)
		cancel()
		if err != nil && cached.Version() == 0 { // There is no stale replica to fall back on.
			if what := c.requiredCredentials(ctx, k, cached.key.name, cached.Status().Group.Bonds); what != "" {
				return h, errorf(functions.PermissionDenied, "the %s %q requires %s, which this node lacks: use web.Collection, or the --collection flag of mosaik web", k.name, cached.key.name, what)
			}
			err = cached.When().Online(ctx)
		}
		switch {
		case err == nil:
			cached.synced.Store(true)
		case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return h, err
		}
	}
	if queryParam(c, "strong", false) {
		if err := cached.Strong(ctx); err != nil {
			return h, err
		}
	}
	return cached.handle.(H), nil
}

// release returns the call's collection to the cache.
func (c *call) release() {
	if c.collection != nil {
		c.handles.put(c.collection)
		c.collection = nil
	}
}

// annotate adds advice to a type error, and replaces a timeout with the reason why the collection is offline.
func (c *call) annotate(err error) error {
	p := toProblem(err)
	if c.rejectedByStringType(err) {
		p.Message += stringTypeAdvice
		return p
	}
	if c.collection == nil || p.Code != codeName(functions.DeadlineExceeded) && p.Code != codeName(functions.Unavailable) {
		return err
	}
	if s := c.collection.Status(); !s.Online && s.Reason != "" {
		return &problem{Code: codeName(functions.Unavailable), Message: fmt.Sprintf("the %s %q is offline: %s", s.Kind, s.Name, s.Reason), Effect: p.Effect}
	}
	return err
}

// schema returns a status with the types of the call's collection. Values is nil if no program has declared them.
func (c *call) schema() *collections.Status {
	if s := c.collection.types.Load(); s != nil {
		return s
	}
	s := c.collection.Status()
	if s.Values != nil {
		c.collection.types.Store(&s) // Later declarations only add versions of these types.
	}
	return &s
}

// key returns the key in the path as JSON.
func (c *call) key() (collections.JSON, error) {
	return parseKey(c.schema().Keys, c.pathParams[keyParam])
}
