package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// VecClient reads and writes a [Vec] without holding a replica; see [MapClient].
type VecClient[T any] struct {
	*clientHandle
	writer Vec[T]
}

// NewVecClient returns a client of the list with this name; see [NewMapClient]. [Bounded] applies if this client is the
// first to declare types.
func NewVecClient[T any](net *mosaik.Network, name string, opts ...Option) (*VecClient[T], error) {
	c, w, err := openClientHandle(net, engine.KindVec, name, typePairOf[empty, T]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	return &VecClient[T]{c, Vec[T]{VecReader[T]{w}}}, nil
}

// Get returns the element at a position. It returns false if the position is out of range.
func (v *VecClient[T]) Get(ctx context.Context, i int) (T, bool, error) {
	return found(fetchValue[T](ctx, v.core, client.RowQuery{Selector: exchange.RowByIndex, Index: listIndex(i)}))
}

// Front returns the first element. It returns false if the list is empty.
func (v *VecClient[T]) Front(ctx context.Context) (T, bool, error) { return v.Get(ctx, 0) }

// Back returns the last element. It returns false if the list is empty.
func (v *VecClient[T]) Back(ctx context.Context) (T, bool, error) {
	return found(fetchValue[T](ctx, v.core, client.RowQuery{Selector: exchange.RowByIndex, Index: replica.Last}))
}

func decodePositioned[T any](position int, f *client.Fetched) (e KeyValue[int, T], err error) {
	e.Key, err = position, f.Decode(nil, nil, &e.Value)
	return e, err
}

// Page returns the elements from a position on, each with its position. limit is as in [PageQuery].
func (v *VecClient[T]) Page(ctx context.Context, from, limit int) (Page[KeyValue[int, T]], error) {
	return readPage(ctx, v.core, client.PageRequest{Skip: from, Limit: limit, ListCursor: &clientopt.ListingOf(ctx).ListCursor}, decodePositioned[T])
}

// All returns the elements in order, each with its position at the time of its page. It returns each element that exists
// throughout the loop exactly once, unless Swap moves it, or it fails with [ErrListingAborted]. It omits the elements that are
// appended during the loop. Use Changes from version zero for a snapshot. See [MapClient.All] for other errors.
func (v *VecClient[T]) All(ctx context.Context) iter.Seq2[KeyValue[int, T], error] {
	return readAll(ctx, v.core, client.PageRequest{}, decodePositioned[T])
}

// CompareAndSwap replaces the element at a position if it equals old. OK reports whether it did; if not, Outcome.Value is
// the existing element, or the zero value if the position is out of range. Any concurrent change of the list causes a retry.
func (v *VecClient[T]) CompareAndSwap(ctx context.Context, i int, old, new T) (Outcome[T], error) {
	return v.writeIf(ctx, old, engine.Request{Act: replica.Replace, Index: listIndex(i), Value: &new}, new)
}

// CompareAndRemove removes the element at a position if it equals old; see [VecClient.CompareAndSwap].
func (v *VecClient[T]) CompareAndRemove(ctx context.Context, i int, old T) (Outcome[T], error) {
	return v.writeIf(ctx, old, engine.Request{Act: replica.Remove, Index: listIndex(i)}, old)
}

func (v *VecClient[T]) writeIf(ctx context.Context, old T, r engine.Request, written T) (Outcome[T], error) {
	var value T
	out, err := v.core.WriteAtIf(ctx, &old, r, &value)
	return conditionalOutcome(ctx, out, value, written), err
}

// Watch returns the changes after a version; see [MapClient.Watch]. They have the position in At and no Key.
func (v *VecClient[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return v.writer.Watch(ctx, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (v *VecClient[T]) Changes(ctx context.Context, from Version) iter.Seq2[Change[struct{}, T], error] {
	return readChanges(ctx, v.core, from, decodeChange[empty, T])
}

// PushBack is [Vec.PushBack].
func (v *VecClient[T]) PushBack(ctx context.Context, x T) (Outcome[T], error) {
	return v.writer.PushBack(ctx, x)
}

// PushFront is [Vec.PushFront].
func (v *VecClient[T]) PushFront(ctx context.Context, x T) (Outcome[T], error) {
	return v.writer.PushFront(ctx, x)
}

// Insert is [Vec.Insert].
func (v *VecClient[T]) Insert(ctx context.Context, i int, x T) (Outcome[T], error) {
	return v.writer.Insert(ctx, i, x)
}

// Set is [Vec.Set].
func (v *VecClient[T]) Set(ctx context.Context, i int, x T) (Outcome[T], error) {
	return v.writer.Set(ctx, i, x)
}

// Extend is [Vec.Extend].
func (v *VecClient[T]) Extend(ctx context.Context, elements ...T) (Outcome[int], error) {
	return v.writer.Extend(ctx, elements...)
}

// PopBack is [Vec.PopBack].
func (v *VecClient[T]) PopBack(ctx context.Context) (Outcome[T], error) {
	return v.writer.PopBack(ctx)
}

// PopFront is [Vec.PopFront].
func (v *VecClient[T]) PopFront(ctx context.Context) (Outcome[T], error) {
	return v.writer.PopFront(ctx)
}

// Remove is [Vec.Remove].
func (v *VecClient[T]) Remove(ctx context.Context, i int) (Outcome[T], error) {
	return v.writer.Remove(ctx, i)
}

// Swap is [Vec.Swap].
func (v *VecClient[T]) Swap(ctx context.Context, i, j int) (Outcome[T], error) {
	return v.writer.Swap(ctx, i, j)
}

// Truncate is [Vec.Truncate].
func (v *VecClient[T]) Truncate(ctx context.Context, n int) (Outcome[int], error) {
	return v.writer.Truncate(ctx, n)
}

// Clear is [Vec.Clear].
func (v *VecClient[T]) Clear(ctx context.Context) (Outcome[int], error) {
	return v.writer.Clear(ctx)
}

// Import is [Vec.Import].
func (v *VecClient[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return v.writer.Import(ctx, r)
}
