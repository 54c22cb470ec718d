package collections

import (
	"context"
	"time"
)

// PutEphemeral creates an entry that lasts as long as the returned lease. It returns false if the key exists. The node renews the
// lease in the background, without events. The entry is removed when the lease is released, when the handle or the network is
// closed, or a [LeaseTime] after the last renewal.
//
// Use [Map.UpdateEphemeral] to change the value. Any other write that replaces or deletes the entry ends the lease, even if the owner
// makes it. [Lease.Done] is closed before another PutEphemeral of the key succeeds. After a delete, PutEphemeral therefore waits until
// the previous owner has noticed, or until that lease has expired. It also waits during the grace period of a map that may have
// forgotten an owner, under the same conditions as a [Lock].
//
// After [ErrOutcomeUnknown], the entry may exist, but it is never renewed and is released in the background. The encoded key is
// limited to 4,096 bytes, and a node to 10,000 leases per map and lease time. The call ignores steps and idempotency
// keys.
//
// See docs/guide/locks.md for the manual.
func (m *Map[K, V]) PutEphemeral(ctx context.Context, key K, value V) (lease *Lease, ok bool, err error) {
	held, err := m.ephemeral.PutEphemeral(ctx, &key, &value)
	if held == nil {
		return nil, false, err
	}
	return &Lease{held}, true, nil
}

// PutLeased is like [Map.PutEphemeral], but returns a detached lease (see [Lease.Detach]) that starts during the call and is not
// renewed. The duration must be at least 100 ms. After [ErrOutcomeUnknown], the entry may exist for that duration.
//
// If a successful call is repeated with the same idempotency key (see [WithIdempotencyKey]), on any node, it returns the same token
// and restarts the lease, or fails with [ErrLost] if the lease has ended. The call cannot be a [Step].
func (m *Map[K, V]) PutLeased(ctx context.Context, key K, value V, lease time.Duration) (LeaseToken, bool, error) {
	token, err := m.ephemeral.PutLeased(ctx, &key, &value, lease)
	return LeaseToken(token), token != "", err
}

// UpdateEphemeral atomically replaces the value of the entry that belongs to a lease from [Map.PutEphemeral]. The lease and its
// fencing token stay the same, and watchers receive one [Put]. If the lease has ended or was detached, the error wraps [ErrLost].
// After [ErrOutcomeUnknown], the entry has either value, and the call can be repeated.
//
// The call ignores steps and idempotency keys.
func (m *Map[K, V]) UpdateEphemeral(ctx context.Context, lease *Lease, value V) error {
	return m.ephemeral.UpdateEphemeral(ctx, lease.held, &value)
}

// UpdateLeased is like [Map.UpdateEphemeral] for a detached lease, which it does not extend. It accepts an idempotency key, and can
// be a [Step]. If the token is malformed or its lease has ended, the error wraps [ErrLost].
func (m *Map[K, V]) UpdateLeased(ctx context.Context, token LeaseToken, value V) error {
	return m.ephemeral.UpdateLeased(ctx, string(token), &value)
}

// ExtendLease makes the detached lease of an entry expire after the given duration from now, which must be at least 100 ms. If the
// token is malformed or its lease has ended, the error wraps [ErrLost].
func (m *Map[K, V]) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return m.ephemeral.ExtendLease(ctx, string(token), lease)
}

// ReleaseLease removes the entry of a detached lease. It reports the same errors as [Map.ExtendLease]. If another write has ended the
// lease, the call returns [ErrLost], but still frees the key for the next owner.
func (m *Map[K, V]) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return m.ephemeral.ReleaseLease(ctx, string(token))
}

// PutEphemeral creates an entry that lasts as long as the returned lease; see [Map.PutEphemeral].
func (m *MapClient[K, V]) PutEphemeral(ctx context.Context, key K, value V) (lease *Lease, ok bool, err error) {
	return m.writer.PutEphemeral(ctx, key, value)
}

// PutLeased creates an entry with a detached lease; see [Map.PutLeased].
func (m *MapClient[K, V]) PutLeased(ctx context.Context, key K, value V, lease time.Duration) (LeaseToken, bool, error) {
	return m.writer.PutLeased(ctx, key, value, lease)
}

// UpdateEphemeral replaces the value of an entry and keeps its lease; see [Map.UpdateEphemeral].
func (m *MapClient[K, V]) UpdateEphemeral(ctx context.Context, lease *Lease, value V) error {
	return m.writer.UpdateEphemeral(ctx, lease, value)
}

// UpdateLeased replaces the value of an entry and keeps its detached lease; see [Map.UpdateLeased].
func (m *MapClient[K, V]) UpdateLeased(ctx context.Context, token LeaseToken, value V) error {
	return m.writer.UpdateLeased(ctx, token, value)
}

// ExtendLease extends the detached lease of an entry; see [Map.ExtendLease].
func (m *MapClient[K, V]) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	return m.writer.ExtendLease(ctx, token, lease)
}

// ReleaseLease removes the entry of a detached lease; see [Map.ReleaseLease].
func (m *MapClient[K, V]) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return m.writer.ReleaseLease(ctx, token)
}
