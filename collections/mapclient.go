package collections

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// MapClient reads and writes a [Map] without holding a replica. It is not a member of the map's group, and sends each
// operation to a member: to its own node if that has the map open, and otherwise to a nearby node. Its methods are safe for
// concurrent use.
//
// Reads are linearizable, unless their context comes from [WithStaleReads]. If the member fails or loses its quorum, calls
// continue at another member, and each write takes effect once. A call fails with groups.ErrOffline or, if it has sent a
// write, with [ErrOutcomeUnknown] when no member has been available for groups.Consensus.Patience. See also [ErrNoMember]
// and [ErrAccessDenied]. A read of an entry that K or V cannot hold fails with [ErrTypeMismatch].
//
// See docs/guide/clients.md for the manual.
type MapClient[K comparable, V any] struct {
	*clientHandle
	writer Map[K, V]
}

// NewMapClient returns a client of the map with this name. It does not wait for other nodes, and never creates the map.
// Pass the secret and the ticket validators of the members. The options that configure a replica have no effect; see
// [Option].
func NewMapClient[K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*MapClient[K, V], error) {
	c, w, err := openClientHandle(net, engine.KindMap, name, typePairOf[K, V]{}, nil, opts)
	if err != nil {
		return nil, err
	}
	return &MapClient[K, V]{c, Map[K, V]{MapReader[K, V]{w}}}, nil
}

// Get returns the value of a key. It returns false if the key is missing.
func (m *MapClient[K, V]) Get(ctx context.Context, key K) (V, bool, error) {
	return found(m.Lookup(ctx, key))
}

// Has reports whether the map contains a key.
func (m *MapClient[K, V]) Has(ctx context.Context, key K) (bool, error) {
	out, err := m.Lookup(ctx, key)
	return out.OK, err
}

// Lookup is like Get, and also returns the version that it has read.
func (m *MapClient[K, V]) Lookup(ctx context.Context, key K) (Outcome[V], error) {
	return fetchValue[V](ctx, m.core, client.RowQuery{Key: &key})
}

