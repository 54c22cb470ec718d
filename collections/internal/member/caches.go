package member

import (
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// caches holds the accounts of a collection in the node's memory budget. They are nil without a limit, and before the first
// handle is open.
type caches struct {
	changes, indexes atomic.Pointer[memory.Cache]
	shrinking        atomic.Bool // a goroutine is about to shrink the caches
}

// openCaches opens the accounts. instance.mu must be held.
func (i *instance) openCaches(b *memory.Budget) {
	i.caches.changes.Store(b.NewCache(memory.RecentChanges, i.shrinkCaches))
	i.caches.indexes.Store(b.NewCache(memory.ReadCaches, i.shrinkCaches))
}

func (c *caches) close() {
	c.changes.Load().Close()
	c.indexes.Load().Close()
}

// indexLimits returns the sizes in bytes that a full index and a hot index may have.
func (c *caches) indexLimits() (full, hot int64) {
	share := c.indexes.Load().Share() / 4 * 3 // an index that just fits would be dropped and built repeatedly
	return min(maxFullIndex, share), min(maxHotIndex, share/2)
}

// shrinkCaches reduces the caches to their shares in the background.
func (i *instance) shrinkCaches() {
	running := i.caches.shrinking.Swap(true)
	if running {
		return
	}
	for _, c := range i.handles() {
		started := c.Lifetime.TryGo(func() {
			defer i.caches.shrinking.Store(false)
			c.inspect((*stateMachine).shrinkCaches)
		})
		if started {
			return
		}
	}
	i.caches.shrinking.Store(false)
}

// shrinkCaches runs as a query.
func (m *stateMachine) shrinkCaches() {
	m.changesMu.Lock()
	m.trimChanges()
	m.changesMu.Unlock()
	if m.indexBytes() > m.instance.caches.indexes.Load().Share() {
		m.dropIndex(func(x *index) bool { return x.complete.Load() })
	}
	m.accountCaches()
}

// trimChanges drops the oldest changes that exceed their share.
func (m *stateMachine) trimChanges() {
	if c := m.instance.caches.changes.Load(); c != nil {
		m.data.TrimChanges(c.Share())
	}
}

// accountCaches reports the sizes of the caches to the budget.
func (m *stateMachine) accountCaches() {
	if c := m.instance.caches.changes.Load(); c != nil {
		c.SetSize(m.data.ChangeBytes())
		m.instance.caches.indexes.Load().SetSize(m.indexBytes())
	}
}

// indexBytes estimates the memory of the complete indexes.
func (m *stateMachine) indexBytes() (size int64) {
	for _, x := range m.indexes() {
		switch {
		case !x.complete.Load():
		case x.hotOnly:
			size += x.initialSize + x.growth
		default:
			size += fullIndexSize(m.data, x.types)
		}
	}
	return size
}
