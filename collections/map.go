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

// MapReader is a read-only handle to a replicated map. Its methods are safe for concurrent use. Reads are local and may
// be stale; see [MapReader.Strong]. The first reads wait until the replica has synchronized, for up to ten seconds, or until the
// node has replayed its own store, as [groups.Group.Query] describes. Reads skip the entries that V cannot hold, which Status reports.
type MapReader[K comparable, V any] struct{ *handle }

// Map is a replicated map that this node reads and writes.
//
// K can be any type that package codec accepts as a map key. Keys are ordered by value, and struct keys field by field.
// A method Cmp or Compare defines the order of its type; docs/reference/collections.md describes its cost and the exceptions.
// V can be any type that package codec encodes. An encoded key and its value are limited to 4 MiB together.
//
// A Map also has all methods of [MapReader], such as [MapReader.All], [MapReader.Range] and [MapReader.Watch].
type Map[K comparable, V any] struct{ MapReader[K, V] }

// NewMap opens the map with this name for reading and writing. It does not wait for other nodes. Each write waits until
// the map is online; use [When.Online] to wait without writing. [ExpectMembers] describes which writers
// may bootstrap the map.
func NewMap[K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*Map[K, V], error) {
	c, err := open[K, V](net, engine.KindMap, name, false, opts)
	if err != nil {
		return nil, err
	}
	return &Map[K, V]{MapReader[K, V]{c}}, nil
}

// NewMapReader opens the map with this name for reading. A reader holds a full replica but has no vote, so writes do
// not wait for it. A reader cannot bootstrap the map. It waits for the first writer and reports that in its Status.
func NewMapReader[K comparable, V any](net *mosaik.Network, name string, opts ...Option) (*MapReader[K, V], error) {
	c, err := open[K, V](net, engine.KindMap, name, true, opts)
	if err != nil {
		return nil, err
	}
	return &MapReader[K, V]{c}, nil
}

// Get returns the value of a key. It returns false if the key is missing. The caller owns the value; see [ShareValues].
func (r *MapReader[K, V]) Get(key K) (V, bool) { return get[K, V](r.handle, key) }

// Has reports whether the map contains a key.
func (r *MapReader[K, V]) Has(key K) bool {
	s := bufferWith[K, V](r.handle, key)
	s.KeyOnly = true
	ok := r.local.Get(&s.Lookup)
	s.Clear()
	r.buffers.Put(s)
	return ok
}

// All returns the entries in key order, as of the start of the loop.
func (r *MapReader[K, V]) All() iter.Seq2[K, V] { return scan[K, V](r.handle, coding.KeyRange{}) }

// Range returns the entries with from <= key < to in key order, as of the start of the loop. The bounds need not be
// valid keys: a string bound may contain any bytes, such as "user/\xff". For string keys, an empty to means no upper
// bound.
func (r *MapReader[K, V]) Range(from, to K) iter.Seq2[K, V] {
	return scan[K, V](r.handle, coding.KeyRange{From: &from, To: &to})
}

// Prefix returns the entries whose key starts with p, in key order, as of the start of the loop:
//
//	for name, user := range users.Prefix("user/") {
//
// K must be a string, or a struct or array whose last element is a string. The preceding elements must match exactly.
func (r *MapReader[K, V]) Prefix(p K) iter.Seq2[K, V] {
	return scan[K, V](r.handle, coding.KeyRange{From: &p, Prefix: true})
}

// Keys returns the keys in order, as of the start of the loop.
func (r *MapReader[K, V]) Keys() iter.Seq[K] { return keysOf(r.All()) }

// Values returns the values in key order, as of the start of the loop.
//
//go:noinline
func (r *MapReader[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, v := range r.All() {
			if !yield(v) {
				return
			}
		}
	}
}

// Watch returns the changes after a version in order, and waits for further changes. The loop exits when ctx is done or
// the handle is closed. If from is zero, the loop starts with the current elements. Use [WithReady] to learn when they are complete.
// Unless the replica already has the version from, the loop first waits until the collection is online.
//
// A slow loop does not delay writes or other readers. Each node retains the latest changes, up to 16,384 changes or 4
// MiB. A loop that needs older changes receives a [Reset] followed by the current elements. The same happens when its
// node installs a snapshot from another member.
//
// The loop ends with a logged warning if the handle's types are incompatible with the collection; [When.Online] reports that. If
// another version of the program writes a value that V cannot hold, Watch reports the element as deleted, because reads
// omit it. In a Vec, Watch reports the zero value instead.
func (r MapReader[K, V]) Watch(ctx context.Context, from Version) iter.Seq[Change[K, V]] {
	return watch[K, V](ctx, r.handle, from)
}

// Get returns the value of a key from this node's replica. It returns false if the key is missing. The caller owns the value;
// see [ShareValues].
func (m *Map[K, V]) Get(key K) (V, bool) { return get[K, V](m.handle, key) }

// Put sets the value of a key. Outcome.Value is the previous value, and OK reports whether the key existed.
func (m *Map[K, V]) Put(ctx context.Context, key K, value V, opts ...PutOption) (Outcome[V], error) {
	s := bufferWith[K, V](m.handle, key) // saves three allocations
	s.Value = value
	written, err := m.core.Write(ctx, engine.Request{Act: replica.Put, Key: &s.Key, Value: &s.Value, TTL: ttlOf(opts)}, &s.Prev)
	out := withValue(written, s.Prev)
	s.Prev = *new(V)
	s.Clear()
	m.buffers.Put(s)
	return out, err
}