// GetMany is like Lookup for several keys, which it reads at one point in time. It returns one outcome for each key, in the
// same order. It fails with groups.ErrTooLarge for more than 10,000 keys, or if several entries together exceed 4 MiB.
func (m *MapClient[K, V]) GetMany(ctx context.Context, keys ...K) ([]Outcome[V], error) {
	pointers := make([]any, len(keys))
	for i := range keys {
		pointers[i] = &keys[i]
	}
	fetched, err := m.core.FetchKeys(ctx, pointers)
	if err != nil {
		return nil, err
	}
	all := make([]Outcome[V], len(keys))
	for i := range fetched {
		if all[i], err = valueOutcome[V](&fetched[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func decodeKeyValue[K, V any](_ int, f *client.Fetched) (e KeyValue[K, V], err error) {
	err = f.Decode(&e.Key, nil, &e.Value)
	return e, err
}

// Page returns one page of entries in key order.
func (m *MapClient[K, V]) Page(ctx context.Context, q PageQuery[K]) (Page[KeyValue[K, V]], error) {
	return readPage(ctx, m.core, q.request(), decodeKeyValue[K, V])
}

// All returns the entries in key order. It reads them page by page, so it is not a snapshot: it returns each key that exists
// throughout the loop exactly once, and may or may not show concurrent writes.
//
// An entry that V cannot hold is returned with its key and an [ErrTypeMismatch], and the loop may continue. Any other error ends
// the loop.
func (m *MapClient[K, V]) All(ctx context.Context) iter.Seq2[KeyValue[K, V], error] {
	return readAll(ctx, m.core, client.PageRequest{}, decodeKeyValue[K, V])
}

// Range is like All for the entries with from <= key < to; see [MapReader.Range].
func (m *MapClient[K, V]) Range(ctx context.Context, from, to K) iter.Seq2[KeyValue[K, V], error] {
	return readAll(ctx, m.core, client.PageRequest{From: &from, To: &to}, decodeKeyValue[K, V])
}

// Prefix is like All for the entries whose key starts with p; see [MapReader.Prefix].
func (m *MapClient[K, V]) Prefix(ctx context.Context, p K) iter.Seq2[KeyValue[K, V], error] {
	return readAll(ctx, m.core, client.PageRequest{Prefix: &p}, decodeKeyValue[K, V])
}

// Watch returns the changes after a version; see [MapReader.Watch]. The member sends them only as fast as the loop consumes
// them. If the member fails, Watch continues at another member without a gap or a repetition; if that happens during the
// initial elements, it delivers a [Reset] and starts again. It waits while no member is available. If the client's types are
// incompatible with the collection, the loop ends at the first change, and the client logs a warning.
func (m *MapClient[K, V]) Watch(ctx context.Context, from Version) iter.Seq[Change[K, V]] {
	return m.writer.Watch(ctx, from)
}

// Changes is like Watch, but ends when it has delivered all changes that were committed before the call. With from zero, it
// returns a consistent snapshot of the map. It reports errors like [MapClient.All].
func (m *MapClient[K, V]) Changes(ctx context.Context, from Version) iter.Seq2[Change[K, V], error] {
	return readChanges(ctx, m.core, from, decodeChange[K, V])
}

// Put is [Map.Put].
func (m *MapClient[K, V]) Put(ctx context.Context, key K, value V, opts ...PutOption) (Outcome[V], error) {
	return m.writer.Put(ctx, key, value, opts...)
}

// PutIfAbsent is [Map.PutIfAbsent].
func (m *MapClient[K, V]) PutIfAbsent(ctx context.Context, key K, value V, opts ...PutOption) (Outcome[V], error) {
	return m.writer.PutIfAbsent(ctx, key, value, opts...)
}

// PutAll is [Map.PutAll].
func (m *MapClient[K, V]) PutAll(ctx context.Context, entries iter.Seq2[K, V], opts ...PutOption) (Outcome[int], error) {
	return m.writer.PutAll(ctx, entries, opts...)
}

// Delete is [Map.Delete].
func (m *MapClient[K, V]) Delete(ctx context.Context, key K) (Outcome[V], error) {
	return m.writer.Delete(ctx, key)
}

// DeleteMany is [Map.DeleteMany].
func (m *MapClient[K, V]) DeleteMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return m.writer.DeleteMany(ctx, keys...)
}

// CompareAndSwap is [Map.CompareAndSwap].
func (m *MapClient[K, V]) CompareAndSwap(ctx context.Context, key K, old, new V, opts ...PutOption) (Outcome[V], error) {
	return m.writer.CompareAndSwap(ctx, key, old, new, opts...)
}

// CompareAndDelete is [Map.CompareAndDelete].
func (m *MapClient[K, V]) CompareAndDelete(ctx context.Context, key K, old V) (Outcome[V], error) {
	return m.writer.CompareAndDelete(ctx, key, old)
}

// Update is [Map.Update]. A write to another collection inside change is not part of the update.
func (m *MapClient[K, V]) Update(ctx context.Context, key K, change func(value V, ok bool) (V, bool)) (Outcome[V], error) {
	return m.writer.Update(ctx, key, change)
}

// Add is [Map.Add].
func (m *MapClient[K, V]) Add(ctx context.Context, key K, n V, opts ...PutOption) (Outcome[V], error) {
	return m.writer.Add(ctx, key, n, opts...)
}

// Apply is [Map.Apply].
func (m *MapClient[K, V]) Apply(ctx context.Context, w MapWrite[K, V]) (Outcome[K], error) {
	return m.writer.Apply(ctx, w)
}

// DeletePrefix is [Map.DeletePrefix].
func (m *MapClient[K, V]) DeletePrefix(ctx context.Context, p K) (Outcome[int], error) {
	return m.writer.DeletePrefix(ctx, p)
}

// Clear is [Map.Clear].
func (m *MapClient[K, V]) Clear(ctx context.Context) (Outcome[int], error) {
	return m.writer.Clear(ctx)
}

// Import is [Map.Import].
func (m *MapClient[K, V]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return m.writer.Import(ctx, r)
}
