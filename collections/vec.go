package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// VecReader is a read-only handle to a replicated list; see [MapReader]. Its changes have the position in At
// and no Key.
type VecReader[T any] struct{ *handle }

// Vec is a replicated list that this node reads and writes. Positions start at zero. A position refers to the list at
// the time the write is applied, so concurrent writes may have moved the elements since this node read them.
type Vec[T any] struct{ VecReader[T] }

// NewVec opens the list with this name for reading and writing; see [NewMap]. With [Bounded], the list keeps only the
// latest elements.
func NewVec[T any](net *mosaik.Network, name string, opts ...Option) (*Vec[T], error) {
	c, err := open[empty, T](net, engine.KindVec, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &Vec[T]{VecReader[T]{c}}, nil
}

// NewVecReader opens the list with this name for reading; see [NewMapReader].
func NewVecReader[T any](net *mosaik.Network, name string, opts ...Option) (*VecReader[T], error) {
	c, err := open[empty, T](net, engine.KindVec, name, true, opts)
	if err != nil {
		return nil, err
	}
	return &VecReader[T]{c}, nil
}

// Get returns the element at a position. It returns false if the position is out of range.
func (r *VecReader[T]) Get(i int) (v T, ok bool) { return r.value(listIndex(i)) }

// value decodes the element at an index, which may be replica.Last.
func (r *VecReader[T]) value(i uint64) (v T, ok bool) {
	x := r.local.At(i)
	ok = x != nil && x.Read(nil, nil, &v)
	return v, ok
}

// Front returns the first element. It returns false if the list is empty.
func (r *VecReader[T]) Front() (T, bool) { return r.Get(0) }

// Back returns the last element. It returns false if the list is empty.
func (r *VecReader[T]) Back() (v T, ok bool) { return r.value(replica.Last) }

// All returns the positions and elements in order, as of the start of the loop.
//
//go:noinline
func (r *VecReader[T]) All() iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		r.local.List(func(i int, x *engine.Row) bool {
			var v T
			return !x.Read(nil, nil, &v) || yield(i, v)
		})
	}
}

// Index returns the position of the first element that equals v, or false if no element does. Elements are compared by
// their encodings. The search is linear.
func (r *VecReader[T]) Index(v T) (int, bool) { return r.local.Position(&v) }

// Contains reports whether an element equals v; see [VecReader.Index].
func (r *VecReader[T]) Contains(v T) bool {
	_, ok := r.Index(v)
	return ok
}

// Watch returns the changes after a version; see [MapReader.Watch]. They have the position in At and no Key.
func (r VecReader[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return watch[empty, T](ctx, r.handle, from)
}

// listIndex converts a position to the index in an operation. A negative position becomes an index that is out of
// range.
func listIndex(i int) uint64 {
	if i < 0 {
		return replica.Last - 1
	}
	return uint64(i)
}

// put inserts or replaces an element.
func (v *Vec[T]) put(ctx context.Context, act replica.Action, at uint64, x T) (Outcome[T], error) {
	return write[T](ctx, v.handle, engine.Request{Act: act, Index: at, Value: &x})
}

// PushBack adds an element at the end. OK is always true.
func (v *Vec[T]) PushBack(ctx context.Context, x T) (Outcome[T], error) {
	return v.put(ctx, replica.Insert, replica.Last, x)
}

// PushFront adds an element at the front. OK is always true.
func (v *Vec[T]) PushFront(ctx context.Context, x T) (Outcome[T], error) {
	return v.put(ctx, replica.Insert, 0, x)
}

// Insert inserts an element at a position and moves the following elements up by one. If the position is out
// of range, OK is false and the list does not change.
func (v *Vec[T]) Insert(ctx context.Context, i int, x T) (Outcome[T], error) {
	return v.put(ctx, replica.Insert, listIndex(i), x)
}

// Set replaces the element at a position. Outcome.Value is the previous element. If the position is out of range, OK is
// false and the list does not change.
func (v *Vec[T]) Set(ctx context.Context, i int, x T) (Outcome[T], error) {
	return v.put(ctx, replica.Replace, listIndex(i), x)
}

// Extend appends elements in order and in batches, like [Map.PutAll]. Elements of other writers may be inserted between
// two batches. Outcome.Value is the number of added elements.
func (v *Vec[T]) Extend(ctx context.Context, elements ...T) (Outcome[int], error) {
	return counted(v.core.WriteMany(ctx, replica.Insert, func(yield func(engine.Request) bool) {
		for i := range elements {
			if !yield(engine.Request{Act: replica.Insert, Index: replica.Last, Value: &elements[i]}) {
				return
			}
		}
	}))
}

// PopBack removes the last element and returns it in Outcome.Value. OK is false if the list is empty. If another
// version of the program wrote an element that T cannot hold, the element stays in the list and the error wraps
// [ErrTypeMismatch].
func (v *Vec[T]) PopBack(ctx context.Context) (Outcome[T], error) {
	return write[T](ctx, v.handle, engine.Request{Act: replica.Remove, Index: replica.Last})
}

// PopFront is like [Vec.PopBack] for the first element.
func (v *Vec[T]) PopFront(ctx context.Context) (Outcome[T], error) {
	return write[T](ctx, v.handle, engine.Request{Act: replica.Remove})
}

// Remove removes the element at a position and moves the following elements down by one. Outcome.Value is the removed
// element. If the position is out of range, OK is false and the list does not change.
func (v *Vec[T]) Remove(ctx context.Context, i int) (Outcome[T], error) {
	return write[T](ctx, v.handle, engine.Request{Act: replica.Remove, Index: listIndex(i)})
}

// Swap exchanges two elements. If a position is out of range, OK is false and the list does not change.
func (v *Vec[T]) Swap(ctx context.Context, i, j int) (Outcome[T], error) {
	return write[T](ctx, v.handle, engine.Request{Act: replica.Swap, Index: listIndex(i), OtherIndex: listIndex(j)})
}

// Truncate removes all elements from position n on. Outcome.Value is the number of removed elements.
func (v *Vec[T]) Truncate(ctx context.Context, n int) (Outcome[int], error) {
	return counted(v.core.Count(ctx, engine.Request{Act: replica.Truncate, Index: uint64(max(n, 0))}))
}

// Clear removes all elements. Outcome.Value is the number of removed elements.
func (v *Vec[T]) Clear(ctx context.Context) (Outcome[int], error) {
	return counted(v.core.Count(ctx, engine.Request{Act: replica.Clear}))
}

// Import adds the elements of an Export; see [Map.Import].
func (v *Vec[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return counted(v.core.ImportLines(ctx, r))
}
