package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// WatchKey is like [MapReader.WatchPrefix] for one key, which need not exist. The loop ends at once if the key is invalid.
func (r *MapReader[K, V]) WatchKey(ctx context.Context, key K, from Version) iter.Seq[Change[K, V]] {
	return watchKeys[K, V](ctx, r.handle, key, false, from)
}

// WatchPrefix is like [MapReader.Watch] for the keys that [MapReader.Prefix] selects. The loop also receives every
// [Cleared], and a [Reset] is followed by the selected entries only. Writes to other keys do not wake the loop, and do not
// make it fall behind. The loop ends at once if p cannot be encoded.
//
// A node keeps tracking the last 4,096 keys and prefixes of up to 1 KiB whose loops have ended. A new loop on that node can
// therefore resume without a Reset, however many other keys have changed since its last [Change.Resume].
func (r *MapReader[K, V]) WatchPrefix(ctx context.Context, p K, from Version) iter.Seq[Change[K, V]] {
	return watchKeys[K, V](ctx, r.handle, p, true, from)
}

// WatchKey is like [MapClient.WatchPrefix] for one key; see [MapReader.WatchKey].
func (m *MapClient[K, V]) WatchKey(ctx context.Context, key K, from Version) iter.Seq[Change[K, V]] {
	return m.writer.WatchKey(ctx, key, from)
}

// WatchPrefix is like [MapClient.Watch] for the keys that start with p; see [MapReader.WatchPrefix]. The member sends only
// those entries and their changes. If the member runs a release that cannot filter, the client receives the whole map and
// filters it.
func (m *MapClient[K, V]) WatchPrefix(ctx context.Context, p K, from Version) iter.Seq[Change[K, V]] {
	return m.writer.WatchPrefix(ctx, p, from)
}

// watchKeys implements WatchKey and WatchPrefix.
//
//go:noinline
func watchKeys[K comparable, V any](ctx context.Context, h *handle, key K, prefix bool, from Version) iter.Seq[Change[K, V]] {
	return func(yield func(Change[K, V]) bool) {
		h.core.WatchKeys(ctx, &key, prefix, from, func(e *engine.Event) bool {
			change, ok := decodeChange[K, V](e)
			return !ok || yield(change)
		})
	}
}
