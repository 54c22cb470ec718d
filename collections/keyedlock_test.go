package collections_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// openKeyedLocks opens a keyed lock on all nodes. The first nodes vote, and the others are observers.
func openKeyedLocks(t *testing.T, net *testnet.Sim, voters int) (all []*collections.KeyedLock) {
	t.Helper()
	for i, node := range net.Nodes() {
		role := collections.ExpectMembers(voters)
		if i >= voters {
			role = collections.Observer()
		}
		l, err := collections.NewKeyedLock(node, "orders", role)
		checkNoError(t, err)
		t.Cleanup(func() { l.Close() })
		all = append(all, l)
	}
	for _, l := range all {
		net.WaitFor("all voters", func() bool { s := l.Status(); return s.Online && s.Group.Voters == voters })
	}
	return all
}

func mustAcquireKey(t *testing.T, l *collections.KeyedLock, key string) *collections.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lease, err := l.Acquire(ctx, key)
	checkNoError(t, err)
	return lease
}

func TestKeysAreIndependent(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 1)
		a, empty := mustAcquireKey(t, locks[0], "a"), mustAcquireKey(t, locks[1], "")
		time.Sleep(15 * time.Second) // longer than the lease time
		if _, ok, err := locks[1].TryAcquire(t.Context(), "a"); ok || err != nil {
			t.Errorf("TryAcquire of a held key returned %v, %v", ok, err)
		}
		if keys := slices.Sorted(maps.Keys(maps.Collect(locks[1].Holders()))); !slices.Equal(keys, []string{"", "a"}) {
			t.Errorf("the held keys are %q", keys)
		}
		mustRelease(t, a)
		again := mustAcquireKey(t, locks[1], "a")
		if _, held := locks[1].Holder(""); !held || again.Token() <= empty.Token() || empty.Token() <= a.Token() {
			t.Errorf("tokens %d, %d, %d; the other key is held: %v", a.Token(), empty.Token(), again.Token(), held)
		}
		checkNoError(t, locks[1].Close())
		checkNoError(t, locks[0].Strong(t.Context()))
		if locks[0].Len() != 0 {
			t.Errorf("%d keys are held after Close", locks[0].Len())
		}
		for _, key := range []string{strings.Repeat("k", 4097), "\xff"} {
			_, err := locks[0].Acquire(t.Context(), key)
			checkNotApplied(t, "an invalid key", err)
		}
	})
}

// Waiters keep their order through a loss of quorum that outlasts the timeout of a write.
func TestAcquireWaitsThroughQuorumLoss(t *testing.T) {
	t.Parallel()
	type acquireFunc func(context.Context) (*collections.Lease, error)
	for name, open := range map[string]func(*testing.T, *testnet.Sim) []acquireFunc{
		"keyed lock": func(t *testing.T, net *testnet.Sim) (all []acquireFunc) {
			for _, l := range openKeyedLocks(t, net, 1) {
				all = append(all, func(ctx context.Context) (*collections.Lease, error) { return l.Acquire(ctx, "a") })
			}
			return all
		},
		"lock": func(t *testing.T, net *testnet.Sim) []acquireFunc {
			all := []acquireFunc{openLock(t, net.Node(0)).Acquire}
			for _, node := range net.Nodes()[1:] {
				l := openLock(t, node, collections.Observer())
				waitOnline(t, l)
				all = append(all, l.Acquire)
			}
			return all
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				acquire := open(t, net)
				_, err := acquire[1](t.Context())
				checkNoError(t, err)
				order := make(chan int, 4)
				for i, node := range []int{3, 2, 3, 2} {
					startGoroutine(t, func(ctx context.Context) {
						lease, err := acquire[node](ctx)
						order <- i
						if err != nil {
							t.Errorf("waiter %d: %v", i, err)
							return
						}
						_ = lease.Release(ctx)
					})
					time.Sleep(100 * time.Millisecond)
				}
				net.Pause(0)
				time.Sleep(30 * time.Second)
				net.Resume(0)
				if got := []int{<-order, <-order, <-order, <-order}; !slices.IsSorted(got) {
					t.Errorf("the waiters acquired the lock in the order %v", got)
				}
			})
		})
	}
}

// The traffic on other keys must not keep a crashed waiter in its wait queue.
func TestCrashedWaiterIsSkippedWhileOtherKeysAreBusy(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 1)
		held := mustAcquireKey(t, locks[0], "a")
		startGoroutine(t, func(ctx context.Context) { _, _ = locks[2].Acquire(ctx, "a") })
		time.Sleep(time.Second)
		net.Kill(2)
		startGoroutine(t, func(ctx context.Context) {
			for i := 0; runFor(ctx, 50*time.Millisecond) == nil; i++ {
				if lease, err := locks[0].Acquire(ctx, fmt.Sprint(i)); err == nil {
					_ = lease.Release(ctx)
				}
			}
		})
		mustRelease(t, held)
		start := time.Now()
		mustAcquireKey(t, locks[1], "a")
		if time.Since(start) > 1500*time.Millisecond {
			t.Errorf("the crashed waiter blocked the key for %v", time.Since(start))
		}
	})
}

func TestKeyedLockExcludesUnderContention(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 3)
		net.SetLinks(testnet.Link{Delay: time.Millisecond, Jitter: 2 * time.Millisecond})
		var mu sync.Mutex
		holding, highest, grants := map[string]bool{}, map[string]uint64{}, 0
		var wg sync.WaitGroup
		for w := range 12 {
			wg.Go(func() {
				for i := range 10 {
					key := fmt.Sprint((w + i) % 4)
					// Some callers give up, also while their grant is in flight.
					ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Minute, time.Minute, 3 * time.Millisecond}[i%3])
					lease, err := locks[w%3].Acquire(ctx, key)
					cancel()
					if errors.Is(err, context.DeadlineExceeded) && i%3 == 2 {
						continue
					} else if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if holding[key] || lease.Token() <= highest[key] {
						t.Errorf("key %s: held %v, token %d after %d", key, holding[key], lease.Token(), highest[key])
					}
					holding[key], highest[key], grants = true, lease.Token(), grants+1
					mu.Unlock()
					time.Sleep(5 * time.Millisecond)
					mu.Lock()
					holding[key] = false
					mu.Unlock()
					_ = lease.Release(t.Context())
				}
			})
		}
		start := time.Now()
		wg.Wait()
		if grants < 84 || time.Since(start) > 2*time.Second { // an abandoned grant would block its key for 2.5 s
			t.Errorf("%d grants in %v", grants, time.Since(start))
		}
	})
}
