package overloadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// crashWaiters queues a caller for the key "k" on each of count new nodes, which then fail without closing their connections.
func crashWaiters(l *lab, count int, rtt time.Duration) {
	var nodes []*mosaik.Network
	for range count {
		n := l.add()
		l.move(n, rtt)
		lock := must(collections.NewKeyedLockClient(n, "l"))
		l.tasks.Go(func() { lock.Acquire(l.ctx, "k") })
		nodes = append(nodes, n)
	}
	time.Sleep(3*time.Second + 20*rtt)
	for _, n := range nodes {
		l.Isolate(n.ID())
		l.kill(n)
	}
}

// Callers that give up must not extend the time for which crashed waiters block a key.
func TestCrashedWaiters(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for _, c := range []struct {
		handles      int
		rtt, timeout time.Duration
	}{{1, 2 * ms, 50 * ms}, {8, 2 * ms, 3 * time.Second}, {1, 800 * ms, time.Second}} {
		simulate(t, fmt.Sprint(c.handles, ",", c.rtt, ",", c.timeout), func(t *testing.T, l *lab) {
			held := must(serve(l, "l", collections.NewKeyedLock)[0].Acquire(l.ctx, "k"))
			crashWaiters(l, 6, c.rtt)
			var granted atomic.Bool
			for i := range c.handles {
				lock := must(collections.NewKeyedLockClient(l.servers[i%3], "l"))
				acquire := func(ctx context.Context) error {
					_, err := lock.Acquire(ctx, "k")
					granted.CompareAndSwap(false, err == nil)
					return err
				}
				l.every(time.Duration(c.handles)*100*ms, func() { l.tasks.Go(func() { l.timed(c.timeout, acquire) }) })
			}
			time.Sleep(c.timeout)
			held.Release(l.ctx)
			time.Sleep(3 * time.Second)
			if !granted.Load() {
				t.Error("the key is still blocked after 3 s")
			}
		})
	}
}

// A crashed waiter is removed when its silence reaches the limit, without another rejected command.
func TestCrashedWaiterInSlowGroup(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for _, c := range []struct{ rtt, sync, limit time.Duration }{{500 * ms, 0, 900 * ms}, {800 * ms, 0, 1100 * ms}, {0, time.Second, 15 * time.Second}} {
		simulate(t, fmt.Sprint(c.rtt, ",", c.sync), func(t *testing.T, l *lab) {
			lock := serve(l, "l", collections.NewKeyedLock)[0]
			n := l.add()
			must(must(collections.NewKeyedLock(n, "l", collections.Observer())).Acquire(l.ctx, "other"))
			held := must(lock.Acquire(l.ctx, "k"))
			crashWaiters(l, 1, 2*ms)
			l.move(n, c.rtt)
			l.setSync(c.sync)
			time.Sleep(20 * time.Second)
			granted := make(chan error)
			go func() { _, err := lock.Acquire(l.ctx, "k"); granted <- err }()
			time.Sleep(3 * time.Second)
			held.Release(l.ctx)
			start := time.Now()
			if err := <-granted; err != nil || time.Since(start) > c.limit {
				t.Errorf("Acquire returned %v after %v", err, time.Since(start))
			}
		})
	}
}

func TestCrashedWaiterIsNotReportedAsOverload(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		lock := serve(l, "l", collections.NewKeyedLock)[0]
		held := must(lock.Acquire(l.ctx, "k"))
		crashWaiters(l, 1, 2*ms)
		held.Release(l.ctx)
		for range 14 {
			l.timed(50*ms, func(ctx context.Context) error { _, err := lock.Acquire(ctx, "k"); return err })
		}
		if note := lock.Status().Note; strings.Contains(note, "too busy") {
			t.Error(note)
		}
	})
}

func TestTryAcquirePassesCrashedWaiterOnAnotherMember(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		locks := serve(l, "l", collections.NewKeyedLock)
		held := must(locks[0].Acquire(l.ctx, "k"))
		crashWaiters(l, 1, 2*ms)
		held.Release(l.ctx)
		for i, want := range []bool{false, true} {
			time.Sleep(410 * ms)
			if _, ok, err := locks[i].TryAcquire(l.ctx, "k"); ok != want || err != nil {
				t.Errorf("attempt %d returned %v, %v", i, ok, err)
			}
		}
	})
}

// withDistantNode runs a test for a client and for an observer, on fast and on slow disks. slowDown moves the node 800 ms away.
func withDistantNode(t *testing.T, f func(t *testing.T, l *lab, client bool, slowDown func(*mosaik.Network))) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for _, client := range []bool{true, false} {
		for _, latency := range []time.Duration{0, time.Second} {
			simulate(t, fmt.Sprintf("client=%v,sync=%v", client, latency), func(t *testing.T, l *lab) {
				f(t, l, client, func(n *mosaik.Network) {
					l.move(n, 800*ms)
					l.setSync(latency)
					time.Sleep(20 * time.Second)
				})
			})
		}
	}
}

