package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// The compiler instantiates a generic type for each combination of type arguments and in each package that uses it,
// together with all generic types reachable from its fields and signatures. To keep compile time and binaries small,
// the generic code of this package only converts keys and values to pointers. Untyped code does all other work, and
// the generic code sees it only through the interfaces of the internal packages. The same applies to the signatures of
// all methods of a type that other packages can reach, including unexported methods. A test in internal/arch checks the
// result. Functions that return a closure are not inlined, because each caller and each promoted method would contain a
// copy of the closure.

// open joins the group of a collection. It does not wait for other nodes.
func open[K comparable, V any](net *mosaik.Network, k engine.Kind, name string, reader bool, opts []Option) (*handle, error) {
	return openHandle(net, k, name, reader, typePairOf[K, V]{}, nil, opts)
}

// bufferWith returns a pooled entry buffer that holds key. The caller must clear the buffer and return it to the pool.
func bufferWith[K comparable, V any](h *handle, key K) *coding.EntryBufferOf[K, V] {
	s, _ := h.buffers.Get().(*coding.EntryBufferOf[K, V])
	if s == nil {
		s = new(coding.EntryBufferOf[K, V])
		s.Query = s
	}
	s.Key = key
	return s
}

// get returns the value of a key, unless the key is missing or has expired.
func get[K comparable, V any](h *handle, key K) (v V, ok bool) {
	s := bufferWith[K, V](h, key)
	s.KeyOnly = false
	ok = h.local.Get(&s.Lookup)
	if ok {
		v = s.Value
	}
	s.Clear()
	h.buffers.Put(s)
	return v, ok
}

// scan returns the rows of a table in a range, in key order. It skips rows that K and V cannot decode.
//
//go:noinline
func scan[K comparable, V any](h *handle, keys coding.KeyRange) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		h.local.Scan(keys, func(r *engine.Row) bool {
			var k K
			var v V
			return !r.Read(&k, nil, &v) || yield(k, v)
		})
	}
}

// watch implements Watch; see [MapReader.Watch].
//
//go:noinline
func watch[K comparable, V any](ctx context.Context, h *handle, from Version) iter.Seq[Change[K, V]] {
	return func(yield func(Change[K, V]) bool) {
		h.core.Watch(ctx, from, func(e *engine.Event) bool {
			change, ok := decodeChange[K, V](e)
			return !ok || yield(change)
		})
	}
}

// decodeChange decodes a change. It returns false if the change must be skipped.
func decodeChange[K comparable, V any](e *engine.Event) (Change[K, V], bool) {
	out := Change[K, V]{At: e.At, Version: e.Version, Resume: e.Resume}
	ok := e.Read(&out.Key, &out.New, &out.Old)
	out.Kind = Reset + ChangeKind(e.Kind)
	return out, ok
}

// withValue returns an outcome with a value.
func withValue[V any](o engine.Outcome, value V) Outcome[V] {
	return Outcome[V]{Value: value, OK: o.OK, Version: o.Version, Evicted: o.Evicted, EvictedKey: JSON(o.EvictedKey), Duplicate: o.Duplicate}
}

// counted converts the result of a write that counts rows.
func counted(o engine.Outcome, err error) (Outcome[int], error) { return withValue(o, o.Value), err }

// write executes an operation and decodes the value of its result into Outcome.Value.
func write[V any](ctx context.Context, h *handle, r engine.Request) (Outcome[V], error) {
	var value V
	out, err := h.core.Write(ctx, r, &value)
	return withValue(out, value), err
}

// writeIf executes an operation if a condition holds; see engine.Handle. On success, Outcome.Value is written; otherwise it is
// the existing value.
func writeIf[V any](ctx context.Context, h *handle, old any, r engine.Request, written V) (Outcome[V], error) {
	var value V
	out, err := h.core.WriteIf(ctx, old, r, &value)
	return conditionalOutcome(ctx, out, value, written), err
}

// conditionalOutcome returns the outcome of a write with a condition. The retry of a step receives the value of the first attempt.
func conditionalOutcome[V any](ctx context.Context, out engine.Outcome, received, written V) Outcome[V] {
	if !out.OK || out.Duplicate && engine.IsStep(ctx) {
		return withValue(out, received)
	}
	return withValue(out, written)
}

// writeKeys applies an action to the rows with the given keys.
func writeKeys[K any](ctx context.Context, h *handle, act replica.Action, keys []K) (Outcome[int], error) {
	return counted(h.core.WriteMany(ctx, act, func(yield func(engine.Request) bool) {
		for i := range keys {
			if !yield(engine.Request{Act: act, Key: &keys[i]}) {
				return
			}
		}
	}))
}

// update replaces the value of a row with the result of change.
func update[V any](ctx context.Context, h *handle, key any, change func(V, bool) (V, bool)) (Outcome[V], error) {
	var oldValue, newValue V
	out, err := h.core.Update(ctx, key, engine.UpdateFunc{OldValue: &oldValue, NewValue: &newValue, Call: func(had bool) (keep bool) {
		newValue, keep = change(oldValue, had)
		return keep
	}})
	if err != nil {
		return Outcome[V]{}, err
	}
	return withValue(out, newValue), nil
}

// keysOf returns the first element of each pair.
//
//go:noinline
func keysOf[K, V any](pairs iter.Seq2[K, V]) iter.Seq[K] {
	return func(yield func(K) bool) {
		for k := range pairs {
			if !yield(k) {
				return
			}
		}
	}
}

// typePairOf describes the Go types of keys and values to the untyped code.
type typePairOf[K comparable, V any] = coding.PairOf[K, V, JSON]

// priorityPairOf describes the Go type of a queue's priorities to the untyped code.
type priorityPairOf[P comparable] = coding.PriorityPairOf[P, empty, JSON]

// Version is a position in the history of a collection. Every write increases it, including writes that change nothing.
type Version = groups.Index

// Outcome is the result of a write. Each write method documents the meaning of Value and OK. Reads reflect the write
// from Version on; see [When.Reaches].
type Outcome[T any] struct {
	Value   T
	OK      bool
	Version Version

	// Evicted reports that a full [Bounded] queue did not keep an entry that the write pushed.
	Evicted bool
	// EvictedKey is the key of the entry that a full [Bounded] queue has evicted, which may be the pushed entry, or the last such key
	// if there are several. It is empty if nothing was evicted, and if the response is that of a repeated write.
	EvictedKey JSON

	// Duplicate reports that the write was not applied, because an earlier attempt with the same identity was; see
	// [Step], [WithIdempotencyKey] and [WithSequence]. That attempt may be one that a client has made for this call.
	Duplicate bool
}

// JSON is a key, a priority or a value in JSON form, for programs that do not have the Go types of a collection:
//
//	prices, err := collections.NewMap[collections.JSON, collections.JSON](net, "prices")
//	prices.Put(ctx, `"BTC"`, `64000`)
//
// Either all type arguments of a handle are JSON, or none is. A node can have both JSON handles and typed handles to
// one collection, and the JSON handles need no second copy of the values. codec.JSON documents the format. Writes fail
// with [ErrNotApplied] until a program with Go types has opened the collection for writing and the group has committed
// those types. A replica waits for that commit while the typed handle is open on its node.
//
// JSON handles open collections of any type. To create a collection whose values can be any JSON, use the value type
// any; see docs/reference/types.md.
//
// A handle reads all versions of the value type. It writes the version that was the latest at the time of its first
// write. To write the fields of a later version, open a new handle.
type JSON string
