package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// SlimMap is a Map without type parameters, for tests that check which types a collection accepts. It saves compiling all
// methods of Map for each of those types.
type SlimMap struct{ *handle }

func NewSlimMap[K comparable, V any](net *mosaik.Network, name string) (SlimMap, error) {
	h, err := open[K, V](net, engine.KindMap, name, false, nil)
	return SlimMap{h}, err
}

// Put takes pointers to a key and a value. It overwrites the value with the previous one, if there is any.
func (m SlimMap) Put(ctx context.Context, key, value any) (engine.Outcome, error) {
	return m.core.Write(ctx, engine.Request{Act: replica.Put, Key: key, Value: value}, value)
}

func (m SlimMap) Clear(ctx context.Context) (engine.Outcome, error) {
	return m.core.Count(ctx, engine.Request{Act: replica.Clear})
}

func SlimEntries[K comparable, V any](m SlimMap) iter.Seq2[K, V] {
	return scan[K, V](m.handle, coding.KeyRange{})
}
