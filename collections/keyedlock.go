package collections

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// KeyedLock is a set of distributed locks in one collection, such as one lock per order. Each key behaves like a [Lock]:
// it has a FIFO wait queue, renewed leases and increasing fencing tokens. Keys need not be created, and a key that is
// neither held nor awaited takes no memory. The methods are safe for concurrent use.
//
// A key is any valid UTF-8 string of up to 4,096 bytes. Keys are compared exactly.
//
// See docs/guide/locks.md for the manual.
type KeyedLock struct{ lockHandle }

const maxLockKey = 4096

// NewKeyedLock opens the keyed lock with this name. It is unrelated to a [Lock] with the same name.
func NewKeyedLock(net *mosaik.Network, name string, opts ...Option) (*KeyedLock, error) {
	l, err := openLock(net, engine.KindKeyedLock, name, typePairOf[string, LockHolding]{}, opts)
	if err != nil {
		return nil, err
	}
	return &KeyedLock{l}, nil
}

// Acquire waits until the key is free and acquires it; see [Lock.Acquire].
func (l *KeyedLock) Acquire(ctx context.Context, key string) (*Lease, error) {
	return l.acquireKey(ctx, key, true)
}

// TryAcquire acquires the key if it is free and no other caller is waiting for it; see [Lock.TryAcquire].
func (l *KeyedLock) TryAcquire(ctx context.Context, key string) (*Lease, bool, error) {
	e, err := l.acquireKey(ctx, key, false)
	return e, e != nil, err
}

func (l *KeyedLock) acquireKey(ctx context.Context, key string, wait bool) (*Lease, error) {
	encoded, err := l.encodeLockKey(key)
	if err != nil {
		return nil, err
	}
	return l.acquire(ctx, encoded, wait)
}

func (l *KeyedLock) encodeLockKey(key string) (replica.Text, error) {
	if len(key) > maxLockKey {
		return "", fault.NotApplied(fmt.Errorf("the key has %d bytes, and the limit is %d", len(key), maxLockKey))
	}
	return l.lock.EncodeKey(&key)
}

// Holder returns the name of the node that holds a key in the local replica. It returns false if the key is free.
func (l *KeyedLock) Holder(key string) (string, bool) {
	h, ok := get[string, LockHolding](l.handle, key)
	return h.Holder, ok
}

// Holders returns the held keys in order, each with the name of its holder, as of the start of the loop.
func (l *KeyedLock) Holders() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for key, h := range scan[string, LockHolding](l.handle, coding.KeyRange{}) {
			if !yield(key, h.Holder) {
				return
			}
		}
	}
}

// RaiseToken makes later leases of all keys receive fencing tokens higher than seen; see [Lock.RaiseToken].
func (l *KeyedLock) RaiseToken(seen uint64) { l.lock.RaiseToken(seen) }

// ExtendLease extends a detached lease; see [Lock.ExtendLease].
func (l *KeyedLock) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return l.lock.ExtendDetached(ctx, string(token), lease)
}

// ReleaseLease releases a detached lease; see [Lock.ReleaseLease].
func (l *KeyedLock) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return l.lock.ApplyToDetached(ctx, string(token), replica.Delete, 0)
}

// Close releases the keys that this handle holds, and closes the handle; see [Lock.Close].
func (l *KeyedLock) Close() error { return l.lock.CloseLock() }
