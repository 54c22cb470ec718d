package collections

import (
	"cmp"
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Entry is an entry of a [PriorityQueue].
type Entry[P cmp.Ordered, K comparable, V any] struct {
	Priority P
	Key      K
	Value    V
}

// PriorityQueueReader is a read-only handle to a replicated priority queue; see [MapReader].
type PriorityQueueReader[P cmp.Ordered, K comparable, V any] struct{ *handle }

// PriorityQueue is a replicated priority queue that this node reads and writes. Entries can be popped from both ends
// and looked up by key. Entries of equal priority are in FIFO order.
//
// To use it as a job queue, see package jobs, or [PriorityQueue.Enqueue] and [PriorityQueue.RunPool]. Reads show all
// entries, while PopMin and PopMax skip jobs that are taken, delayed or failed.
//
// The queue applies its [JobPolicy] to all workers. A job that replaces a taken job is delayed until the old job is settled or its
// lease expires.
type PriorityQueue[P cmp.Ordered, K comparable, V any] struct{ PriorityQueueReader[P, K, V] }

// NewPriorityQueue opens the queue with this name for reading and writing; see [NewMap]. [Bounded] limits its
// length.
func NewPriorityQueue[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*PriorityQueue[P, K, V], error) {
	r, err := openQueue[P, K, V](net, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &PriorityQueue[P, K, V]{*r}, nil
}

// NewPriorityQueueReader opens the queue with this name for reading; see [NewMapReader].
func NewPriorityQueueReader[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*PriorityQueueReader[P, K, V], error) {
	return openQueue[P, K, V](net, name, true, opts)
}

func openQueue[P cmp.Ordered, K comparable, V any](net *mosaik.Network, name string, reader bool, opts []Option) (*PriorityQueueReader[P, K, V], error) {
	c, err := openHandle(net, engine.KindQueue, name, reader, typePairOf[K, V]{}, priorityPairOf[P]{}, opts)
	if err != nil {
		return nil, err
	}
	return &PriorityQueueReader[P, K, V]{c}, nil
}

// entry decodes a row. It returns false if x is nil or cannot be decoded with the handle's types.
func (r *PriorityQueueReader[P, K, V]) entry(x *engine.Row) (e Entry[P, K, V], ok bool) {
	ok = x != nil && x.Read(&e.Key, &e.Priority, &e.Value)
	return e, ok
}

// Get returns the value of a key. It returns false if the key is missing.
func (r *PriorityQueueReader[P, K, V]) Get(key K) (V, bool) {
	e, ok := r.entry(r.local.Entry(&key))
	return e.Value, ok
}

// Has reports whether the queue contains a key.
func (r *PriorityQueueReader[P, K, V]) Has(key K) bool {
	_, ok := r.entry(r.local.Entry(&key))
	return ok
}

// Priority returns the priority of a key. It returns false if the key is missing.
func (r *PriorityQueueReader[P, K, V]) Priority(key K) (P, bool) {
	e, ok := r.entry(r.local.Entry(&key))
	return e.Priority, ok
}

// Min returns the oldest entry of the lowest priority. It returns false if the queue is empty.
func (r *PriorityQueueReader[P, K, V]) Min() (Entry[P, K, V], bool) {
	return r.entry(r.local.Peek(false))
}

// Max returns the oldest entry of the highest priority. It returns false if the queue is empty.
func (r *PriorityQueueReader[P, K, V]) Max() (Entry[P, K, V], bool) {
	return r.entry(r.local.Peek(true))
}

// Ascend returns the entries from the lowest priority to the highest, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Ascend() iter.Seq[Entry[P, K, V]] {
	return r.all(false)
}

// Descend returns the entries from the highest priority to the lowest, as of the start of the loop.
func (r *PriorityQueueReader[P, K, V]) Descend() iter.Seq[Entry[P, K, V]] {
	return r.all(true)
}

//go:noinline
func (r *PriorityQueueReader[P, K, V]) all(descending bool) iter.Seq[Entry[P, K, V]] {
	return func(yield func(Entry[P, K, V]) bool) {
		r.local.Queue(descending, func(x *engine.Row) bool {
			e, ok := r.entry(x)
			return !ok || yield(e)
		})
	}
}

// Watch returns the changes after a version; see [MapReader.Watch]. New and Old are whole entries.
//
//go:noinline
func (r *PriorityQueueReader[P, K, V]) Watch(ctx context.Context, from Version) iter.Seq[Change[K, Entry[P, K, V]]] {
	return func(yield func(Change[K, Entry[P, K, V]]) bool) {
		r.core.Watch(ctx, from, func(e *engine.Event) bool {
			change, ok := decodeQueueChange[P, K, V](e)
			return !ok || yield(change)
		})
	}
}

// decodeQueueChange is decodeChange for a queue.
func decodeQueueChange[P cmp.Ordered, K comparable, V any](e *engine.Event) (Change[K, Entry[P, K, V]], bool) {
	out := Change[K, Entry[P, K, V]]{At: e.At, Version: e.Version, Resume: e.Resume}
	if !e.Read(&out.Key, &out.New.Value, &out.Old.Value) {
		return out, false
	}
	out.Kind = Reset + ChangeKind(e.Kind)
	if out.Kind == Put && e.New.Read(nil, &out.New.Priority, nil) {
		out.New.Key = out.Key
	} else if out.Kind == Put && e.ReportsErr && e.Err == nil {
		e.Err = e.New.Decode(nil, &out.New.Priority, nil)
	}
	if e.Old.Type != "" && e.Old.Read(nil, &out.Old.Priority, nil) {
		out.Old.Key = out.Key
	}
	return out, true
}

// Push adds an entry, or replaces the priority and value of an existing key. Outcome.Value is the previous value, and
// OK reports whether the key existed.
//
// A full [Bounded] queue keeps its best entries: it evicts the newest waiting entry of the lowest priority, whose key is in
// Outcome.EvictedKey. Outcome.Evicted is set if it does not keep the new entry. If all entries of the full queue are taken or
// failed jobs, Push also fails with [ErrQueueFull]. [PriorityQueue.Enqueue] never evicts an entry.
func (q *PriorityQueue[P, K, V]) Push(ctx context.Context, priority P, key K, value V) (Outcome[V], error) {
	return q.push(ctx, engine.Request{Act: replica.Push, Priority: &priority, Key: &key, Value: &value})
}

func (q *PriorityQueue[P, K, V]) push(ctx context.Context, r engine.Request) (Outcome[V], error) {
	var previous V
	out, err := q.core.Push(ctx, r, &previous)
	return withValue(out, previous), err
}

// PushAll pushes entries in order and in batches, like [Map.PutAll]. Outcome.Value is the number of new keys. Evicted
// is set if a full [Bounded] queue had no room for some entry. If all entries of the queue are taken or failed jobs,
// PushAll also fails with [ErrQueueFull].
func (q *PriorityQueue[P, K, V]) PushAll(ctx context.Context, entries ...Entry[P, K, V]) (Outcome[int], error) {
	return counted(q.core.WriteMany(ctx, replica.Push, func(yield func(engine.Request) bool) {
		for i := range entries {
			e := &entries[i]
			if !yield(engine.Request{Act: replica.Push, Priority: &e.Priority, Key: &e.Key, Value: &e.Value}) {
				return
			}
		}
	}))
}

// PopMin removes the oldest ready entry of the lowest priority and returns it in Outcome.Value. OK reports whether such
// an entry existed. No two calls return the same entry. If another version of the program wrote a value that V cannot
// hold, the entry stays in the queue and the error wraps [ErrTypeMismatch]; see "Pops" in docs/reference/collections.md.
func (q *PriorityQueue[P, K, V]) PopMin(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.pop(ctx, replica.PopMin)
}

// PopMax is like [PriorityQueue.PopMin] for the highest priority.
func (q *PriorityQueue[P, K, V]) PopMax(ctx context.Context) (Outcome[Entry[P, K, V]], error) {
	return q.pop(ctx, replica.PopMax)
}

func (q *PriorityQueue[P, K, V]) pop(ctx context.Context, act replica.Action) (Outcome[Entry[P, K, V]], error) {
	x, out, err := q.core.Pop(ctx, act)
	entry, _ := q.entry(x)
	return withValue(out, entry), err
}

// Remove removes the entry with a key. Outcome.Value is the removed value, and OK reports whether the key existed.
func (q *PriorityQueue[P, K, V]) Remove(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, q.handle, engine.Request{Act: replica.Delete, Key: &key})
}

