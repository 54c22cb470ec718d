package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// empty is the key type of collections without keys, and the value type of sets. A cell is a table with a single row.
type empty = struct{}

// CellReader is a read-only handle to a replicated value; see [MapReader].
type CellReader[T any] struct{ *handle }

// Cell is a replicated value that this node reads and writes.
type Cell[T any] struct{ CellReader[T] }

// NewCell opens the cell with this name for reading and writing; see [NewMap].
func NewCell[T any](net *mosaik.Network, name string, opts ...Option) (*Cell[T], error) {
	c, err := open[empty, T](net, engine.KindCell, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &Cell[T]{CellReader[T]{c}}, nil
}

// NewCellReader opens the cell with this name for reading; see [NewMapReader].
func NewCellReader[T any](net *mosaik.Network, name string, opts ...Option) (*CellReader[T], error) {
	c, err := open[empty, T](net, engine.KindCell, name, true, opts)
	if err != nil {
		return nil, err
	}
	return &CellReader[T]{c}, nil
}

// Load returns the value. It returns false if the cell is empty.
func (r *CellReader[T]) Load() (T, bool) { return get[empty, T](r.handle, empty{}) }

// Watch returns the changes after a version; see [MapReader.Watch]. They have no Key.
func (r CellReader[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return watch[empty, T](ctx, r.handle, from)
}

// Store sets the value. Outcome.Value is the previous value, and OK reports whether the cell had a value.
func (c *Cell[T]) Store(ctx context.Context, v T) (Outcome[T], error) {
	return write[T](ctx, c.handle, engine.Request{Act: replica.Put, Value: &v})
}

// StoreIfEmpty sets the value if the cell is empty. OK reports whether it did; if not, Outcome.Value is the existing
// value.
func (c *Cell[T]) StoreIfEmpty(ctx context.Context, v T) (Outcome[T], error) {
	return writeIf(ctx, c.handle, nil, engine.Request{Act: replica.Put, Value: &v}, v)
}

// CompareAndSwap replaces the value if it equals old. OK reports whether it did; if not, Outcome.Value is the existing
// value, or the zero value if the cell is empty. Values are compared by their encodings.
func (c *Cell[T]) CompareAndSwap(ctx context.Context, old, new T) (Outcome[T], error) {
	return writeIf(ctx, c.handle, &old, engine.Request{Act: replica.Edit, Value: &new}, new)
}

// CompareAndClear removes the value if it equals old. OK reports whether it did; if not, Outcome.Value is the existing
// value, or the zero value if the cell is empty.
func (c *Cell[T]) CompareAndClear(ctx context.Context, old T) (Outcome[T], error) {
	return writeIf(ctx, c.handle, &old, engine.Request{Act: replica.Delete}, old)
}

// Update sets the value to the result of a function, as [Map.Update] does for a key.
// A write to another collection inside change is not part of the update.
func (c *Cell[T]) Update(ctx context.Context, change func(value T, ok bool) (T, bool)) (Outcome[T], error) {
	return update(ctx, c.handle, nil, change)
}

// Clear removes the value. Outcome.Value is the removed value, and OK reports whether the cell had a value.
func (c *Cell[T]) Clear(ctx context.Context) (Outcome[T], error) {
	return write[T](ctx, c.handle, engine.Request{Act: replica.Delete})
}

// Import adds the elements of an Export; see [Map.Import].
func (c *Cell[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return counted(c.core.ImportLines(ctx, r))
}

// OnceReader is a read-only handle to a replicated value that is set once; see [MapReader].
type OnceReader[T any] struct{ *handle }

// Once is a replicated value that is set once: the first write sets it, and later writes have no effect.
type Once[T any] struct{ OnceReader[T] }

// NewOnce opens the value with this name for reading and writing; see [NewMap].
func NewOnce[T any](net *mosaik.Network, name string, opts ...Option) (*Once[T], error) {
	c, err := open[empty, T](net, engine.KindOnce, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &Once[T]{OnceReader[T]{c}}, nil
}

// NewOnceReader opens the value with this name for reading; see [NewMapReader].
func NewOnceReader[T any](net *mosaik.Network, name string, opts ...Option) (*OnceReader[T], error) {
	c, err := open[empty, T](net, engine.KindOnce, name, true, opts)
	if err != nil {
		return nil, err
	}
	return &OnceReader[T]{c}, nil
}

// Load returns the value. It returns false if the value is not set.
func (r *OnceReader[T]) Load() (T, bool) { return get[empty, T](r.handle, empty{}) }

// Watch returns the changes after a version; see [MapReader.Watch]. They have no Key.
func (r OnceReader[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[struct{}, T]] {
	return watch[empty, T](ctx, r.handle, from)
}

// Wait blocks until the value is set and returns it. It fails if ctx is done or the handle is closed, and with [ErrTypeMismatch] if
// T cannot hold the value.
func (r *OnceReader[T]) Wait(ctx context.Context) (v T, err error) {
	defer r.local.Base().Spans().StartCall(&ctx, "wait").End(&err)
	for {
		committed := r.When().group.Committed()
		row, err := r.local.Cell(ctx)
		if row != nil {
			if err = r.local.Base().ConfirmSchema(ctx); err == nil {
				err = row.Decode(nil, nil, &v)
			}
			return v, err
		}
		if err == nil {
			_, err = committed.Changed(ctx)
		}
		if err != nil {
			return v, err
		}
	}
}

// Store sets the value unless it is already set. OK reports whether it did. Outcome.Value is the stored value in either
// case.
func (o *Once[T]) Store(ctx context.Context, v T) (Outcome[T], error) {
	return writeIf(ctx, o.handle, nil, engine.Request{Act: replica.Put, Value: &v}, v)
}
