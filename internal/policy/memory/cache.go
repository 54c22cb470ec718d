package memory

import (
	"math"
	"sync/atomic"
	"time"
)

// Kind names a kind of cache in the status and the metrics.
type Kind string

// The kinds of caches.
const (
	RaftLogs      Kind = "raft_logs"
	RecentChanges Kind = "recent_changes"
	ReadCaches    Kind = "read_caches"
	EventFeeds    Kind = "event_feeds"
)

// idleAfter is the time without growth after which a cache counts as idle.
const idleAfter = 10 * time.Second

// Cache is the account of data that its owner can drop without losing state. It is safe for concurrent use. A nil Cache
// has an unlimited share.
type Cache struct {
	budget *Budget
	kind   Kind
	shrink func()

	size  atomic.Int64
	grown atomic.Bool // since the latest update of the shares
	idle  atomic.Bool
	last  atomic.Bool // see ShrinkLast

	// Only the budget's goroutine uses these fields.
	grownAt time.Time
	asked   int64 // the share at the latest call of shrink; zero if the cache has grown since then
}

// NewCache opens an account, which the caller must close. It returns nil if b is nil.
//
// The owner keeps the cache within [Cache.Share] while it adds data. If the share drops below the size, the budget calls shrink,
// which must not block, and which can still run shortly after Close.
func (b *Budget) NewCache(kind Kind, shrink func()) *Cache {
	if b == nil {
		return nil
	}
	c := &Cache{budget: b, kind: kind, shrink: shrink}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.caches[c] = struct{}{}
	return c
}

// Close closes the account. It is idempotent.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	delete(c.budget.caches, c)
}

// SetSize records the size of the cache in bytes.
func (c *Cache) SetSize(bytes int64) {
	if c == nil || c.size.Load() == bytes {
		return
	}
	growth := bytes - c.size.Swap(bytes)
	if !c.grown.Load() && growth > 0 {
		c.grown.Store(true)
	}
	c.budget.count(&c.budget.cached, growth)
}

// Share returns the size in bytes that the cache may have.
func (c *Cache) Share() int64 {
	if c == nil {
		return math.MaxInt64
	}
	s := c.budget.shares.Load()
	switch {
	case c.last.Load():
		return s.last
	case c.idle.Load() && !c.grown.Load():
		return s.idle
	default:
		return s.busy
	}
}

// ShrinkLast sets whether the cache keeps its data until the other caches have reached their minimum.
func (c *Cache) ShrinkLast(last bool) {
	if c != nil && c.last.Load() != last {
		c.last.Store(last)
	}
}

// classify adds the cache to the sizes of its class, and returns its size.
func (c *Cache) classify(now time.Time, usual, last *Sizes) int64 {
	grown := c.grown.Swap(false)
	if grown {
		c.grownAt, c.asked = now, 0
	}
	size, busy := c.size.Load(), now.Sub(c.grownAt) < idleAfter
	c.idle.Store(!busy && size > 0)
	switch {
	case size == 0:
	case c.last.Load():
		last.Add(size, true)
	default:
		usual.Add(size, busy)
	}
	return size
}

// enforce calls shrink if the cache exceeds its share. An owner that cannot drop more is not woken again for a similar share.
func (c *Cache) enforce() {
	const similarEighths = 7
	if share := c.Share(); c.size.Load() > share && (c.asked == 0 || share < c.asked/8*similarEighths) {
		c.asked = share
		c.shrink()
	}
}
