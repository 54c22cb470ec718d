package collections

import (
	"cmp"
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// CellClient reads and writes a [Cell] without holding a replica; see [MapClient].
type CellClient[T any] struct {
	*clientHandle
	writer Cell[T]
}

// NewCellClient returns a client of the cell with this name; see [NewMapClient].
func NewCellClient[T any](net *mosaik.Network, name string, opts ...Option) (*CellClient[T], error) {
	c, w, err := openClientHandle(net, engine.KindCell, name, typePairOf[empty, T]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	return &CellClient[T]{c, Cell[T]{CellReader[T]{w}}}, nil
}

// Load returns the value. It returns false if the cell is empty.
func (c *CellClient[T]) Load(ctx context.Context) (T, bool, error) {
	return found(fetchValue[T](ctx, c.core, client.RowQuery{}))
}

// Watch returns the changes after a version; see [MapClient.Watch]. They have no Key.
func (c *CellClient[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return c.writer.Watch(ctx, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (c *CellClient[T]) Changes(ctx context.Context, from Version) iter.Seq2[Change[struct{}, T], error] {
	return readChanges(ctx, c.core, from, decodeChange[empty, T])
}

// Store is [Cell.Store].
func (c *CellClient[T]) Store(ctx context.Context, v T) (Outcome[T], error) {
	return c.writer.Store(ctx, v)
}

// StoreIfEmpty is [Cell.StoreIfEmpty].
func (c *CellClient[T]) StoreIfEmpty(ctx context.Context, v T) (Outcome[T], error) {
	return c.writer.StoreIfEmpty(ctx, v)
}

// CompareAndSwap is [Cell.CompareAndSwap].
func (c *CellClient[T]) CompareAndSwap(ctx context.Context, old, new T) (Outcome[T], error) {
	return c.writer.CompareAndSwap(ctx, old, new)
}

// CompareAndClear is [Cell.CompareAndClear].
func (c *CellClient[T]) CompareAndClear(ctx context.Context, old T) (Outcome[T], error) {
	return c.writer.CompareAndClear(ctx, old)
}

// Update is [Cell.Update]. A write to another collection inside change is not part of the update.
func (c *CellClient[T]) Update(ctx context.Context, change func(value T, ok bool) (T, bool)) (Outcome[T], error) {
	return c.writer.Update(ctx, change)
}

// Add is [Cell.Add].
func (c *CellClient[T]) Add(ctx context.Context, n T) (Outcome[T], error) {
	return c.writer.Add(ctx, n)
}

// Clear is [Cell.Clear].
func (c *CellClient[T]) Clear(ctx context.Context) (Outcome[T], error) {
	return c.writer.Clear(ctx)
}

// Import is [Cell.Import].
func (c *CellClient[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return c.writer.Import(ctx, r)
}

// OnceClient reads and writes a [Once] without holding a replica; see [MapClient].
type OnceClient[T any] struct {
	*clientHandle
	writer Once[T]
}

// NewOnceClient returns a client of the value with this name; see [NewMapClient].
func NewOnceClient[T any](net *mosaik.Network, name string, opts ...Option) (*OnceClient[T], error) {
	c, w, err := openClientHandle(net, engine.KindOnce, name, typePairOf[empty, T]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	return &OnceClient[T]{c, Once[T]{OnceReader[T]{w}}}, nil
}

// Load returns the value. It returns false if the value is not set.
func (o *OnceClient[T]) Load(ctx context.Context) (T, bool, error) {
	return found(fetchValue[T](ctx, o.core, client.RowQuery{}))
}

// Wait blocks until the value is set and returns it. It fails if ctx is done, the client is closed, or its type is
// incompatible with the collection or cannot hold the value.
func (o *OnceClient[T]) Wait(ctx context.Context) (v T, err error) {
	defer o.collection.Spans().StartCall(&ctx, "wait").End(&err)
	var row *engine.Row
	err = o.core.Changes(ctx, 0, true, func(e *engine.Event) bool {
		if e.Kind == replica.ChangePut {
			row = &e.New
		}
		return row == nil
	})
	if row == nil {
		return v, cmp.Or(err, context.Cause(ctx), ErrClosed)
	}
	err = row.Decode(nil, nil, &v)
	return v, err
}

// Watch returns the changes after a version; see [MapClient.Watch]. They have no Key.
func (o *OnceClient[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return o.writer.Watch(ctx, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (o *OnceClient[T]) Changes(ctx context.Context, from Version) iter.Seq2[Change[struct{}, T], error] {
	return readChanges(ctx, o.core, from, decodeChange[empty, T])
}

// Store is [Once.Store].
func (o *OnceClient[T]) Store(ctx context.Context, v T) (Outcome[T], error) {
	return o.writer.Store(ctx, v)
}
