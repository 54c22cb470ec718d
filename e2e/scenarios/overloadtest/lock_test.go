package overloadtest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// lockLoad describes callers that compete for one key.
type lockLoad struct {
	role      string // "client", "replica", or "lease" for the calls that the HTTP API makes
	handles   int
	rtt, sync time.Duration
	percent   int // of the key's capacity
}

// lockCallers uses a key through several handles in turn.
type lockCallers struct {
	*lab
	t        *testing.T
	members  []*collections.KeyedLock
	acquires []func(timeout time.Duration) (release func(), err error)
	each     time.Duration // duration of an uncontended use
	// early counts the grants that left their callers a quarter of the timeout.
	calls, grants, early, unknown, holders atomic.Int64
}

func (load lockLoad) run(t *testing.T, f func(*testing.T, *lockCallers)) {
	simulate(t, fmt.Sprintf("%s,%d,%v,%v,%d%%", load.role, load.handles, load.rtt, load.sync, load.percent), func(t *testing.T, l *lab) {
		c := &lockCallers{lab: l, t: t, members: serve(l, "l", collections.NewKeyedLock)}
		for range load.handles {
			c.acquires = append(c.acquires, c.open(load.role))
			c.use(time.Minute)
			l.move(l.running[len(l.running)-1], load.rtt)
		}
		l.setSync(load.sync)
		time.Sleep(20 * max(load.rtt, load.sync)) // the nodes measure the new delays
		start := time.Now()
		for range 5 {
			c.use(time.Minute)
		}
		c.each = time.Since(start) / 5
		c.grants.Store(0)
		f(t, c)
	})
}

func (c *lockCallers) open(role string) func(time.Duration) (func(), error) {
	var acquire func(context.Context, string) (*collections.Lease, error)
	switch role {
	case "client":
		acquire = must(collections.NewKeyedLockClient(c.add(), "l")).Acquire
	case "replica":
		acquire = must(collections.NewKeyedLock(c.add(), "l", collections.Observer())).Acquire
	default:
		lock := must(collections.NewKeyedLockClient(c.add(), "l"))
		var keys atomic.Int64
		return func(wait time.Duration) (func(), error) {
			ctx := collections.WithIdempotencyKey(c.ctx, fmt.Sprintf("%p-%d", lock, keys.Add(1)))
			token, ok, err := lock.AcquireLease(ctx, "k", time.Minute, wait)
			if err == nil && !ok {
				err = context.DeadlineExceeded
			}
			return func() { lock.ReleaseLease(c.ctx, token) }, err
		}
	}
	return func(timeout time.Duration) (func(), error) {
		ctx, cancel := context.WithTimeout(c.ctx, timeout)
		defer cancel()
		lease, err := acquire(ctx, "k")
		return func() { lease.Release(c.ctx) }, err
	}
}

// use acquires and releases the key, and reports whether it has succeeded.
func (c *lockCallers) use(timeout time.Duration) bool {
	start := time.Now()
	release, err := c.acquires[int(c.calls.Add(1)-1)%len(c.acquires)](timeout)
	took := time.Since(start)
	if err != nil {
		if c.ctx.Err() == nil && (took < timeout || !errors.Is(err, context.DeadlineExceeded)) {
			c.t.Errorf("a call with a timeout of %v failed after %v: %v", timeout, took, err)
		}
		if errors.Is(err, collections.ErrOutcomeUnknown) {
			c.unknown.Add(1)
		}
		return false
	}
	c.grants.Add(1)
	if took < timeout*3/4 {
		c.early.Add(1)
	}
	if c.holders.Add(1) > 1 {
		c.t.Error("the key has two holders")
	}
	time.Sleep(10 * ms)
	c.holders.Add(-1)
	release()
	return true
}

// offer starts calls at a percentage of the capacity for the time of a number of uses. Their timeout is the time of ten uses.
func (c *lockCallers) offer(percent, uses int) {
	c.grants.Store(0)
	c.early.Store(0)
	c.unknown.Store(0)
	for range uses * percent / 100 {
		c.tasks.Go(func() { c.use(10 * c.each) })
		time.Sleep(c.each * 100 / time.Duration(percent))
	}
}

