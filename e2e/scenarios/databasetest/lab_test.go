package databasetest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/testnet"
)

const ms = time.Millisecond

// maxEntries is the length of the log at which shortLog causes a snapshot.
const maxEntries = 40

// shortLog also has small chunks, so that a small state is larger than the window of a fetch.
var shortLog = groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: maxEntries, Chunk: 16 << 10})

type group = groups.Group[command, time.Duration, result]

// setup describes the hosts of a test.
type setup struct {
	behavior
	opts              []groups.Option
	nodes             []mosaik.Option
	padding           int // bytes of a snapshot after the rows
	batches, inMemory bool
	limitMemory       bool
	returnsErrors     bool // FlushState and CloseState have an error result
}

// lab is a simulated network whose hosts are members of one group.
type lab struct {
	*testnet.Sim
	setup
	t     *testing.T
	key   groups.Key
	hosts []*host
	tasks sync.WaitGroup
}

type host struct {
	*group
	lab  *lab
	i    int
	heap memorytest.Heap

	mu         sync.Mutex // guards the following fields, and the host's databases
	disk       disk
	behavior   behavior
	counters   counters
	violations []string
}

// simulate runs a subtest with three voters. At its end, all instances must be closed.
func simulate(t *testing.T, name string, s setup, test func(*testing.T, *lab)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			l := &lab{setup: s, t: t, key: groups.RandomKey()}
			t.Cleanup(func() { // runs after the nodes have closed
				l.tasks.Wait()
				synctest.Wait()
				for _, h := range l.hosts {
					h.wantOpen(0)
				}
			})
			l.Sim = testnet.Simulated(t, 0, testnet.Patience(10*time.Minute), testnet.Nodes(s.nodes...))
			for range 3 {
				l.add(s.behavior)
			}
			l.settle()
			test(t, l)
		})
	})
}

// eachStore runs a test on disk and in memory.
func eachStore(t *testing.T, name string, s setup, test func(*testing.T, *lab)) {
	simulate(t, name+"/on disk", s, test)
	s.inMemory = true
	simulate(t, name+"/in memory", s, test)
}

// eachApply runs a test with Apply, with ApplyBatch, and with methods that return errors.
func eachApply(t *testing.T, name string, s setup, test func(*testing.T, *lab)) {
	simulate(t, name+"/Apply", s, test)
	s.batches = true
	simulate(t, name+"/ApplyBatch", s, test)
	s.batches, s.returnsErrors = false, true
	simulate(t, name+"/error results", s, test)
}

// add starts a host with an empty disk.
func (l *lab) add(b behavior) *host {
	h := &host{lab: l, i: len(l.hosts), behavior: b}
	h.disk = disk{Store: logstore.Memory(), h: h, logs: map[id.ID]logstore.Log{}}
	l.hosts = append(l.hosts, h)
	if l.limitMemory {
		l.Add(h.heap.Option)
	} else {
		l.Add()
	}
	l.DiscoverAll(l.t.Context())
	h.group = must(h.join(l.key))
	return h
}

// settle waits until all hosts are ready.
func (l *lab) settle() {
	l.t.Helper()
	l.WaitFor("all hosts are ready", func() bool {
		return !slices.ContainsFunc(l.hosts, func(h *host) bool { s := h.Status(); return !s.Ready || s.Voters < 3 })
	})
	time.Sleep(3 * time.Second)
}

// roles returns the leader and two followers.
func (l *lab) roles() (leader, a, b *host) {
	var i int
	l.WaitFor("a leader", func() bool {
		i = slices.IndexFunc(l.hosts, (*host).IsLeader)
		return i >= 0
	})
	return l.hosts[i], l.hosts[(i+1)%3], l.hosts[(i+2)%3]
}

// agree checks that all hosts have the same rows, from the given number of commands.
func (l *lab) agree(count int) {
	l.t.Helper()
	want := must(l.hosts[0].Query(l.t.Context(), 0, groups.Strong)).Value.rows
	want.Count = uint64(count)
	for _, h := range l.hosts {
		if got, err := h.Query(l.t.Context(), 0, groups.Strong); err != nil || got.Value.rows != want {
			l.t.Errorf("host %d has %+v, want %+v; error: %v", h.i, got.Value.rows, want, err)
		}
	}
}

