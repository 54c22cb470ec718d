package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Tx is a transaction on a [Map]; see [Map.Tx]. It must not be used concurrently, or after the transaction's function
// has returned.
type Tx[K comparable, V any] struct{ m *Map[K, V] }

// Tx runs do as an optimistic transaction over several entries. The writes are applied atomically, and only if no entry
// that do has read has changed in the meantime. After a conflict, Tx calls do again with the new state, so do must have
// no side effects. If do returns an error, nothing is written, and Tx returns an error that wraps it and
// [ErrNotApplied]. The entries that a transaction reads and writes are limited to 4 MiB together.
//
// A write to another collection inside do is not part of the transaction. It takes effect immediately, also if the
// transaction fails, and again with each call of do. To change two collections, use a [Step] for each in a handler.
//
//	_, err := accounts.Tx(ctx, func(tx *collections.Tx[string, int]) error {
//		a, _ := tx.Get("alice")
//		b, _ := tx.Get("bob")
//		if a < 10 {
//			return errInsufficientFunds
//		}
//		tx.Put("alice", a-10)
//		tx.Put("bob", b+10)
//		return nil
//	})
func (m *Map[K, V]) Tx(ctx context.Context, do func(*Tx[K, V]) error) (Version, error) {
	return m.local.Transact(ctx, func(_ context.Context, c member.Handle, jobs jobqueue.Queue) error {
		return do(&Tx[K, V]{&Map[K, V]{MapReader[K, V]{replicaHandle(c, jobs)}}})
	})
}

// Get returns the value of a key, including the writes of this transaction. It returns false if the key is missing.
func (tx *Tx[K, V]) Get(key K) (V, bool) { return tx.m.Get(key) }

// Has reports whether the map contains a key, including the writes of this transaction.
func (tx *Tx[K, V]) Has(key K) bool { return tx.m.Has(key) }

// Len returns the number of entries, including the writes of this transaction. The transaction then depends on the
// whole map, so any concurrent change causes a retry.
func (tx *Tx[K, V]) Len() int { return tx.m.Len() }

// Put sets the value of a key. If the key or value cannot be encoded, the transaction is aborted.
func (tx *Tx[K, V]) Put(key K, value V, opts ...PutOption) {
	tx.m.core.(member.Txn).Put(engine.Request{Act: replica.Put, Key: &key, Value: &value, TTL: ttlOf(opts)})
}

// Delete removes a key if it exists.
func (tx *Tx[K, V]) Delete(key K) {
	tx.m.core.(member.Txn).Put(engine.Request{Act: replica.Delete, Key: &key})
}

// Tx runs do as an optimistic transaction over several elements, like [Map.Tx].
//
// do receives a handle to the set that reflects the writes of the transaction. It may call any method of that handle,
// from one goroutine and until it returns. The outcomes of those calls have Version zero. A failed write aborts the
// transaction, even if do ignores the error. Writes to the set through other handles fail if they use the context that
// do receives. This check covers only the innermost transaction: the context of a nested transaction on another
// collection does not detect such writes.
//
// do may be called several times, so it must have no side effects. A write to another collection inside do is not part
// of the transaction, even if it uses the context that do receives; see [Map.Tx].
func (s *Set[T]) Tx(ctx context.Context, do func(ctx context.Context, tx *Set[T]) error) (Version, error) {
	return s.local.Transact(ctx, func(ctx context.Context, c member.Handle, jobs jobqueue.Queue) error {
		return do(ctx, &Set[T]{SetReader[T]{replicaHandle(c, jobs)}})
	})
}

// Tx runs do as an optimistic transaction over several elements, like [Set.Tx]. Any concurrent change of the list
// causes a retry. A write to another collection inside do is not part of the transaction.
//
//	_, err := jobs.Tx(ctx, func(ctx context.Context, tx *collections.Vec[string]) error {
//		job, err := tx.PopFront(ctx)
//		if err != nil || !job.OK {
//			return err
//		}
//		_, err = tx.PushBack(ctx, job.Value)
//		return err
//	})
func (v *Vec[T]) Tx(ctx context.Context, do func(ctx context.Context, tx *Vec[T]) error) (Version, error) {
	return v.local.Transact(ctx, func(ctx context.Context, c member.Handle, jobs jobqueue.Queue) error {
		return do(ctx, &Vec[T]{VecReader[T]{replicaHandle(c, jobs)}})
	})
}

// Tx runs do as an optimistic transaction over several entries, like [Set.Tx]. Any concurrent change of the queue
// causes a retry. A write to another collection inside do is not part of the transaction.
func (q *PriorityQueue[P, K, V]) Tx(ctx context.Context, do func(ctx context.Context, tx *PriorityQueue[P, K, V]) error) (Version, error) {
	return q.local.Transact(ctx, func(ctx context.Context, c member.Handle, jobs jobqueue.Queue) error {
		return do(ctx, &PriorityQueue[P, K, V]{PriorityQueueReader[P, K, V]{replicaHandle(c, jobs)}})
	})
}
