package member

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// instance is the state that all handles of one collection share on a node. It outlives the state machine, which is
// replaced when the node installs a snapshot.
type instance struct {
	engine.Local
	// secret reports whether the collection was opened with a secret.
	secret bool
	// tickets reports whether the collection was opened with RequireTicket.
	tickets bool
	// observer is set until a voting handle is opened. An observer has no vote and cannot bootstrap the collection.
	observer atomic.Bool
	// mayRead is set once local reads need not wait; see awaitFirstSync.
	mayRead atomic.Bool
	// neverVotes reports whether the first handle is a writer with Observer. A reader, in contrast, votes once a writer is opened.
	neverVotes bool
	// spansHosts is set for a lock or a map beyond one host.
	spansHosts bool
	// recorder is nil except for a lock or a map on a node with the same-host registry.
	recorder *leaseRecorder
	// grace is the period of the local replica's history. It is nil while that is unknown, and unless hasGrace is true.
	grace atomic.Pointer[gracePeriod]
	// leaseTime is the longest LeaseTime with which a handle was opened, in nanoseconds. Writes require mu.
	leaseTime atomic.Int64

	metrics  instanceMetrics
	usage    usage
	memory   memoryWatch
	caches   caches
	scans    rowScans
	silences silences
	starved  atomic.Pointer[starvedWaiter]
	// finished has the events of replica.Replica.Finished.
	finished engine.KeyWatchers
	parked   parkedMaintainers
	// catchUpBytes is the sum of catchUp.bytes of all watchers.
	catchUpBytes atomic.Int64
	// watches is the latest stateMachine.watches, or nil.
	watches atomic.Pointer[watchIndex]
	// versions is the replica.Schema.Versions of the local replica.
	versions atomic.Pointer[replica.Versions]
	// skippedJobs counts the jobs that the types of local workers or of clients cannot hold.
	skippedJobs coding.Skipped
	// sources is the number of sources in the local replica.
	sources metric.Number
	// blockingDeadLetters is the replica.Replica.BlockingDeadLetters of the local replica.
	blockingDeadLetters metric.Number
	// peakBytes is the highest value of stateBytes since the latest snapshot that this node took or restored.
	peakBytes atomic.Int64
	// restorePoint describes the history of the local replica. It is nil while that is unknown.
	restorePoint atomic.Pointer[remote.RestorePoint]
	// deleted is the replica.Replica.Deleted of the local replica.
	deleted atomic.Bool
	// format is the replica.Format of the local replica. convertSem serializes the conversions of all handles.
	format     atomic.Uint32
	convertSem chan struct{}
	// claimSem serializes the claims of all handles; see jobqueue.memberClaims.execute.
	claimSem chan struct{}

	// hostMu guards host and servable.
	hostMu sync.Mutex
	// host is nil until a client needs it. servable holds the handles that it can borrow, oldest first.
	host     *clientHost
	servable []*member

	// mu guards open, indexedTypes.handles and writes to engine.handleTypes.
	mu sync.Mutex
	// engine.handleTypes holds the distinct types of the open handles. It is nil until the first handle is opened.
	handleTypes atomic.Pointer[[]*indexedTypes]
	open        map[*member]struct{}
}

// hasGrace reports whether the collection has grace periods; see gracePeriod.
func (i *instance) hasGrace() bool { return i.spansHosts || i.recorder != nil }

// typesOrNil dereferences a value of instance.handleTypes.
func typesOrNil(p *[]*indexedTypes) []*indexedTypes {
	if p == nil {
		return nil
	}
	return *p
}

