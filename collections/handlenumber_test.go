package collections

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/testnet"
)

// Two handles of a lock have the same handle number. Closing the waiting handle must not release the other handle's
// lease.
func TestHandleNumberCollision(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := testnet.Simulated(t, 1).Node(0)
		open := func() *Lock {
			l, err := NewLock(node, "l")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			return l
		}
		holder, other := open(), open()
		base := func(l *Lock) *engine.Collection { return l.local.(member.Opened).Base() }
		base(other).Turns.Handle = base(holder).Turns.Handle
		lease, err := holder.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // turns also contain the time, so the two turns differ
		go other.Acquire(t.Context())
		time.Sleep(time.Second)
		other.Close()
		if _, held := holder.Holder(); !held {
			t.Error("the lock is free")
		}
		select {
		case <-lease.Done():
			t.Error("the lease is lost")
		default:
		}
	})
}

// A caller that has the handle number of a crashed waiter responds to its own probes of that waiter.
func TestCrashedWaiterWithTheSameHandleNumber(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		open := func(node int, role Option) *Lock {
			l, err := NewLock(net.Node(node), "l", role)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			l.local.(member.Opened).Base().Turns.Handle = 1
			net.WaitFor("the lock", func() bool { return l.Status().Online })
			return l
		}
		surviving, crashing := open(0, ExpectMembers(1)), open(1, Observer())
		lease, err := surviving.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		go crashing.Acquire(t.Context())
		time.Sleep(time.Second)
		net.Kill(1)
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		if _, err := surviving.Acquire(ctx); err != nil {
			t.Error(err)
		}
	})
}
