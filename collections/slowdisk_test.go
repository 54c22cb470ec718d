package collections_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// diskCluster has disks on its first three nodes.
type diskCluster struct {
	*testnet.Sim
	disks   []*slowdisk.Store
	latency time.Duration
}

func (c *diskCluster) slowDown() {
	for _, d := range c.disks {
		d.SetLatency(c.latency)
	}
}

func withDisks(t *testing.T, do func(*testing.T, *diskCluster)) {
	for _, latency := range []time.Duration{700 * time.Millisecond, time.Second} {
		t.Run(latency.String(), func(t *testing.T) {
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				do(t, &diskCluster{net, []*slowdisk.Store{slowdisk.New(), slowdisk.New(), slowdisk.New()}, latency})
			})
		})
	}
}

type statusReporter interface{ Status() collections.Status }

func openOnDisks[H statusReporter](t *testing.T, c *diskCluster, name string, open func(*mosaik.Network, string, ...collections.Option) (H, error)) (all []H) {
	for i, d := range c.disks {
		all = append(all, must(open(c.Node(i), name, collections.ExpectMembers(3), collections.WithStorage(d))))
	}
	for _, h := range all {
		c.WaitFor("three voters", func() bool { s := h.Status(); return s.Online && s.Group.Voters == 3 })
	}
	return all
}

// keepLease checks that a lease lasts for d, and releases it.
func keepLease(t *testing.T, lease *collections.Lease, d time.Duration) {
	select {
	case <-lease.Done():
		t.Error("the lease was lost")
	case <-time.After(d):
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestSlowDisksKeepLocks(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDisks(t, func(t *testing.T, c *diskCluster) {
		replica := openOnDisks(t, c, "k", collections.NewKeyedLock)[0]
		client := mustConnect[*collections.KeyedLockClient](t)(collections.NewKeyedLockClient(c.Node(3), "k"))
		var wg sync.WaitGroup
		for i, acquire := range []func(context.Context, string) (*collections.Lease, error){replica.Acquire, client.Acquire} {
			held := must(acquire(t.Context(), fmt.Sprint("held ", i)))
			wg.Go(func() { keepLease(t, held, time.Minute) })
			wg.Go(func() {
				time.Sleep(2 * time.Second)
				for range 5 {
					start := time.Now()
					lease := must(acquire(t.Context(), fmt.Sprint("free ", i)))
					if took := time.Since(start); took > 6*c.latency {
						t.Errorf("acquiring a free key took %v", took)
					}
					keepLease(t, lease, 5*time.Second)
				}
			})
		}
		time.Sleep(time.Second)
		c.slowDown()
		wg.Wait()
	})
}

func TestLeasesSurviveRenewalsOfHalfTheLeaseTime(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := &diskCluster{net, []*slowdisk.Store{slowdisk.New(), slowdisk.New(), slowdisk.New()}, time.Second}
		lock := mustAcquire(t, openOnDisks(t, c, "l", collections.NewLock)[0])
		entry := mustOwn(t, openOnDisks(t, c, "m", collections.NewMap[string, int])[0], "k")
		c.slowDown()
		time.Sleep(10 * time.Second)
		c.latency = 2450 * time.Millisecond // a write takes up to two syncs
		c.slowDown()
		keepLease(t, lock, time.Minute)
		keepLease(t, entry, time.Second)
	})
}

func TestSlowDisksKeepEphemeralEntries(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDisks(t, func(t *testing.T, c *diskCluster) {
		replica := openOnDisks(t, c, "m", collections.NewMap[string, int])[0]
		client := connectCounters(t, c.Node(3))
		var wg sync.WaitGroup
		defer wg.Wait()
		for i, owner := range []entryOwner{replica, client} {
			lease := mustOwn(t, owner, fmt.Sprint(i))
			wg.Go(func() { keepLease(t, lease, time.Minute) })
		}
		member := client.Connection().Member
		c.slowDown()
		for range 60 {
			time.Sleep(time.Second)
			if client.Connection().Member != member {
				t.Fatal("the client has left a member that is as fast as the others")
			}
		}
	})
}

func TestSlowDisksKeepJobs(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDisks(t, func(t *testing.T, c *diskCluster) {
		replica := openOnDisks(t, c, "jobs", collections.NewPriorityQueue[int, string, int])[0]
		client := connectJobs(t, c.Node(3))
		must(replica.Push(t.Context(), 0, "a", 0))
		must(replica.Push(t.Context(), 0, "b", 0))
		c.slowDown()
		ctx, cancel := context.WithTimeout(t.Context(), 80*time.Second)
		defer cancel()
		work := func(ctx context.Context, _ *collections.Job[int, string, int]) error {
			time.Sleep(time.Minute)
			return ctx.Err()
		}
		var wg sync.WaitGroup
		wg.Go(func() { replica.RunPool(ctx, oneWorker(10*time.Second), work) })
		wg.Go(func() { client.RunPool(ctx, oneWorker(10*time.Second), work) })
		wg.Wait()
		checkJobs(t, replica, "")
	})
}

func TestSlowDisksKeepCursors(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDisks(t, func(t *testing.T, c *diskCluster) {
		replica := openOnDisks(t, c, "l", collections.NewLog[payment])[0]
		client := mustConnect[*collections.LogClient[payment]](t)(collections.NewLogClient[payment](c.Node(3), "l"))
		must(replica.Append(t.Context(), payment{}))
		c.slowDown()
		var wg sync.WaitGroup
		for _, cursor := range []*collections.Cursor[payment]{replica.Cursor("a"), client.Cursor("b"), client.Cursor("c")} {
			wg.Go(func() {
				checkRun(t, cursor, 1, func(ctx context.Context, _ []paymentItem) error {
					time.Sleep(time.Minute)
					if err := context.Cause(ctx); err != nil {
						t.Error(err)
					}
					return nil
				}, "1-1 ")
			})
		}
		wg.Wait()
	})
}

type lockAcquirer interface {
	Acquire(context.Context) (*collections.Lease, error)
}

// checkLockOrder queues callers for a held lock, calls free, and checks that the callers get the lock in order.
func checkLockOrder(t *testing.T, callers []lockAcquirer, free func()) {
	tokens := make([]uint64, len(callers))
	var wg sync.WaitGroup
	for i, l := range callers {
		wg.Go(func() {
			lease := must(l.Acquire(t.Context()))
			tokens[i] = lease.Token()
			keepLease(t, lease, time.Second)
		})
		time.Sleep(time.Second)
	}
	free()
	wg.Wait()
	if !slices.IsSorted(tokens) {
		t.Errorf("the fencing tokens are out of order: %v", tokens)
	}
}

func TestSlowDisksKeepLockOrder(t *testing.T) {
	withDisks(t, func(t *testing.T, c *diskCluster) {
		locks := openOnDisks(t, c, "l", collections.NewLock)
		client := mustConnect[*collections.LockClient](t)(collections.NewLockClient(c.Node(3), "l"))
		held := mustAcquire(t, locks[0])
		checkLockOrder(t, []lockAcquirer{locks[1], client, locks[2], locks[0]}, func() {
			c.slowDown()
			keepLease(t, held, 10*time.Second)
		})
	})
}