// RemoveMany removes entries by key in batches, like [Map.PutAll]. It ignores missing keys. Outcome.Value is the number
// of removed entries.
func (q *PriorityQueue[P, K, V]) RemoveMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return writeKeys(ctx, q.handle, replica.Delete, keys)
}

// SetPriority changes the priority of a key. OK reports whether the key exists.
func (q *PriorityQueue[P, K, V]) SetPriority(ctx context.Context, key K, priority P) (Outcome[V], error) {
	return write[V](ctx, q.handle, engine.Request{Act: replica.SetPriority, Key: &key, Priority: &priority})
}

// SetValue changes the value of a key and keeps its priority. Outcome.Value is the previous value, and OK reports
// whether the key exists.
func (q *PriorityQueue[P, K, V]) SetValue(ctx context.Context, key K, value V) (Outcome[V], error) {
	return write[V](ctx, q.handle, engine.Request{Act: replica.SetValue, Key: &key, Value: &value})
}

// CompareAndSwap replaces the value of a key if it equals old, and keeps its priority. OK reports whether it did; if
// not, Outcome.Value is the existing value, or the zero value if the key is missing.
func (q *PriorityQueue[P, K, V]) CompareAndSwap(ctx context.Context, key K, old, new V) (Outcome[V], error) {
	return writeIf(ctx, q.handle, &old, engine.Request{Act: replica.SetValue, Key: &key, Value: &new}, new)
}

