package member

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

const (
	// A watchIndex keeps up to maxIdleFilters filters without watchers, so that a loop can resume from an old position. Their
	// keys have at most maxIdleFilterKey bytes.
	maxIdleFilters   = 4096
	maxIdleFilterKey = 1024

	// All watchers advance their positions at most maxProgressDelay after a change, so that they can resume at another member.
	// After progressBytes of changes, which is a small part of the change log, they only wait for minProgressInterval.
	maxProgressDelay    = 10 * time.Second
	minProgressInterval = time.Second
	progressBytes       = 256 << 10
)

// watchIndex finds the watchers of keys and prefixes that a change concerns. It belongs to one state machine, and is safe
// for concurrent use.
type watchIndex struct {
	mu      sync.Mutex
	filters map[replica.KeyFilter]*watchedFilter
	// lengths holds the distinct lengths of the prefixes in ascending order. prefixes counts the prefixes by length.
	lengths  []int
	prefixes map[int]int
	idle     list.List // of *watchedFilter, least recently used first

	// progress calls wakeAll. unreported is the size in bytes of the changes since its last call, which was at reportedAt.
	progress   *time.Timer
	unreported int
	reportedAt time.Time
}

// watchedFilter is the state that the watchers with the same filter share.
type watchedFilter struct {
	log      replica.FilteredLog
	watchers map[*keyWatcher]context.CancelFunc // each function wakes its watcher
	idle     *list.Element                      // nil while the filter has watchers
}

// ensureWatchIndex returns the index of the state machine, which it creates on first use.
func (m *stateMachine) ensureWatchIndex() *watchIndex {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watches == nil {
		x := &watchIndex{filters: make(map[replica.KeyFilter]*watchedFilter), prefixes: make(map[int]int)}
		x.progress = time.AfterFunc(maxProgressDelay, x.wakeAll)
		m.watches = x
		if m.data.Sink != nil { // the copy of a transaction has no sink
			m.instance.watches.Store(x)
		}
	}
	return m.watches
}

// notify records a change of r in the filters that match it, and wakes their watchers.
func (x *watchIndex) notify(r *replica.Replica, c *replica.Change) {
	x.mu.Lock()
	defer x.mu.Unlock()
	record := func(f *watchedFilter) {
		if f != nil {
			f.log.Record(r)
			for _, wake := range f.watchers {
				wake()
			}
		}
	}
	if c.Kind == replica.ChangeCleared {
		for _, f := range x.filters {
			record(f)
		}
		return
	}
	record(x.filters[replica.KeyFilter{Key: c.Key, Exact: true}])
	for _, n := range x.lengths {
		if n > len(c.Key) {
			break
		}
		record(x.filters[replica.KeyFilter{Key: c.Key[:n]}])
	}
	if x.unreported >= progressBytes || len(x.filters) == x.idle.Len() {
		return
	}
	if x.unreported == 0 {
		x.progress.Reset(maxProgressDelay)
	}
	x.unreported += c.Size()
	if x.unreported >= progressBytes {
		x.progress.Reset(minProgressInterval - time.Since(x.reportedAt))
	}
}

// wakeAll wakes all watchers. It releases the lock for each of them, so that writes do not wait for the whole pass.
func (x *watchIndex) wakeAll() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.unreported, x.reportedAt = 0, time.Now()
	for _, f := range x.filters {
		for _, wake := range f.watchers {
			x.mu.Unlock()
			wake()
			x.mu.Lock()
		}
	}
}

// countLocked updates the lengths of the prefixes after a filter was added (1) or removed (-1).
func (x *watchIndex) countLocked(f replica.KeyFilter, delta int) {
	if f.Exact {
		return
	}
	n := len(f.Key)
	x.prefixes[n] += delta
	switch i, found := slices.BinarySearch(x.lengths, n); {
	case !found:
		x.lengths = slices.Insert(x.lengths, i, n)
	case x.prefixes[n] == 0:
		x.lengths = slices.Delete(x.lengths, i, i+1)
		delete(x.prefixes, n)
	}
}

// keyWatcher is the state of one loop that watches a key or a prefix.
type keyWatcher struct {
	filter replica.KeyFilter
	index  *watchIndex     // nil until the first call of subscribe
	woken  context.Context // done when the loop must read again
}

// subscribe prepares the next wait, and returns the log of the filter. Both subscribe and the reads of the log must run in a
// query of m.
func (w *keyWatcher) subscribe(ctx context.Context, m *stateMachine) *replica.FilteredLog {
	x := m.ensureWatchIndex()
	if x != w.index {
		w.unsubscribe()
		w.index = x
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	f := x.filters[w.filter]
	switch {
	case f == nil:
		f = &watchedFilter{log: replica.NewFilteredLog(m.data, w.filter), watchers: make(map[*keyWatcher]context.CancelFunc)}
		x.filters[w.filter] = f
		x.countLocked(w.filter, 1)
	case f.idle != nil:
		x.idle.Remove(f.idle)
		f.idle = nil
	case f.watchers[w] != nil:
		f.watchers[w]() // releases the previous context
	}
	w.woken, f.watchers[w] = context.WithCancel(ctx)
	return &f.log
}

// wait waits until the watcher is woken or the state is reverted. It returns false if the loop must exit.
func (w *keyWatcher) wait(ctx context.Context, committed groups.Watch) bool {
	_, err := committed.Reverted(w.woken)
	return ctx.Err() == nil && (err == nil || w.woken.Err() != nil)
}

// unsubscribe removes the watcher from its index, if it has one.
func (w *keyWatcher) unsubscribe() {
	x := w.index
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	f := x.filters[w.filter]
	f.watchers[w]()
	delete(f.watchers, w)
	if len(f.watchers) > 0 {
		return
	}
	f.idle = x.idle.PushBack(f)
	if len(w.filter.Key) > maxIdleFilterKey {
		x.evictLocked(f.idle)
	} else if x.idle.Len() > maxIdleFilters {
		x.evictLocked(x.idle.Front())
	}
}

func (x *watchIndex) evictLocked(idle *list.Element) {
	f := x.idle.Remove(idle).(*watchedFilter).log.Filter
	delete(x.filters, f)
	x.countLocked(f, -1)
}
