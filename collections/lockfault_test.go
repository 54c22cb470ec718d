package collections_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// A caller must not wait for the expiry of a grant that was made to itself.
func TestAcquireRecoversALostGrant(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		server := mustOpen[*collections.KeyedLock](t)(collections.NewKeyedLock(net.Node(0), "l"))
		worker := mustOpen[*collections.KeyedLock](t)(collections.NewKeyedLock(net.Node(1), "l", collections.Observer(), collections.LeaseTime(time.Hour)))
		mustRelease(t, mustAcquireKey(t, worker, "a"))
		net.CutOneWay(0, 1)
		time.AfterFunc(15*time.Second, func() { net.Reset(0, 1); net.Heal() })
		lease := mustAcquireKey(t, worker, "a")
		if _, ok, err := server.TryAcquire(t.Context(), "a"); ok || err != nil {
			t.Errorf("TryAcquire of a held key returned %v, %v", ok, err)
		}
		mustRelease(t, lease)
	})
}

func TestReleaseAfterALostDetachResponse(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 1)
		mustDetach(t, mustAcquireKey(t, locks[1], "other"), time.Hour) // declares the type of detached leases
		lease := mustAcquireKey(t, locks[1], "a")
		net.CutOneWay(0, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lease.Detach(ctx, time.Hour); !errors.Is(err, collections.ErrOutcomeUnknown) {
			t.Fatalf("Detach returned %v", err)
		}
		net.Heal()
		mustRelease(t, lease)
		mustAcquireKey(t, locks[0], "a")
	})
}

func TestAcquireReturnsAtItsDeadlineDuringAnOutage(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 1)
		net.Isolate(1)
		for range 3 { // the first calls start before the node has noticed the outage
			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			_, err := locks[1].Acquire(ctx, "a")
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Acquire returned %v", err)
			}
		}
	})
}

// An abandoned turn that stays in the wait queue of its key blocks later callers on the same handle forever.
func TestManyKeysAbandonedDuringOutage(t *testing.T) {
	tier.Need(t, tier.CI, "it starts thousands of callers")
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		locks := openKeyedLocks(t, net, 1)
		busy, last := mustAcquireKey(t, locks[0], "busy"), mustAcquireKey(t, locks[0], "last")
		var callers sync.WaitGroup
		wait := func(key string, d time.Duration) {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				if _, err := locks[1].Acquire(ctx, key); err == nil {
					t.Errorf("acquired the held key %q", key)
				}
			})
		}
		for range 4100 {
			wait("busy", time.Second)
		}
		wait("last", 2*time.Second)
		time.Sleep(900 * time.Millisecond)
		net.Isolate(1)
		callers.Wait()
		mustRelease(t, busy)
		mustRelease(t, last)
		net.Heal()
		mustAcquireKey(t, locks[1], "last")
		mustAcquireKey(t, locks[1], "busy")
	})
}