func checkOverloadedLock(t *testing.T, load lockLoad) {
	load.run(t, func(t *testing.T, c *lockCallers) {
		c.offer(load.percent, 30)
		c.tasks.Go(func() {
			if !c.use(30 * c.each) {
				t.Error("a call with a long timeout has failed")
			}
		})
		c.offer(load.percent, 50)
		t.Logf("a use takes %v; in the time of 50: %d grants, %d early, %d unknown outcomes", c.each, c.grants.Load(), c.early.Load(), c.unknown.Load())
		if c.grants.Load() < 40 {
			t.Error("the key serves less than 80 % of its capacity")
		}
		if load.handles == 1 && load.percent >= 300 && c.early.Load() < 25 {
			t.Error("most holders have no time left")
		}
		namesKey := func(m *collections.KeyedLock) bool { return strings.Contains(m.Status().Note, `the key "k"`) }
		if load.role != "replica" && load.percent >= 300 && !slices.ContainsFunc(c.members, namesKey) {
			t.Error("no member reports the overload")
		}
		c.offer(50, 24)
		c.offer(50, 20)
		if c.grants.Load() < 9 {
			t.Errorf("%d of 10 calls succeed after the overload", c.grants.Load())
		}
	})
}

func TestOverloadedLock(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	loads := []lockLoad{
		{"lease", 1, 20 * ms, 0, 300},
		{"client", 1, 2 * ms, 0, 1000},
		{"client", 8, 20 * ms, 0, 300},
		{"client", 1, 800 * ms, time.Second, 150},
		{"replica", 2, 2 * ms, 20 * ms, 300},
	}
	for _, load := range tier.Pick(loads[:1], loads, loads) {
		checkOverloadedLock(t, load)
	}
}

// Calls that have time for only one command must not keep each other from a free key.
func TestOverloadedLockWithShortTimeouts(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	lockLoad{"client", 1, 100 * ms, 0, 1000}.run(t, func(t *testing.T, c *lockCallers) {
		c.every(c.each/10, func() { c.tasks.Go(func() { c.use(c.each * 9 / 10) }) })
		time.Sleep(20 * c.each)
		c.grants.Store(0)
		time.Sleep(20 * c.each)
		if got := c.grants.Load(); got < 16 {
			t.Errorf("%d grants in the time of 20 uses", got)
		}
	})
}

// A call that passes the gate late has no more time than a call with a short timeout.
func TestOverloadedLockAfterWaitInGate(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	lockLoad{"client", 1, 100 * ms, 0, 1000}.run(t, func(t *testing.T, c *lockCallers) {
		c.every(c.each/10, func() { c.tasks.Go(func() { c.use(c.each * 22 / 10) }) })
		time.Sleep(20 * c.each)
		c.grants.Store(0)
		time.Sleep(20 * c.each)
		if got := c.grants.Load(); got < 14 {
			t.Errorf("%d grants in the time of 20 uses", got)
		}
	})
}

// A few callers repeat calls that have time for one command, but not for also fencing the command of a call that has timed out.
func TestBusyLockWithShortTimeouts(t *testing.T) {
	for _, timeout := range []time.Duration{16 * ms, 20 * ms} {
		simulate(t, timeout.String(), func(t *testing.T, l *lab) {
			const callers, hold, uses = 8, 100 * ms, 10
			serve(l, "l", collections.NewKeyedLock)
			lock := must(collections.NewKeyedLockClient(l.add(), "l"))
			for _, n := range l.running {
				l.move(n, 4*ms)
			}
			time.Sleep(5 * time.Second)
			var grants atomic.Int64
			use := func(ctx context.Context) error {
				lease, err := lock.Acquire(ctx, "k")
				if err != nil {
					return err
				}
				grants.Add(1)
				time.Sleep(hold)
				return lease.Release(l.ctx)
			}
			for range callers {
				l.tasks.Go(func() {
					for l.ctx.Err() == nil {
						l.timed(timeout, use)
					}
				})
				time.Sleep(timeout / callers)
			}
			time.Sleep(uses * hold)
			if got := grants.Load(); got < uses/2 {
				t.Errorf("%d grants in the time of %d uses", got, uses)
			}
		})
	}
}

// Calls that have timed out behind one holder must not keep a later call with more time from waiting for the key.
func TestShortTimeoutsDoNotAffectLongerOnes(t *testing.T) {
	lockLoad{"client", 1, 100 * ms, 0, 0}.run(t, func(t *testing.T, c *lockCallers) {
		lease := must(c.members[0].Acquire(c.ctx, "k"))
		c.tasks.Go(func() { c.use(2020 * ms) }) // keeps the backlog
		for range 20 {
			time.Sleep(50 * ms)
			c.tasks.Go(func() { c.use(180 * ms) })
		}
		time.Sleep(time.Second)
		time.AfterFunc(100*ms, func() { lease.Release(c.ctx) })
		if !c.use(390 * ms) {
			t.Error("the call did not get the free key")
		}
	})
}

