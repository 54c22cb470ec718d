package collections_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

func openLock(t *testing.T, node *mosaik.Network, opts ...collections.Option) *collections.Lock {
	t.Helper()
	return mustOpen[*collections.Lock](t)(collections.NewLock(node, "l", opts...))
}

// openLocks opens the lock on all nodes.
func openLocks(t *testing.T, net *testnet.Net, opts ...collections.Option) (locks []*collections.Lock) {
	t.Helper()
	for _, node := range net.Nodes() {
		l, err := collections.NewLock(node, "l", append(opts, collections.ExpectMembers(net.Len()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		locks = append(locks, l)
	}
	for _, l := range locks {
		waitOnline(t, l)
	}
	return locks
}

func mustAcquire(t *testing.T, l *collections.Lock) *collections.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func mustRelease(t *testing.T, lease *collections.Lease) {
	t.Helper()
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// Callers on all nodes acquire the lock in FIFO order. A handover takes two commands, however many callers are waiting.
func TestLockIsFIFO(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net)
		first := mustAcquire(t, locks[0])
		const callers = 30
		var order []int // only the holder appends
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				lease := mustAcquire(t, locks[i%3])
				order = append(order, i)
				mustRelease(t, lease)
			})
			time.Sleep(20 * time.Millisecond)
		}
		before := locks[0].Version()
		mustRelease(t, first)
		wg.Wait()
		if !slices.IsSorted(order) || len(order) != callers {
			t.Errorf("the order is %v", order)
		}
		if n := locks[0].Version() - before; n > 2*callers+5 {
			t.Errorf("%d commands for %d callers", n, callers)
		}
	})
}

// Workers that immediately acquire the lock again do not starve other workers.
func TestLockIsFair(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net)
		done := make([]int, 3)
		var wg sync.WaitGroup
		end := time.Now().Add(2 * time.Second)
		for i, l := range locks {
			wg.Go(func() {
				for ; time.Now().Before(end); done[i]++ {
					mustRelease(t, mustAcquire(t, l))
				}
			})
		}
		wg.Wait()
		if slices.Max(done) > slices.Min(done)+2 || slices.Min(done) < 50 {
			t.Errorf("the nodes had the lock %v times", done)
		}
	})
}

// Callers that crash or give up while waiting delay the next caller by about a second, however many there are.
func TestLockSkipsDeadWaiters(t *testing.T) {
	t.Parallel()
	for _, crash := range []bool{false, true} {
		t.Run(map[bool]string{true: "crash", false: "give up"}[crash], func(t *testing.T) {
			t.Parallel()
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				locks := openLocks(t, net.Net)
				first := mustAcquire(t, locks[0])
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var gone sync.WaitGroup
				for range 20 {
					gone.Go(func() {
						if _, err := locks[3].Acquire(ctx); err == nil {
							t.Error("the lock has two holders")
						}
					})
				}
				time.Sleep(time.Second)
				got := make(chan *collections.Lease)
				go func() { got <- mustAcquire(t, locks[1]) }()
				time.Sleep(time.Second)
				if crash {
					net.Kill(3)
				}
				cancel()
				gone.Wait()
				time.Sleep(time.Second)
				mustRelease(t, first)
				start := time.Now()
				lease := <-got
				limit := 100 * time.Millisecond
				if crash {
					limit = 1500 * time.Millisecond
				}
				if took := time.Since(start); took > limit {
					t.Errorf("the handover took %v", took)
				}
				mustRelease(t, lease)
				if lease, ok, err := locks[2].TryAcquire(t.Context()); !ok || err != nil {
					t.Errorf("a free lock: %v, %v", ok, err)
				} else {
					mustRelease(t, lease)
				}
			})
		})
	}
}

// TryAcquire acquires a free lock without waiters, and never waits for the holder.
func TestTryAcquire(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net)
		start := time.Now()
		lease, ok, err := locks[0].TryAcquire(t.Context())
		if !ok || err != nil || lease.Token() == 0 {
			t.Fatal(ok, err)
		}
		for _, l := range locks {
			if other, ok, err := l.TryAcquire(t.Context()); ok || err != nil || other != nil {
				t.Errorf("a lock that is held: %v, %v, %v", other, ok, err)
			}
		}
		mustRelease(t, lease)
		if next, ok, err := locks[1].TryAcquire(t.Context()); !ok || err != nil || next.Token() <= lease.Token() {
			t.Errorf("a lock that was released: %v, %v", ok, err)
		}
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, ok, err := locks[0].TryAcquire(ctx); ok || !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled context: %v, %v", ok, err)
		}
	})
}

