package memory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

const (
	// updateInterval is the longest time between two updates of a budget.
	updateInterval = time.Second
	// updatesPerLimit is the number of updates while the process grows by its limit.
	updatesPerLimit = 64
	// shortPercent is the share of the capacity above which the memory is short. It lies between the data of a node with the advised
	// limit, which is about 72 %, and the alert at 85 %.
	shortPercent = 80
	// While the memory is full, garbage collections detect that data was deleted. The pause between them starts at minCollectPause,
	// and grows to updateInterval, or to collectPauseFactor times their duration.
	minCollectPause     = 50 * time.Millisecond
	collectPauseFactor  = 10
	collectPauseDivisor = 4 // divides the time for which the memory has been full
)

// Grace is how long writes wait for a full memory to recover before they are rejected. In that time, the caches shrink and the
// data in transit drains.
const Grace = 3 * time.Second

// State describes the memory of the process. Sizes are in bytes.
type State struct {
	Limit    Limit
	Capacity int64          // the live heap above which the memory is full
	Data     int64          // the live heap without the caches
	Overhead int64          // the gaps in the heap, and the memory outside it
	Caches   map[Kind]int64 // must not be modified
	// Rejecting is set once the memory has been full for Grace.
	Rejecting bool
	// Warnings describes the limits of the system that are below Limit.
	Warnings []string
}

// shares holds the size in bytes that each cache of a class may have.
type shares struct{ busy, idle, last int64 }

// Budget keeps a node within a [Limit]. It divides the memory that the data leaves among the caches, and decides when the
// memory is full. It is safe for concurrent use. A nil Budget has no limit.
type Budget struct {
	limit atomic.Pointer[Limit]
	due   chan struct{} // requests an update; capacity 1

	added     atomic.Int64              // bytes passed to Add since the latest update
	cached    atomic.Int64              // growth of the caches since the latest update, in bytes
	unread    atomic.Int64              // see AddUnread
	short     atomic.Bool               // see Short
	fullSince atomic.Pointer[time.Time] // nil unless the memory is full
	shares    atomic.Pointer[shares]

	mu     sync.Mutex // guards caches
	caches map[*Cache]struct{}

	// Only the goroutine of Run uses these fields.
	cycle       int64     // the garbage collection that the next two fields refer to
	data        int64     // see State.Data
	unmeasured  int64     // bytes passed to Add since then
	foreign     int64     // Sample.Foreign of the previous sample
	nextCollect time.Time // while the memory is full
}

// NewBudget returns a budget and its first state. The limit must not be zero. The caller must call [Budget.Run],
// unless it uses only [Budget.Fits].
func NewBudget(l Limit) (*Budget, State) {
	if l.Process == nil {
		l.Process = currentProcess{}
	}
	b := &Budget{due: make(chan struct{}, 1), caches: make(map[*Cache]struct{})}
	b.limit.Store(&l)
	return b, b.update()
}

// Limit returns the current limit. A detected limit changes when the container is resized.
func (b *Budget) Limit() Limit {
	if b == nil {
		return Limit{}
	}
	return *b.limit.Load()
}