// Virtual time hides the CPU time of a handover, so allocations stand in for it.
func TestCostOfHandoverInLongQueue(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	lockLoad{"replica", 2, 2 * ms, 0, 0}.run(t, func(t *testing.T, c *lockCallers) {
		drain := func(waiters uint64) (allocs uint64, took time.Duration) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			start := time.Now()
			for range waiters {
				c.tasks.Go(func() { c.use(time.Minute) })
			}
			c.tasks.Wait()
			runtime.ReadMemStats(&after)
			return (after.Mallocs - before.Mallocs) / waiters, time.Since(start) / time.Duration(waiters)
		}
		short, _ := drain(20)
		long, took := drain(400)
		t.Logf("a handover takes %v and %d allocations, and %d in a short queue", took, long, short)
		if long > short*3/2 || took > c.each*3/2 {
			t.Errorf("a long queue is expensive; an uncontended use takes %v", c.each)
		}
	})
}

// An HTTP client can disconnect while its grant is being committed.
func TestCanceledAcquireLeaseFreesKey(t *testing.T) {
	lockLoad{"client", 1, 2 * ms, 50 * ms, 0}.run(t, func(t *testing.T, c *lockCallers) {
		lock := must(collections.NewKeyedLockClient(c.servers[0], "l"))
		acquire := func(key string) func(context.Context) error {
			return func(ctx context.Context) error {
				_, _, err := lock.AcquireLease(ctx, key, time.Hour, time.Minute)
				return err
			}
		}
		must(0, acquire("other")(c.ctx))
		if _, err := c.timed(20*ms, acquire("k")); !errors.Is(err, collections.ErrOutcomeUnknown) {
			t.Fatalf("AcquireLease returned %v", err)
		}
		if !c.use(5 * time.Second) {
			t.Error("the key is still held")
		}
	})
}

// The metric counts the calls that a busy key rejects, but not those that time out behind a single holder.
func TestLockRejectionMetric(t *testing.T) {
	simulate(t, "replica", func(t *testing.T, l *lab) {
		registry := prometheus.NewRegistry()
		lock := must(collections.NewLock(l.add(mosaik.WithMetrics(registry)), "l"))
		acquire := func(ctx context.Context) error { _, err := lock.Acquire(ctx); return err }
		expectTimeout := func(want float64) {
			if _, err := l.timed(time.Second, acquire); !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Acquire returned %v", err)
			}
			got := -1.0
			for _, family := range must(registry.Gather()) {
				if family.GetName() == "mosaik_collections_lock_rejected_total" {
					got = family.GetMetric()[0].GetCounter().GetValue()
				}
			}
			if got != want {
				t.Errorf("%v calls were rejected, want %v", got, want)
			}
		}
		lease := must(lock.Acquire(l.ctx))
		l.tasks.Go(func() { acquire(l.ctx) })
		time.Sleep(time.Second)
		expectTimeout(0)
		time.AfterFunc(500*ms, func() { lease.Release(l.ctx) })
		expectTimeout(1)
	})
}

func TestReleaseDoesNotWaitForRenewal(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		member := serve(l, "l", collections.NewKeyedLock)[0]
		n := l.add()
		lease := must(must(collections.NewKeyedLockClient(n, "l")).Acquire(l.ctx, "k"))
		l.move(n, 200*ms)
		time.Sleep(110 * ms) // the first renewal is in flight
		if took, err := l.timed(250*ms, lease.Release); err != nil {
			t.Errorf("Release failed after %v: %v", took, err)
		}
		if _, ok, err := member.TryAcquire(l.ctx, "k"); !ok {
			t.Errorf("the key is not free: %v", err)
		}
	})
}

// A burst whose calls just fit into their timeout loses none of them.
func TestLockServesBurst(t *testing.T) {
	roles := []string{"client", "replica", "lease"}
	for _, role := range tier.Pick(roles[:1], roles, roles) {
		lockLoad{role: role, handles: 1, rtt: 40 * ms}.run(t, func(t *testing.T, c *lockCallers) {
			const size = 30
			var calls sync.WaitGroup
			for range size {
				calls.Go(func() { c.use((size + 1) * c.each) })
			}
			calls.Wait()
			if got := c.grants.Load(); got != size {
				t.Errorf("%d of %d calls succeed", got, size)
			}
		})
	}
}

// Close cancels the calls that wait in the gate of an overloaded key.
func TestCloseEndsHeldAcquireLease(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, "", func(t *testing.T, l *lab) {
		const wait = 10 * time.Second
		serve(l, "l", collections.NewKeyedLock)
		lock := must(collections.NewKeyedLockClient(l.add(), "l"))
		var calls sync.WaitGroup
		for range 250 {
			calls.Go(func() { lock.AcquireLease(l.ctx, "k", time.Second, wait) })
			time.Sleep(200 * ms)
		}
		start := time.Now()
		must(0, lock.Close())
		calls.Wait()
		if took := time.Since(start); took > time.Second {
			t.Errorf("the last call has returned %v after Close", took)
		}
	})
}
