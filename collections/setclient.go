package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// SetClient reads and writes a [Set] without holding a replica; see [MapClient].
type SetClient[T comparable] struct {
	*clientHandle
	writer Set[T]
}

// NewSetClient returns a client of the set with this name; see [NewMapClient].
func NewSetClient[T comparable](net *mosaik.Network, name string, opts ...Option) (*SetClient[T], error) {
	c, w, err := openClientHandle(net, engine.KindSet, name, typePairOf[T, empty]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	return &SetClient[T]{c, Set[T]{SetReader[T]{w}}}, nil
}

// Has reports whether the set contains an element.
func (s *SetClient[T]) Has(ctx context.Context, v T) (bool, error) {
	out, err := s.Lookup(ctx, v)
	return out.OK, err
}

// Lookup is like Has, and also returns the version that it has read. Outcome.Value is v.
func (s *SetClient[T]) Lookup(ctx context.Context, v T) (Outcome[T], error) {
	f, err := s.core.Fetch(ctx, client.RowQuery{Key: &v})
	return Outcome[T]{Value: v, OK: f.Found, Version: f.Version}, err
}

func decodeElement[T any](_ int, f *client.Fetched) (v T, err error) {
	err = f.Decode(&v, nil, nil)
	return v, err
}

// Page returns one page of elements in order.
func (s *SetClient[T]) Page(ctx context.Context, q PageQuery[T]) (Page[T], error) {
	return readPage(ctx, s.core, q.request(), decodeElement[T])
}

// All returns the elements in order, page by page; see [MapClient.All].
func (s *SetClient[T]) All(ctx context.Context) iter.Seq2[T, error] {
	return readAll(ctx, s.core, client.PageRequest{}, decodeElement[T])
}

// Range is like All for the elements with from <= element < to; see [MapReader.Range].
func (s *SetClient[T]) Range(ctx context.Context, from, to T) iter.Seq2[T, error] {
	return readAll(ctx, s.core, client.PageRequest{From: &from, To: &to}, decodeElement[T])
}

// Prefix is like All for the elements that start with p; see [MapReader.Prefix].
func (s *SetClient[T]) Prefix(ctx context.Context, p T) iter.Seq2[T, error] {
	return readAll(ctx, s.core, client.PageRequest{Prefix: &p}, decodeElement[T])
}

// Watch returns the changes after a version; see [MapClient.Watch]. Their Key is the element.
func (s *SetClient[T]) Watch(ctx context.Context, from Version) iter.Seq[Change[T, struct{}]] {
	return s.writer.Watch(ctx, from)
}

// Changes returns the changes between a version and now; see [MapClient.Changes].
func (s *SetClient[T]) Changes(ctx context.Context, from Version) iter.Seq2[Change[T, struct{}], error] {
	return readChanges(ctx, s.core, from, decodeChange[T, empty])
}

// Add is [Set.Add].
func (s *SetClient[T]) Add(ctx context.Context, v T, opts ...PutOption) (Outcome[T], error) {
	return s.writer.Add(ctx, v, opts...)
}

// AddAll is [Set.AddAll].
func (s *SetClient[T]) AddAll(ctx context.Context, elements ...T) (Outcome[int], error) {
	return s.writer.AddAll(ctx, elements...)
}

// Remove is [Set.Remove].
func (s *SetClient[T]) Remove(ctx context.Context, v T) (Outcome[T], error) {
	return s.writer.Remove(ctx, v)
}

// RemoveAll is [Set.RemoveAll].
func (s *SetClient[T]) RemoveAll(ctx context.Context, elements ...T) (Outcome[int], error) {
	return s.writer.RemoveAll(ctx, elements...)
}

// Clear is [Set.Clear].
func (s *SetClient[T]) Clear(ctx context.Context) (Outcome[int], error) {
	return s.writer.Clear(ctx)
}

// Import is [Set.Import].
func (s *SetClient[T]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return s.writer.Import(ctx, r)
}