// Run updates the budget until ctx is done, and passes each new state to report.
func (b *Budget) Run(ctx context.Context, report func(State)) {
	timer := time.NewTimer(updateInterval)
	defer timer.Stop()
	for {
		select {
		case <-b.due:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		report(b.update())
		pause := updateInterval
		if since := b.FullSince(); since != nil {
			pause = min(pause, time.Until(b.nextCollect))
			if rest := Grace - time.Since(*since); rest > 0 {
				pause = min(pause, rest)
			}
		}
		timer.Reset(pause)
	}
}

// Full reports whether writes that add data must wait or fail.
func (b *Budget) Full() bool { return b.FullSince() != nil }

// Short reports whether the memory is full, or whether the data is so close to the capacity that memory which is not needed should be
// freed before writes have to wait.
func (b *Budget) Short() bool { return b != nil && (b.short.Load() || b.Full()) }

// FullSince returns the time since which the memory has been full, or nil.
func (b *Budget) FullSince() *time.Time {
	if b == nil {
		return nil
	}
	return b.fullSince.Load()
}

// Add records that the data may have grown by a number of bytes.
func (b *Budget) Add(bytes int) {
	if b != nil {
		b.count(&b.added, int64(bytes))
	}
}

// count adds to a counter of growth, and requests an update if that is due.
func (b *Budget) count(counter *atomic.Int64, bytes int64) {
	total := counter.Add(bytes)
	if total >= b.limit.Load().Bytes/updatesPerLimit {
		chans.Signal(b.due)
	}
}

// update measures the process, decides whether its memory is full, and sets the shares of the caches.
func (b *Budget) update() State {
	s := b.measure()
	capacity, cacheCapacity := b.Limit().capacity(s)
	now := time.Now()
	switch headroom := b.Limit().headroom(s); {
	case headroom < 0 && !b.Full():
		b.fullSince.Store(&now)
		b.nextCollect = now.Add(minCollectPause)
	case headroom > capacity/marginDivisor:
		b.fullSince.Store(nil)
	}

	b.mu.Lock()
	caches := slices.Collect(maps.Keys(b.caches))
	b.mu.Unlock()
	b.cached.Store(0)
	var usual, last Sizes
	byKind := make(map[Kind]int64)
	for _, c := range caches {
		byKind[c.kind] += c.classify(now, &usual, &last)
	}
	if s.Cycle != b.cycle {
		b.cycle, b.unmeasured = s.Cycle, 0
		b.data = max(s.Live-usual.total()-last.total(), 0)
	}
	b.short.Store(b.data+b.unmeasured > capacity/100*shortPercent)
	free := cacheCapacity - b.data
	if b.Full() {
		free = min(free, b.Limit().headroom(s)+s.Live-b.data)
	}
	b.shares.Store(divide(free, b.Limit().Bytes/minCacheDivisor, &usual, &last))
	for _, c := range caches {
		c.enforce()
	}
	return State{
		Capacity: capacity, Data: b.data, Overhead: s.Runtime + s.Foreign + s.Unused, Caches: byKind,
		Rejecting: b.Full() && now.Sub(*b.FullSince()) >= Grace,
		Limit:     b.Limit(), Warnings: b.Limit().warnings(s.System),
	}
}

// measure samples the process. Only a garbage collection measures the live heap, so it runs one if the memory may have become
// full, or may have recovered.
func (b *Budget) measure() Sample {
	s, start := b.sample(), time.Now()
	b.unmeasured += b.added.Swap(0)
	capacity, _ := b.Limit().capacity(s)
	due := s.Cycle == b.cycle && s.Live+b.unmeasured > capacity+capacity/marginDivisor
	if b.Full() {
		due = !start.Before(b.nextCollect)
	}
	if !due {
		return s
	}
	b.Limit().Process.Collect()
	if since := b.FullSince(); since != nil {
		longest := max(updateInterval, collectPauseFactor*time.Since(start))
		b.nextCollect = time.Now().Add(min(max(time.Since(*since)/collectPauseDivisor, minCollectPause), longest))
	}
	return b.sample()
}

// sample returns a sample with the lower foreign memory of the last two, which is too high while the heap grows quickly.
func (b *Budget) sample() Sample {
	s := b.Limit().Process.Sample()
	if b.resize(s.System) {
		s = b.Limit().Process.Sample() // The soft limit has changed.
	}
	s.Foreign, b.foreign = min(s.Foreign, b.foreign), s.Foreign
	return s
}

// resize adapts a detected limit to the limits of the system, and reports whether it has changed.
func (b *Budget) resize(s System) bool {
	l := b.Limit()
	if l.DetectedFrom == "" || s.Resident == 0 || s.total() == l.Bytes {
		return false
	}
	l.Bytes, l.DetectedFrom = s.total(), s.Source
	l.SetSoftLimit()
	b.limit.Store(&l)
	return true
}

// divide returns the shares of the caches. They get a quarter of the free memory, which leaves the rest to the garbage collector
// and to data in transit. Those that shrink last get up to half. Each of the two classes gets at least minimum bytes.
func divide(free, minimum int64, usual, last *Sizes) *shares {
	var s shares
	s.last, _ = last.Shares(max(free/lastCacheDivisor, minimum), 1)
	s.busy, s.idle = usual.Shares(max(free/cacheDivisor-last.total(), minimum), 1)
	return &s
}
