package collections

import (
	"cmp"
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Entry is an entry of a [PriorityQueue].
type Entry[P cmp.Ordered, K comparable, V any] struct {
	Priority P
	Key      K
	Value    V
}

// PriorityQueueReader is a read-only handle to a replicated priority queue, see [MapReader].
type PriorityQueueReader[P cmp.Ordered, K comparable, V any] struct{ handle }

// PriorityQueue is a replicated priority queue that this node reads and writes. Entries can be taken from
// both ends, and looked up by key. Entries of equal priority are in the order of their arrival.
//
// To have workers do what is in the queue, take entries as jobs: see [PriorityQueue.Take]. Reads show all entries. The pops
// pass over those that a worker has taken, that are not due, or that were set aside.
type PriorityQueue[P cmp.Ordered, K comparable, V any] struct{ PriorityQueueReader[P, K, V] }

// NewPriorityQueue opens the queue with this name for reading and writing, see [NewMap]. [Bounded] limits its
// length.
func NewPriorityQueue[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*PriorityQueue[P, K, V], error) {
	r, err := openQueue[P, K, V](net, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &PriorityQueue[P, K, V]{*r}, nil
}

// NewPriorityQueueReader opens the queue with this name for reading, see [NewMapReader].
func NewPriorityQueueReader[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*PriorityQueueReader[P, K, V], error) {
	return openQueue[P, K, V](net, name, true, opts)
}

func openQueue[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, reader bool, opts []Option) (*PriorityQueueReader[P, K, V], error) {
	c, err := openHandle(net, kindQueue, name, reader, pairOf[K, V]{}, pairOf[P, one]{}, opts)
	if err != nil {
		return nil, err
	}
	return &PriorityQueueReader[P, K, V]{c}, nil
}

// entry decodes a row. The result is false if there is none, or if it does not fit the types of this program.
func (r *PriorityQueueReader[P, K, V]) entry(x *row) (e Entry[P, K, V], ok bool) {
	ok = x != nil && x.read(&e.Key, &e.Priority, &e.Value)
	return e, ok
}

// Get returns the value of a key. The result is false if the queue does not have the key.
func (r *PriorityQueueReader[P, K, V]) Get(key K) (V, bool) {
	e, ok := r.entry(r.core.entry(&key))
	return e.Value, ok
}

// Has reports whether the queue has a key.
func (r *PriorityQueueReader[P, K, V]) Has(key K) bool {
	_, ok := r.entry(r.core.entry(&key))
	return ok
}

// Priority returns the priority of a key. The result is false if the queue does not have the key.
func (r *PriorityQueueReader[P, K, V]) Priority(key K) (P, bool) {
	e, ok := r.entry(r.core.entry(&key))
	return e.Priority, ok
}

// Min returns the first entry of the lowest priority. The result is false if the queue is empty.
func (r *PriorityQueueReader[P, K, V]) Min() (Entry[P, K, V], bool) {
	return r.entry(r.core.end(false))
}

// Max returns the first entry of the highest priority. The result is false if the queue is empty.
func (r *PriorityQueueReader[P, K, V]) Max() (Entry[P, K, V], bool) {
	return r.entry(r.core.end(true))
}

// Ascend returns the entries from the lowest priority to the highest, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Ascend() iter.Seq[Entry[P, K, V]] {
	return r.all(false)
}

// Descend returns the entries from the highest priority to the lowest, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Descend() iter.Seq[Entry[P, K, V]] {
	return r.all(true)
}

func (r *PriorityQueueReader[P, K, V]) all(descending bool) iter.Seq[Entry[P, K, V]] {
	return func(yield func(Entry[P, K, V]) bool) {
		r.core.queue(descending, func(x *row) bool {
			e, ok := r.entry(x)
			return !ok || yield(e)
		})
	}
}

// Watch returns the changes after a version, see [MapReader.Watch]. New and Old are whole entries.
func (r *PriorityQueueReader[P, K, V]) Watch(ctx context.Context, from Version) iter.Seq[Change[K, Entry[P, K, V]]] {
	return func(yield func(Change[K, Entry[P, K, V]]) bool) {
		r.core.watch(ctx, from, func(e *event) bool {
			out := Change[K, Entry[P, K, V]]{At: e.at, Version: e.version, Resume: e.resume}
			if !e.read(&out.Key, &out.New.Value, &out.Old.Value) {
				return true
			}
			if out.Kind = e.kind; out.Kind == Put && e.now.read(nil, &out.New.Priority, nil) {
				out.New.Key = out.Key
			}
			if e.was.typ != "" && e.was.read(nil, &out.Old.Priority, nil) {
				out.Old.Key = out.Key
			}
			return yield(out)
		})
	}
}

// Push adds an entry, or replaces the priority and the value of an existing key. The outcome has the previous
// value, and OK reports whether there was one.
//
// If a [Bounded] queue is full and does not keep the new entry, Evicted is set in the outcome. If all entries of the full
// queue are taken or failed jobs, Push also fails with [ErrQueueFull].
func (q *PriorityQueue[P, K, V]) Push(ctx context.Context, priority P, key K, value V) (Outcome[V], error) {
	return q.push(ctx, request{act: replica.Push, rank: &priority, key: &key, value: &value})
}