func TestDistantUpdate(t *testing.T) {
	withDistantNode(t, func(t *testing.T, l *lab, client bool, slowDown func(*mosaik.Network)) {
		replicas := serve(l, "m", collections.NewMap[string, int])
		n := l.add()
		update := must(collections.NewMapClient[string, int](n, "m")).Update
		if !client {
			update = must(collections.NewMap[string, int](n, "m", collections.Observer())).Update
		}
		increment := func(v int, _ bool) (int, bool) { return v + 1, true }
		must(update(l.ctx, "k", increment))
		slowDown(n)
		for _, m := range replicas {
			l.every(200*ms, func() { m.Update(l.ctx, "k", increment) })
		}
		for range 2 {
			time.Sleep(time.Second)
			_, err := l.timed(time.Minute, func(ctx context.Context) error {
				_, err := update(ctx, "k", increment)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A distant waiter stays ahead of later callers, also while a crashed waiter is removed.
func TestDistantWaiterKeepsItsTurn(t *testing.T) {
	withDistantNode(t, func(t *testing.T, l *lab, client bool, slowDown func(*mosaik.Network)) {
		locks := serve(l, "l", collections.NewKeyedLock)
		n := l.add()
		distant := must(collections.NewKeyedLockClient(n, "l")).Acquire
		if !client {
			distant = must(collections.NewKeyedLock(n, "l", collections.Observer())).Acquire
		}
		must(distant(l.ctx, "k")).Release(l.ctx)
		held := must(locks[0].Acquire(l.ctx, "k"))
		crashWaiters(l, 1, 2*ms)
		slowDown(n)
		var tokens [3]uint64
		var wg sync.WaitGroup
		for i, acquire := range []func(context.Context, string) (*collections.Lease, error){distant, locks[1].Acquire, locks[2].Acquire} {
			wg.Go(func() {
				lease := must(acquire(l.ctx, "k"))
				tokens[i] = lease.Token()
				lease.Release(l.ctx)
			})
			time.Sleep(5 * time.Second)
		}
		l.every(200*ms, func() { locks[0].TryAcquire(l.ctx, "k") })
		held.Release(l.ctx)
		wg.Wait()
		if !slices.IsSorted(tokens[:]) {
			t.Errorf("the fencing tokens are out of order: %v", tokens)
		}
	})
}

// A waiter that was removed during a partition goes before the callers that still wait when it returns.
func TestRemovedWaiterReentersQueue(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		near := serve(l, "l", collections.NewKeyedLock)[0]
		n := l.add()
		far := must(collections.NewKeyedLock(n, "l", collections.Observer()))
		must(far.Acquire(l.ctx, "k")).Release(l.ctx)
		held := must(near.Acquire(l.ctx, "k"))
		crashWaiters(l, 1, 2*ms)
		l.move(n, 40*ms)
		holders := make(chan *collections.KeyedLock, 3)
		for _, lock := range []*collections.KeyedLock{far, near, near} {
			l.tasks.Go(func() {
				if lease, err := lock.Acquire(l.ctx, "k"); err == nil {
					holders <- lock
					time.Sleep(10 * time.Second)
					lease.Release(l.ctx)
				}
			})
			time.Sleep(time.Second)
		}
		l.Isolate(n.ID())
		held.Release(l.ctx)
		<-holders
		l.Heal()
		if <-holders != far {
			t.Error("a second caller has passed the waiter")
		}
	})
}

// The waiters that Close removes do not reenter the queue.
func TestCloseLeavesNoWaiters(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		member := serve(l, "l", collections.NewLock)[0]
		client := must(collections.NewLockClient(l.add(), "l"))
		held := must(member.Acquire(l.ctx))
		for range 8 {
			l.tasks.Go(func() {
				_, _, err := client.AcquireLease(l.ctx, time.Minute, time.Minute)
				if !errors.Is(err, groups.ErrClosed) || !errors.Is(err, groups.ErrNotApplied) {
					t.Errorf("AcquireLease returned %v, want ErrClosed and ErrNotApplied", err)
				}
			})
		}
		time.Sleep(3 * time.Second)
		client.Close()
		time.Sleep(time.Second)
		held.Release(l.ctx)
		if _, ok, err := member.TryAcquire(l.ctx); !ok {
			t.Errorf("the lock is not free: %v", err)
		}
	})
}

func TestBlockedFunctionLosesItsTurn(t *testing.T) {
	for member := range 2 {
		simulate(t, fmt.Sprint("member=", member), func(t *testing.T, l *lab) {
			replicas := serve(l, "m", collections.NewMap[string, int])
			other := must(collections.NewMapClient[string, int](l.servers[member], "m"))
			attempts := 0
			must(replicas[0].Update(l.ctx, "k", func(int, bool) (int, bool) {
				attempts++
				if attempts <= 2 { // the second conflict puts the call into the wait queue
					must(replicas[0].Put(l.ctx, "k", attempts))
				} else if attempts == 3 {
					time.Sleep(50 * ms)
					_, err := l.timed(900*ms, func(ctx context.Context) error {
						_, err := other.Update(ctx, "k", func(int, bool) (int, bool) { return 9, true })
						return err
					})
					if err != nil {
						t.Error(err)
					}
				}
				return 0, true
			}))
		})
	}
}
