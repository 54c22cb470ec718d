package web

import (
	"sync"
	"time"
)

// refCache shares open resources between requests. It counts the users of each resource and closes resources that have
// been idle for idleTimeout. It is safe for concurrent use.
type refCache[K comparable, V resource[K]] struct {
	// idleTimeout is how long a resource without users stays open.
	idleTimeout time.Duration
	// keepIdle reports whether a resource stays cached after its last user has released it. It is called with mu held.
	// Nil means that all resources stay cached.
	keepIdle func(V) bool
	// busy reports whether a resource without users still has work, so that it is not idle. It is called with mu held, and
	// may be nil.
	busy func(V) bool

	mu      sync.Mutex // guards entries and the refCount of each resource
	entries map[K]V
}

// resource is a value in a refCache. Implementations are pointers to structs that embed a refCount.
type resource[K comparable] interface {
	comparable
	refs() *refCount[K]
	close()
}

// refCount is the state that a refCache keeps in each resource.
type refCount[K comparable] struct {
	key        K // constant once the resource is cached
	users      int
	releasedAt time.Time // time of the last release
	retired    bool      // the resource was removed from the cache and closes with its last user
}

func (r *refCount[K]) refs() *refCount[K] { return r }

// lookup is like acquire, but returns false instead of creating a missing resource.
func (c *refCache[K, V]) lookup(key K) (v V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok = c.entries[key]
	if ok {
		v.refs().users++
	}
	return v, ok
}

// has reports whether a resource is cached.
func (c *refCache[K, V]) has(key K) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.entries[key]
	return ok
}

// acquire returns the resource for key and adds a user, which the caller must release. If the resource is not cached,
// acquire calls create with c.mu held, so create must not block.
func (c *refCache[K, V]) acquire(key K, create func() (V, error)) (v V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.entries[key]
	if !ok {
		if v, err = create(); err != nil {
			return v, err
		}
		if c.entries == nil {
			c.entries = make(map[K]V)
		}
		v.refs().key = key
		c.entries[key] = v
	}
	v.refs().users++
	return v, nil
}

// retain adds a user to a resource that the caller has already acquired.
func (c *refCache[K, V]) retain(v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v.refs().users++
}

// release removes a user. If it returns true, the resource has left the cache and the caller must close it.
func (c *refCache[K, V]) release(v V) (mustClose bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := v.refs()
	r.users--
	r.releasedAt = time.Now()
	if r.users == 0 && c.keepIdle != nil && !c.keepIdle(v) {
		c.retireLocked(v)
	}
	return r.users == 0 && r.retired
}

// retire removes v from the cache, so that the next acquire creates a new resource. The last user of v closes it; see
// release. If v has no users, the caller must close it.
func (c *refCache[K, V]) retire(v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retireLocked(v)
}

func (c *refCache[K, V]) retireLocked(v V) {
	if r := v.refs(); c.entries[r.key] == v {
		delete(c.entries, r.key)
		r.retired = true
	}
}

func (c *refCache[K, V]) idleLocked(v V) bool {
	return v.refs().users == 0 && (c.busy == nil || !c.busy(v))
}

// evictLocked removes the least recently used idle resource and returns it for the caller to close. It returns false if
// all resources are in use.
func (c *refCache[K, V]) evictLocked() (oldest V, ok bool) {
	for _, v := range c.entries {
		if (!ok || v.refs().releasedAt.Before(oldest.refs().releasedAt)) && c.idleLocked(v) {
			oldest, ok = v, true
		}
	}
	if ok {
		delete(c.entries, oldest.refs().key)
	}
	return oldest, ok
}

// sweep closes the resources that have been idle for idleTimeout or, if all is set, every cached resource. It closes
// them concurrently and returns when all are closed.
func (c *refCache[K, V]) sweep(all bool) {
	var wg sync.WaitGroup
	c.mu.Lock()
	for key, v := range c.entries {
		if all || time.Since(v.refs().releasedAt) > c.idleTimeout && c.idleLocked(v) {
			delete(c.entries, key)
			wg.Go(v.close)
		}
	}
	c.mu.Unlock()
	wg.Wait()
}