func (q *PriorityQueue[P, K, V]) push(ctx context.Context, r request) (out Outcome[V], err error) {
	pushed, err := q.core.push(ctx, r, &out.Value)
	out.OK, out.Version, out.Evicted = pushed.OK, pushed.Version, pushed.Evicted
	return out, err
}

// PushAll pushes entries, in order and in batches as [Map.PutAll]. The outcome has the number of new keys. Evicted is set
// if a full [Bounded] queue had no room for one of the entries. If all entries of the queue are taken or failed jobs,
// PushAll also fails with [ErrQueueFull].
func (q *PriorityQueue[P, K, V]) PushAll(ctx context.Context, entries ...Entry[P, K, V]) (Outcome[int], error) {
	return q.core.writeMany(ctx, func(yield func(request) bool) {
		for i := range entries {
			e := &entries[i]
			if !yield(request{act: replica.Push, rank: &e.Priority, key: &e.Key, value: &e.Value}) {
				return
			}
		}
	})
}

// PopMin removes the first entry of the lowest priority. The outcome has it, and OK reports whether there was
// one. Each entry is returned by one pop only. If a later version of the program has written an entry that V cannot
// hold, it stays, and the error wraps [ErrTypeMismatch].
func (q *PriorityQueue[P, K, V]) PopMin(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.pop(ctx, replica.PopMin)
}

// PopMax removes the first entry of the highest priority, see [PriorityQueue.PopMin].
func (q *PriorityQueue[P, K, V]) PopMax(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.pop(ctx, replica.PopMax)
}

func (q *PriorityQueue[P, K, V]) pop(ctx context.Context, act replica.Action) (out Outcome[Entry[P, K, V]], err error) {
	x, version, err := q.core.pop(ctx, act)
	out.Value, _ = q.entry(x)
	out.OK, out.Version = x != nil, version
	return out, err
}

// Remove removes the entry of a key. The outcome has the removed value, and OK reports whether there was one.
func (q *PriorityQueue[P, K, V]) Remove(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, q.handle, request{act: replica.Delete, key: &key})
}

// RemoveMany removes the entries of keys, in batches as [Map.PutAll]. It ignores keys that the queue does not
// have. The outcome has the number of removed entries.
func (q *PriorityQueue[P, K, V]) RemoveMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return deleteMany(ctx, q.handle, keys)
}

// SetPriority changes the priority of a key. OK reports whether the queue has the key.
func (q *PriorityQueue[P, K, V]) SetPriority(ctx context.Context, key K, priority P) (Outcome[V], error) {
	return write[V](ctx, q.handle, request{act: replica.Rank, key: &key, rank: &priority})
}

// SetValue changes the value of a key and keeps its priority. The outcome has the previous value, and OK
// reports whether the queue has the key.
func (q *PriorityQueue[P, K, V]) SetValue(ctx context.Context, key K, value V) (Outcome[V], error) {
	return write[V](ctx, q.handle, request{act: replica.Revalue, key: &key, value: &value})
}

// CompareAndSwap replaces the value of a key if it equals old, and keeps its priority. OK reports whether it
// did; if not, the outcome has the existing value, or the zero value if there is none.
func (q *PriorityQueue[P, K, V]) CompareAndSwap(ctx context.Context, key K, old, new V) (Outcome[V], error) {
	return writeIf(ctx, q.handle, &old, request{act: replica.Revalue, key: &key, value: &new}, new)
}

// CompareAndRemove removes the entry of a key if its value equals old. OK reports whether it did; if not, the
// outcome has the existing value, or the zero value if there is none.
func (q *PriorityQueue[P, K, V]) CompareAndRemove(ctx context.Context, key K, old V) (Outcome[V], error) {
	return writeIf(ctx, q.handle, &old, request{act: replica.Delete, key: &key}, old)
}

// RemoveRange removes the entries with lo <= priority <= hi. The outcome has their number.
func (q *PriorityQueue[P, K, V]) RemoveRange(ctx context.Context, lo, hi P) (Outcome[int], error) {
	return q.core.removeRange(ctx, &lo, &hi, false)
}

// RemoveBelow removes the entries with a priority below p. The outcome has their number.
func (q *PriorityQueue[P, K, V]) RemoveBelow(ctx context.Context, p P) (Outcome[int], error) {
	return q.core.removeRange(ctx, nil, &p, true)
}

// RemoveAbove removes the entries with a priority above p. The outcome has their number.
func (q *PriorityQueue[P, K, V]) RemoveAbove(ctx context.Context, p P) (Outcome[int], error) {
	return q.core.removeRange(ctx, &p, nil, true)
}

// Clear removes all entries. The outcome has their number.
func (q *PriorityQueue[P, K, V]) Clear(ctx context.Context) (Outcome[int], error) {
	return q.core.count(ctx, request{act: replica.Clear})
}

// Import adds the elements of an Export, see [Map.Import]. Failed jobs stay failed, and delayed jobs keep their due time.
// A job that was taken is delayed until its lease ends. Attempts are not imported: a failed job has one, others have none.
func (q *PriorityQueue[P, K, V]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return q.core.importLines(ctx, r)
}