// CompareAndRemove removes the entry with a key if its value equals old. OK reports whether it did; if not,
// Outcome.Value is the existing value, or the zero value if the key is missing.
func (q *PriorityQueue[P, K, V]) CompareAndRemove(ctx context.Context, key K, old V) (Outcome[V], error) {
	return writeIf(ctx, q.handle, &old, engine.Request{Act: replica.Delete, Key: &key}, old)
}

// RemoveRange removes the entries with lo <= priority <= hi. Outcome.Value is the number of removed entries.
func (q *PriorityQueue[P, K, V]) RemoveRange(ctx context.Context, lo, hi P) (Outcome[int], error) {
	return counted(q.core.RemoveRange(ctx, &lo, &hi, false))
}

// RemoveBelow removes the entries with a priority below p. Outcome.Value is the number of removed entries.
func (q *PriorityQueue[P, K, V]) RemoveBelow(ctx context.Context, p P) (Outcome[int], error) {
	return counted(q.core.RemoveRange(ctx, nil, &p, true))
}

// RemoveAbove removes the entries with a priority above p. Outcome.Value is the number of removed entries.
func (q *PriorityQueue[P, K, V]) RemoveAbove(ctx context.Context, p P) (Outcome[int], error) {
	return counted(q.core.RemoveRange(ctx, &p, nil, true))
}

// Clear removes all entries. Outcome.Value is the number of removed entries.
func (q *PriorityQueue[P, K, V]) Clear(ctx context.Context) (Outcome[int], error) {
	return counted(q.core.Count(ctx, engine.Request{Act: replica.Clear}))
}

// Import adds the elements written by Export; see [Map.Import]. Failed jobs stay failed, and delayed jobs keep their
// due time. A taken job is delayed until its lease expires. Attempt counts are not imported: a failed job has one
// attempt, and other jobs have none.
//
// An imported job is new work, and would repeat its steps; see [Step]. Import therefore writes nothing and fails with [ErrNotApplied] if
// the export has a job that may have made steps.
//
// Import evicts nothing. If a [Bounded] queue has no room for a batch, Import fails with [ErrQueueFull].
func (q *PriorityQueue[P, K, V]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return counted(q.core.ImportLines(ctx, r))
}
