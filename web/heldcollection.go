package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// heldCollection is a call's reference to a cached collection, with the types that the call has read from it. The types never
// outlive the reference, because the next reference may be to a client with other types. The zero value holds nothing.
type heldCollection struct {
	*cachedCollection
	types *collections.Status // set by loadTypes; only the types and the version are meaningful
}

func (h *heldCollection) isHeld() bool { return h.cachedCollection != nil }

// acquire takes a reference from the cache, unless h holds one. The caller must call release.
func (h *heldCollection) acquire(ctx context.Context, cache *handleCache, k *kind, name string) (err error) {
	if !h.isHeld() {
		h.cachedCollection, err = cache.get(ctx, k, name)
	}
	return err
}

// release returns the collection to the cache, if it is held.
func (h *heldCollection) release(cache *handleCache) {
	if h.isHeld() {
		cache.put(h.cachedCollection)
		*h = heldCollection{}
	}
}

// offline returns the error for a collection whose quorum is unreachable.
func (h *heldCollection) offline(e effect) *problem {
	key, reason := h.key, cmp.Or(h.Connection().Reason, noQuorum)
	return &problem{Code: codeName(functions.Unavailable), Message: fmt.Sprintf("the %s %q is offline: %s", key.kind, key.name, reason), Effect: e}
}

// loadTypes sets h.types.
func (h *heldCollection) loadTypes(ctx context.Context) error {
	h.types = h.declaredTypes.Load()
	if h.types != nil {
		return nil
	}
	s, err := h.Status(ctx)
	if err != nil {
		return err
	}
	h.types = &s
	if s.Values != nil {
		h.declaredTypes.Store(&s) // Later declarations only add versions of these types.
	}
	return nil
}

// untyped reports whether no program has declared the types of the collection, which is therefore empty.
func (h *heldCollection) untyped() bool { return h.types.Values == nil }

// hasStaleSchema reports whether err may be due to the cached client using an outdated version of the value type. A
// client keeps the version that was current at its first write.
func (h *heldCollection) hasStaleSchema(ctx context.Context, err error) bool {
	if _, ok := errors.AsType[*codec.FieldError](err); !ok || h.types == nil {
		return false
	}
	s, err := h.Status(ctx)
	return err == nil && len(s.Values) > len(h.types.Values)
}

// canonicalKey converts a key from a URL to the exact JSON that the collection uses for it in changes.
func (h *heldCollection) canonicalKey(part string) (collections.JSON, error) {
	keys := h.types.Keys
	key, err := parseKey(keys, part)
	if err != nil {
		return key, err
	}
	return jsoncollection.CanonicalKey(keys, key)
}
