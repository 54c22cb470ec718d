package collections

import (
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
