package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// SetReader is a read-only handle to a replicated set; see [MapReader].
type SetReader[T comparable] struct{ *handle }

// Set is a replicated set that this node reads and writes. Its elements have the types and the order of [Map]
// keys.
type Set[T comparable] struct{ SetReader[T] }

// NewSet opens the set with this name for reading and writing; see [NewMap].
func NewSet[T comparable](net *mosaik.Network, name string, opts ...Option) (*Set[T], error) {
	c, err := open[T, empty](net, engine.KindSet, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &Set[T]{SetReader[T]{c}}, nil
}

// NewSetReader opens the set with this name for reading; see [NewMapReader].
func NewSetReader[T comparable](net *mosaik.Network, name string, opts ...Option) (*SetReader[T], error) {
	c, err := open[T, empty](net, engine.KindSet, name, true, opts)
	if err != nil {
		return nil, err
	}
	return &SetReader[T]{c}, nil
}

// Has reports whether the set contains an element.
func (r *SetReader[T]) Has(v T) bool {
	_, ok := get[T, empty](r.handle, v)
	return ok
}

// All returns the elements in order, as of the start of the loop.
func (r *SetReader[T]) All() iter.Seq[T] { return keysOf(scan[T, empty](r.handle, coding.KeyRange{})) }

// Range returns the elements with from <= element < to in order, with the bounds of [MapReader.Range].
func (r *SetReader[T]) Range(from, to T) iter.Seq[T] {
	return keysOf(scan[T, empty](r.handle, coding.KeyRange{From: &from, To: &to}))
}

// Prefix returns the elements that start with p, in order; see [MapReader.Prefix].
func (r *SetReader[T]) Prefix(p T) iter.Seq[T] {
	return keysOf(scan[T, empty](r.handle, coding.KeyRange{From: &p, Prefix: true}))
}

// SubsetOf reports whether other contains all elements of this set. It compares the local replicas.
func (r *SetReader[T]) SubsetOf(other interface{ Has(T) bool }) bool {
	for v := range r.All() {
		if !other.Has(v) {
			return false
		}
	}
	return true
}

// Watch returns the changes after a version; see [MapReader.Watch]. Their Key is the element.
func (r SetReader[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[T, struct{}]] {
	return watch[T, empty](ctx, r.handle, from)
}

// Add adds an element. OK reports whether it is new.
func (s *Set[T]) Add(ctx context.Context, v T, opts ...PutOption) (Outcome[T], error) {
	out, err := s.core.Write(ctx, engine.Request{Act: replica.Put, Key: &v, TTL: ttlOf(opts)}, nil)
	out.OK = !out.OK && err == nil
	return withValue(out, v), err
}

// AddAll adds elements in batches, like [Map.PutAll]. Outcome.Value is the number of new elements.
func (s *Set[T]) AddAll(ctx context.Context, elements ...T) (Outcome[int], error) {
	return writeKeys(ctx, s.handle, replica.Put, elements)
}

// Remove removes an element. OK reports whether the set contained it.
func (s *Set[T]) Remove(ctx context.Context, v T) (Outcome[T], error) {
	out, err := s.core.Write(ctx, engine.Request{Act: replica.Delete, Key: &v}, nil)
	return withValue(out, v), err
}

// RemoveAll removes elements in batches, like [Map.PutAll]. It ignores missing elements. Outcome.Value is the number of
// removed elements.
func (s *Set[T]) RemoveAll(ctx context.Context, elements ...T) (Outcome[int], error) {
	return writeKeys(ctx, s.handle, replica.Delete, elements)
}

// Clear removes all elements. Outcome.Value is the number of removed elements.
func (s *Set[T]) Clear(ctx context.Context) (Outcome[int], error) {
	return counted(s.core.Count(ctx, engine.Request{Act: replica.Clear}))
}

// Import adds the elements of an Export; see [Map.Import].
func (s *Set[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return counted(s.core.ImportLines(ctx, r))
}
