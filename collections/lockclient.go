package collections

import (
	"context"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/locks"
	"github.com/mosaik-go/mosaik/collections/internal/traced"
)

// LockClient acquires a [Lock] without holding a replica; see [MapClient]. Its leases stay valid when the member that it
// uses fails, and its callers keep their places in the wait queue.
type LockClient struct {
	*clientHandle
	writer Lock
}

// NewLockClient returns a client of the lock with this name; see [NewMapClient]. [LeaseTime] applies to its leases.
func NewLockClient(net *mosaik.Network, name string, opts ...Option) (*LockClient, error) {
	h, l, err := openLockClient(net, engine.KindLock, name, typePairOf[empty, LockHolding]{}, opts)
	if err != nil {
		return nil, err
	}
	return &LockClient{h, Lock{l}}, nil
}

func openLockClient(net *mosaik.Network, k engine.Kind, name string, pair coding.Pair, opts []Option) (*clientHandle, lockHandle, error) {
	cl, o, err := connect(net, k, name, pair, nil, opts)
	if err != nil {
		return nil, lockHandle{}, err
	}
	return clientHandleOf(cl, nil), lockHandle{lock: traced.Lock(cl.Collection, locks.New(cl.Collection, o.Lease, newHolding))}, nil
}

// Holder returns the name of the node that holds the lock. It returns false if the lock is free.
func (l *LockClient) Holder(ctx context.Context) (string, bool, error) {
	out, err := fetchValue[LockHolding](ctx, l.core, client.RowQuery{})
	return out.Value.Holder, out.OK, err
}

// Watch returns the changes after a version; see [Lock.Watch] and [MapClient.Watch].
func (l *LockClient) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, LockHolding]] {
	return watch[empty, LockHolding](ctx, &handle{core: l.core}, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (l *LockClient) Changes(ctx context.Context, from Version) iter.Seq2[Change[struct{}, LockHolding], error] {
	return readChanges(ctx, l.core, from, decodeChange[empty, LockHolding])
}

// AcquireLease acquires the lock for the bearer of the returned token, and waits up to wait for its turn. It returns false if
// the lock is not available by then. The result is a detached lease (see [Lease.Detach]) that starts during the call and is
// not renewed. [LeaseToken.FencingToken] returns its fencing token.
//
// Only ctx limits the wait for the end of a grace period (see [Lock]), which lasts at least as long as lease.
//
// If the call is repeated with the same idempotency key (see [WithIdempotencyKey]), on any node, it returns the same token
// and restarts the lease. It fails with [ErrLost] if that lease has expired or was released in the meantime.
func (l *LockClient) AcquireLease(ctx context.Context, lease, wait time.Duration) (LeaseToken, bool, error) {
	token, err := l.writer.lock.AcquireLease(ctx, "", lease, wait)
	return LeaseToken(token), token != "", err
}

// Acquire is [Lock.Acquire].
func (l *LockClient) Acquire(ctx context.Context) (*Lease, error) {
	return l.writer.Acquire(ctx)
}

// TryAcquire is [Lock.TryAcquire].
func (l *LockClient) TryAcquire(ctx context.Context) (*Lease, bool, error) {
	return l.writer.TryAcquire(ctx)
}

// ExtendLease is [Lock.ExtendLease].
func (l *LockClient) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return l.writer.ExtendLease(ctx, token, lease)
}

// ReleaseLease is [Lock.ReleaseLease].
func (l *LockClient) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return l.writer.ReleaseLease(ctx, token)
}

// RaiseToken makes later leases receive fencing tokens higher than seen; see [Lock.RaiseToken].
func (l *LockClient) RaiseToken(seen uint64) { l.writer.RaiseToken(seen) }

// Close releases the leases that this client renews, and closes the client; see [Lock.Close].
func (l *LockClient) Close() error { return l.writer.Close() }

// KeyedLockClient acquires the keys of a [KeyedLock] without holding a replica; see [LockClient].
type KeyedLockClient struct {
	*clientHandle
	writer KeyedLock
}

// NewKeyedLockClient returns a client of the keyed lock with this name; see [NewLockClient].
func NewKeyedLockClient(net *mosaik.Network, name string, opts ...Option) (*KeyedLockClient, error) {
	h, l, err := openLockClient(net, engine.KindKeyedLock, name, typePairOf[string, LockHolding]{}, opts)
	if err != nil {
		return nil, err
	}
	return &KeyedLockClient{h, KeyedLock{l}}, nil
}

// Holder returns the name of the node that holds a key. It returns false if the key is free.
func (l *KeyedLockClient) Holder(ctx context.Context, key string) (string, bool, error) {
	out, err := fetchValue[LockHolding](ctx, l.core, client.RowQuery{Key: &key})
	return out.Value.Holder, out.OK, err
}

func decodeHolder(position int, f *client.Fetched) (KeyValue[string, string], error) {
	e, err := decodeKeyValue[string, LockHolding](position, f)
	return KeyValue[string, string]{e.Key, e.Value.Holder}, err
}

// Holders returns the held keys in order, each with the name of its holder, page by page; see [MapClient.All].
func (l *KeyedLockClient) Holders(ctx context.Context) iter.Seq2[KeyValue[string, string], error] {
	return readAll(ctx, l.core, client.PageRequest{}, decodeHolder)
}

// Page returns one page of the held keys, each with the name of its holder.
func (l *KeyedLockClient) Page(ctx context.Context, q PageQuery[string]) (Page[KeyValue[string, string]], error) {
	return readPage(ctx, l.core, q.request(), decodeHolder)
}

// AcquireLease acquires a key for the bearer of the returned token; see [LockClient.AcquireLease].
func (l *KeyedLockClient) AcquireLease(ctx context.Context, key string, lease, wait time.Duration) (LeaseToken, bool, error) {
	encoded, err := l.writer.encodeLockKey(key)
	if err != nil {
		return "", false, err
	}
	token, err := l.writer.lock.AcquireLease(ctx, encoded, lease, wait)
	return LeaseToken(token), token != "", err
}

// Acquire is [KeyedLock.Acquire].
func (l *KeyedLockClient) Acquire(ctx context.Context, key string) (*Lease, error) {
	return l.writer.Acquire(ctx, key)
}

// TryAcquire is [KeyedLock.TryAcquire].
func (l *KeyedLockClient) TryAcquire(ctx context.Context, key string) (*Lease, bool, error) {
	return l.writer.TryAcquire(ctx, key)
}

// ExtendLease is [KeyedLock.ExtendLease].
func (l *KeyedLockClient) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return l.writer.ExtendLease(ctx, token, lease)
}

// ReleaseLease is [KeyedLock.ReleaseLease].
func (l *KeyedLockClient) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return l.writer.ReleaseLease(ctx, token)
}

// RaiseToken makes later leases receive fencing tokens higher than seen; see [Lock.RaiseToken].
func (l *KeyedLockClient) RaiseToken(seen uint64) { l.writer.RaiseToken(seen) }

// Close releases the leases that this client renews, and closes the client; see [Lock.Close].
func (l *KeyedLockClient) Close() error { return l.writer.Close() }