// addHandle registers a handle and returns the types that it must use: handles with the same Go types share one types
// value and one index, unless only some of them decode each read. addHandle fails if another handle on this node has
// incompatible types.
func (i *instance) addHandle(handle *member, t *coding.Types, lease time.Duration, budget *memory.Budget) (*indexedTypes, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	all := typesOrNil(i.handleTypes.Load())
	own := t.Row()
	use := &indexedTypes{Types: t}
	for _, v := range all {
		if other := v.Row(); own != nil && other != nil {
			s := replica.Schema{Key: other.Key, Priority: other.Priority, Types: []string{other.Value}}
			if err := s.CheckTypes(*own); err != nil {
				return nil, fmt.Errorf("%w on this node: %w", fault.ErrTypeMismatch, err)
			}
		}
		if v.IsSameAs(t) {
			use = v
		}
	}
	if i.open == nil {
		i.open, i.claimSem = make(map[*member]struct{}), make(chan struct{}, 1)
	}
	if len(i.open) == 0 {
		i.openCaches(budget)
	}
	i.open[handle] = struct{}{}
	i.leaseTime.Store(max(i.leaseTime.Load(), int64(lease)))
	use.handles++
	if use.handles == 1 {
		all = append(slices.Clip(all), use)
		i.handleTypes.Store(&all)
	}
	return use, nil
}

// removeHandle unregisters a handle. It reports whether the handle was the last user of its types, and whether it was
// the last handle.
func (i *instance) removeHandle(handle *member, t *indexedTypes) (unused, last bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.open, handle)
	if len(i.open) == 0 {
		i.caches.close()
	}
	t.handles--
	if t.handles == 0 {
		rest := slices.DeleteFunc(slices.Clone(typesOrNil(i.handleTypes.Load())), func(v *indexedTypes) bool { return v == t })
		i.handleTypes.Store(&rest)
	}
	return t.handles == 0, len(i.open) == 0
}

// handles returns the open handles.
func (i *instance) handles() []*member {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Collect(maps.Keys(i.open))
}

// publish copies the schema, fencing token and sizes from the replica to the instance and its handles, and
// starts the background work that has become necessary.
func (m *stateMachine) publish() {
	for _, v := range typesOrNil(m.instance.handleTypes.Load()) {
		v.AdoptSchema(m.data.Schema())
	}
	if versions := m.data.Schema().Versions(); versions != m.instance.versions.Load() {
		m.instance.versions.Store(versions)
	}
	if f := uint32(m.data.Format()); f != m.instance.format.Load() { // a store for each command would slow down concurrent loads
		m.instance.format.Store(f)
	}
	m.instance.sources.Set(int64(m.data.SourceCount()))
	m.instance.blockingDeadLetters.Set(int64(m.data.BlockingDeadLetters()))
	m.instance.ObserveToken(m.data.Token())
	m.instance.metrics.elements.Set(int64(m.data.Len()))
	m.instance.usage.size.Set(m.data.Size())
	m.instance.usage.quota.Set(m.data.Quota())
	m.instance.memory.observe(m.data.Size())
	m.instance.parked.wake(m.data)
}

// memoryCheckStep is the growth of a collection, in bytes, after which the memory of the process is checked again.
const memoryCheckStep = 1 << 20

// memoryWatch warns when a growing collection brings the process near its memory limit. It is safe for concurrent use.
type memoryWatch struct {
	log *slog.Logger
	// budget is nil if the node has no memory limit.
	budget *memory.Budget
	// checked is the size of the collection in bytes at the latest check, or its lowest size since then.
	checked atomic.Int64
	// warned is the live heap in bytes at the latest warning. It is zero if the latest check found enough memory.
	warned atomic.Uint64
}

// observe is called with the size of the collection after each command.
func (w *memoryWatch) observe(size int64) {
	checked := w.checked.Load()
	if size >= checked && size < checked+memoryCheckStep {
		return
	}
	w.checked.Store(size)
	if size < checked {
		return
	}
	switch u, warned := memory.Read(), w.warned.Load(); {
	case !u.NearLimit():
		w.warned.Store(0)
	case u.Live > warned+warned/10:
		w.warned.Store(u.Live)
		if limit := w.budget.Limit(); limit.Bytes != 0 && !limit.TunedCollector { // the soft limit follows from it
			u.Limit, u.Source = uint64(limit.Bytes), limit.Source()
		}
		w.log.Warn("a collection is growing, and the process is near its memory limit: delete elements, set a quota, or add memory",
			"size", size, "heap", u.Live, "limit", u.Limit, "limited_by", u.Source)
	}
}