// However a holder shuts down, the next caller does not have to wait for the lease to expire.
func TestLockIsReleasedOnShutdown(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(t *testing.T, net *testnet.Sim, l *collections.Lock, lease *collections.Lease){
		"Release with a canceled context": func(t *testing.T, _ *testnet.Sim, _ *collections.Lock, lease *collections.Lease) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := lease.Release(ctx); !errors.Is(err, collections.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
			if err := lease.Release(t.Context()); err != nil { // waits for the first release
				t.Error(err)
			}
			if err := lease.Release(t.Context()); !errors.Is(err, collections.ErrLost) {
				t.Error(err)
			}
		},
		"Lock.Close": func(t *testing.T, _ *testnet.Sim, l *collections.Lock, lease *collections.Lease) {
			if err := l.Close(); err != nil {
				t.Error(err)
			}
			<-lease.Done()
			if err := lease.Release(t.Context()); err != nil {
				t.Errorf("Release after Close: %v", err)
			}
			if _, err := l.Acquire(t.Context()); !errors.Is(err, collections.ErrClosed) {
				t.Errorf("Acquire after Close: %v", err)
			}
		},
		"Network.Close": func(t *testing.T, net *testnet.Sim, _ *collections.Lock, lease *collections.Lease) {
			net.Close(0)
			<-lease.Done()
		},
		"Release, then Network.Close": func(t *testing.T, net *testnet.Sim, _ *collections.Lock, lease *collections.Lease) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_ = lease.Release(ctx)
			net.Close(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				locks := openLocks(t, net.Net)
				lease := mustAcquire(t, locks[0])
				waits := make(chan error, 1)
				waits <- collections.ErrClosed
				if !strings.HasPrefix(name, "Release") { // a caller is waiting when the lock is closed
					<-waits
					go func() {
						_, err := locks[0].Acquire(t.Context())
						waits <- err
					}()
				}
				time.Sleep(time.Second)
				start := time.Now()
				stop(t, net, locks[0], lease)
				next := mustAcquire(t, locks[1])
				if took := time.Since(start); took > 500*time.Millisecond {
					t.Errorf("the next holder waited for %v", took)
				}
				if next.Token() <= lease.Token() {
					t.Errorf("token %d after %d", next.Token(), lease.Token())
				}
				if err := <-waits; !errors.Is(err, collections.ErrClosed) {
					t.Errorf("the waiting caller got %v, want ErrClosed", err)
				}
			})
		})
	}
}

// A caller that times out at any moment leaves the lock free, even if it was just granted.
func TestAcquireTimeoutLeavesLockFree(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openLocks(t, net.Net)
		mustRelease(t, mustAcquire(t, locks[0]))
		net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		for timeout := time.Millisecond; timeout < 100*time.Millisecond; timeout += 3 * time.Millisecond {
			for i := range locks {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				lease, err := locks[i].Acquire(ctx)
				cancel()
				if err == nil {
					mustRelease(t, lease)
				}
				start := time.Now()
				mustRelease(t, mustAcquire(t, locks[(i+1)%3]))
				if took := time.Since(start); took > time.Second {
					t.Errorf("after a timeout of %v (%v), the next holder waited for %v", timeout, err, took)
				}
			}
		}
	})
}

// The lock stays exclusive while a member does not support the wait queue.
func TestLockWithOlderMember(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		joinAsV2(t, net.Node(2), "lock", replica.KindTable, "l")
		locks := []*collections.Lock{openLock(t, net.Node(0), collections.WithGroup(groups.WaitForUpgrade())), openLock(t, net.Node(1))}
		locks[0].RaiseToken(1 << 62)
		var wg sync.WaitGroup
		holders, taken := 0, 0
		for i := range 20 {
			wg.Go(func() {
				lease := mustAcquire(t, locks[i%2])
				holders++
				taken++
				if holders != 1 {
					t.Errorf("%d holders", holders)
				}
				time.Sleep(10 * time.Millisecond)
				holders--
				mustRelease(t, lease)
			})
		}
		wg.Wait()
		if taken != 20 {
			t.Errorf("%d of 20 callers had the lock", taken)
		}
		if lease, ok, err := locks[0].TryAcquire(t.Context()); !ok || err != nil {
			t.Error(ok, err)
		} else {
			mustRelease(t, lease)
		}
	})
}

// RaiseToken keeps tokens increasing when the resource has seen a token from a clock that was ahead.
func TestRaiseToken(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net)
		lease := mustAcquire(t, locks[0])
		seen := lease.Token() + uint64(time.Hour) // issued by a clock that was ahead
		mustRelease(t, lease)
		locks[1].RaiseToken(seen)
		for _, l := range []*collections.Lock{locks[1], locks[0]} {
			next := mustAcquire(t, l)
			if next.Token() <= seen {
				t.Errorf("token %d after %d", next.Token(), seen)
			}
			seen = next.Token()
			mustRelease(t, next)
		}
	})
}

// A node that shuts down releases its lock soon after its function handlers return, even if they use the whole shutdown
// timeout.
func TestNodeClosesWithLockAndFunction(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		locks := openLocks(t, net, collections.LeaseTime(time.Minute))
		mustAcquire(t, locks[0])
		running := make(chan struct{})
		if _, err := functions.Serve(net.Node(0), "f", func(ctx context.Context, _ string) (string, error) {
			close(running)
			<-ctx.Done()
			return "", ctx.Err()
		}); err != nil {
			t.Fatal(err)
		}
		c, err := functions.NewCaller[string, string](net.Node(1), "f")
		if err != nil {
			t.Fatal(err)
		}
		go c.Call(t.Context(), "x")
		<-running
		start := time.Now()
		var closing sync.WaitGroup
		closing.Go(func() { net.Close(0) })
		defer closing.Wait()
		mustAcquire(t, locks[1])
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the lock is free after %v", took)
		}
	})
}