// PutIfAbsent sets the value of a key if the key is missing. OK reports whether it did; if not, Outcome.Value is the
// existing value.
func (m *Map[K, V]) PutIfAbsent(ctx context.Context, key K, value V, opts ...PutOption) (Outcome[V], error) {
	return writeIf(ctx, m.handle, nil, engine.Request{Act: replica.Put, Key: &key, Value: &value, TTL: ttlOf(opts)}, value)
}

// PutAll sets the values of many keys, in order. It writes them in batches of about 256 KiB, and each batch is atomic.
// If an entry cannot be encoded or is too large, nothing is written. Outcome.Value is the number of new keys; after an
// error, it counts the completed batches.
func (m *Map[K, V]) PutAll(ctx context.Context, entries iter.Seq2[K, V], opts ...PutOption) (Outcome[int], error) {
	ttl := ttlOf(opts)
	return counted(m.core.WriteMany(ctx, replica.Put, func(yield func(engine.Request) bool) {
		for key, value := range entries {
			if !yield(engine.Request{Act: replica.Put, Key: &key, Value: &value, TTL: ttl}) {
				return
			}
		}
	}))
}

// Delete removes a key. Outcome.Value is the removed value, and OK reports whether the key existed.
func (m *Map[K, V]) Delete(ctx context.Context, key K) (Outcome[V], error) {
	return write[V](ctx, m.handle, engine.Request{Act: replica.Delete, Key: &key})
}

// DeleteMany removes keys in batches, like [Map.PutAll]. It ignores missing keys. Outcome.Value is the number of
// removed keys.
func (m *Map[K, V]) DeleteMany(ctx context.Context, keys ...K) (Outcome[int], error) {
	return writeKeys(ctx, m.handle, replica.Delete, keys)
}

// CompareAndSwap replaces the value of a key if it equals old. OK reports whether it did; if not, Outcome.Value is the
// existing value, or the zero value if the key is missing. Values are compared by their encodings, and a value that was
// read equals the stored one. The entry keeps its expiry unless [TTL] is given.
func (m *Map[K, V]) CompareAndSwap(ctx context.Context, key K, old, new V, opts ...PutOption) (Outcome[V], error) {
	r := engine.Request{Act: replica.Edit, Key: &key, Value: &new}
	if o := putOptionsOf(opts); o.hasTTL {
		r.Act, r.TTL = replica.Put, int64(o.ttl)
	}
	return writeIf(ctx, m.handle, &old, r, new)
}

// CompareAndDelete removes a key if its value equals old. OK reports whether it did; if not, Outcome.Value is the
// existing value, or the zero value if the key is missing.
func (m *Map[K, V]) CompareAndDelete(ctx context.Context, key K, old V) (Outcome[V], error) {
	return writeIf(ctx, m.handle, &old, engine.Request{Act: replica.Delete, Key: &key}, old)
}

// Update atomically sets the value of a key to the result of change. The function receives the current value and
// whether the key exists. It returns the new value and true, or false to remove the key. If another write changes the
// key concurrently, Update calls the function again, so the function must have no side effects and must not update the
// same key. The entry keeps its expiry. The outcome holds the last result of the function.
//
// A write to another collection inside change is not part of the update; see [Map.Tx].
func (m *Map[K, V]) Update(ctx context.Context, key K, change func(value V, ok bool) (V, bool)) (Outcome[V], error) {
	return update(ctx, m.handle, &key, change)
}

// DeletePrefix removes the entries whose key starts with p in one atomic write; see [MapReader.Prefix]. Outcome.Value is
// the number of removed entries. An empty prefix, which would match every key, is an error that wraps [ErrNotApplied].
//
// Each removed entry is a change, so a watcher receives a [Reset] if there are more than the map retains.
func (m *Map[K, V]) DeletePrefix(ctx context.Context, p K) (Outcome[int], error) {
	return counted(m.core.DeletePrefix(ctx, &p))
}

// Clear removes all entries. Outcome.Value is the number of removed entries.
func (m *Map[K, V]) Clear(ctx context.Context) (Outcome[int], error) {
	return counted(m.core.Count(ctx, engine.Request{Act: replica.Clear}))
}

// Import adds the elements written by Export, and replaces elements with the same key. The header and trailer lines are
// optional, but a header requires a trailer. Import reads all of r before it writes: if a line is invalid or the input
// is truncated, nothing is written and the error wraps [ErrNotApplied]. Expired elements are skipped. The elements are
// written in batches, like [Map.PutAll]. Outcome.Value is the number of new elements. Import fails rather than drop the data
// in a field that V lacks.
//
// A large input is held in an encrypted file in $MOSAIK_TMPDIR or else in [os.TempDir]. It is held in memory if that directory is
// not writable or almost full, or if ctx makes the write idempotent.
func (m *Map[K, V]) Import(ctx context.Context, r io.Reader) (Outcome[int], error) {
	return counted(m.core.ImportLines(ctx, r))
}