// repeat calls do in the background until the test ends or stop is called.
func (l *lab) repeat(interval time.Duration, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	done := make(chan struct{})
	l.tasks.Go(func() {
		defer close(done)
		for backoff.Sleep(ctx, interval) {
			do(ctx)
		}
	})
	return func() { cancel(); <-done }
}

func (h *host) options(more ...groups.Option) []groups.Option {
	opts := slices.Concat([]groups.Option{groups.ExpectMembers(3)}, h.lab.opts, more)
	if !h.lab.inMemory {
		opts = append(opts, groups.WithStorage(&h.disk))
	}
	return opts
}

func (h *host) join(key groups.Key, more ...groups.Option) (*group, error) {
	if h.lab.returnsErrors {
		return groups.Join(h.lab.Node(h.i), key, h.newErrorDatabase, h.options(more...)...)
	}
	if h.lab.batches {
		return groups.Join(h.lab.Node(h.i), key, h.newBatchDatabase, h.options(more...)...)
	}
	return groups.Join(h.lab.Node(h.i), key, h.newDatabase, h.options(more...)...)
}

type table = collections.Map[int, int]

func (h *host) openTable() *table {
	return must(collections.NewMap[int, int](h.lab.Node(h.i), "table",
		collections.ExpectMembers(3), collections.WithStorage(&h.disk), collections.WithGroup(shortLog)))
}

// openTables opens a collection on all hosts, and waits until they vote.
func (l *lab) openTables() (tables []*table) {
	for _, h := range l.hosts {
		tables = append(tables, h.openTable())
	}
	l.WaitFor("the collection is ready", func() bool {
		return !slices.ContainsFunc(tables, func(m *table) bool { s := m.Status().Group; return !s.Ready || s.Voters < 3 })
	})
	return tables
}

// stop closes the node, which must close all instances.
func (h *host) stop() {
	h.lab.t.Helper()
	h.lab.Close(h.i)
	h.wantOpen(0)
}

func (h *host) start() {
	h.lab.Restart(h.i)
	h.group = must(h.join(h.lab.key))
}

func (h *host) locked(do func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do()
}

func (h *host) set(b behavior) { h.locked(func() { h.behavior = b }) }

func (h *host) count() (c counters) {
	h.locked(func() { c = h.counters })
	return c
}

// forbid reports each kind of violation once. The caller must hold mu.
func (h *host) forbid(happened bool, what string) {
	if happened && !slices.Contains(h.violations, what) {
		h.violations = append(h.violations, what)
		h.lab.t.Errorf("host %d: contract violated: %s", h.i, what)
	}
}

func (h *host) wantOpen(want int) {
	h.lab.t.Helper()
	if c := h.count(); c.open() != want {
		h.lab.t.Errorf("host %d has %d of %d instances open, want %d", h.i, c.open(), c.created, want)
	}
}

// work takes d, unless the test ends first.
func (h *host) work(d time.Duration) {
	if d > 0 {
		backoff.Sleep(h.lab.t.Context(), d)
	}
}

// execute executes a command, and checks that it was flushed before its result arrived.
func (h *host) execute(timeout time.Duration, c command) error {
	ctx, cancel := context.WithTimeout(h.lab.t.Context(), timeout)
	defer cancel()
	res, err := h.Execute(ctx, c)
	if err == nil {
		h.checkFlushed(res.Value)
	}
	return err
}

func (h *host) checkFlushed(r result) {
	h.locked(func() { h.forbid(r.Count > r.from.rows.Count-uint64(r.from.unflushed), "a result before FlushState") })
}

// write executes n commands, one at a time.
func (h *host) write(n int) {
	h.lab.t.Helper()
	for range n {
		if err := h.execute(time.Minute, command{}); err != nil {
			h.lab.t.Fatalf("host %d: %v", h.i, err)
		}
	}
}

// compact executes n commands, and waits until the log no longer has the first of them.
func (h *host) compact(n int) {
	h.lab.t.Helper()
	h.write(n)
	time.Sleep(2 * time.Second) // the status shows the size of the log once per second
	h.lab.WaitFor("a compaction", func() bool { s := h.Status(); return s.LogCut && s.LogEntries < n })
}

// read runs a weak query, and returns the number of rows.
func (h *host) read(timeout time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(h.lab.t.Context(), timeout)
	defer cancel()
	res, err := h.Query(ctx, 0, groups.Weak)
	return int(res.Value.Count), err
}
