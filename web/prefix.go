package web

import (
	"context"
	"iter"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// prefixSegment is the third segment of the subscription maps/NAME/prefix/PREFIX.
const prefixSegment = "prefix"

// requiredPrefixParam is the prefix of a deletion.
var requiredPrefixParam = param{prefixParam.name, stringParam, "Remove the keys with this prefix, which must not be empty."}

// parsePrefix converts a prefix from a URL to JSON.
func (h *heldCollection) parsePrefix(prefix string) (collections.JSON, error) {
	if typ := jsoncollection.TypeDescription(h.types.Keys); typ != "string" && !h.untyped() {
		return "", invalidf(prefixParam.name, "prefix requires string keys, but the key type is %s", typ)
	}
	return jsonString(prefix)
}

func deletePrefix(ctx context.Context, c *call) (response, error) {
	text := queryParam(c.params, prefixParam.name, "")
	if text == "" {
		return response{}, invalidf(prefixParam.name, "the prefix is empty; use clear to remove all entries")
	}
	prefix, err := c.collection.parsePrefix(text)
	if err != nil {
		return response{}, err
	}
	return countResponse(remove(ctx, c, func() (collections.Outcome[int], error) { return handleOf[*jsonMap](c).DeletePrefix(ctx, prefix) }))
}

// selection is the key or the prefix of a subscription. At most one field is set. The zero value selects all keys.
type selection struct {
	key    collections.JSON
	prefix string // valid UTF-8
}

// parseSelection parses the segments of a subscription after the name of the collection.
func (h *heldCollection) parseSelection(parts []string) (s selection, err error) {
	switch len(parts) {
	case 1:
		s.key, err = h.canonicalKey(parts[0])
	case 2:
		s.prefix = parts[1]
		_, err = h.parsePrefix(s.prefix)
	}
	return s, err
}

func (s selection) isAll() bool { return s == selection{} }

func (s selection) matches(c *change) bool {
	switch {
	case s.isAll(), c.kind == collections.Reset, c.kind == collections.Cleared:
		return true
	case s.prefix != "":
		return strings.HasPrefix(keyString(c.key), s.prefix)
	default:
		return c.key == s.key
	}
}

// progressKind is the kind of a change that only reports the position that a filtered watch has reached.
const progressKind collections.ChangeKind = 0

// canFilter reports whether a member can apply a selection. The types are needed to encode it.
func canFilter(k *kind, c *cachedCollection, s selection) bool {
	return k == mapKind && !s.isAll() && c.declaredTypes.Load() != nil
}

// changes is like kind.changes. If the member can filter, it omits other keys and adds changes of progressKind.
func (w *collectionWatch) changes(ctx context.Context, s selection, from collections.Version, follow bool) iter.Seq2[change, error] {
	if !canFilter(w.kind, w.collection, s) {
		return w.kind.changes(ctx, w.collection.Client, from, follow)
	}
	if s.prefix != "" {
		s.key, _ = jsonString(s.prefix)
	}
	q := clientopt.KeyWatch{Key: string(s.key), Prefix: s.prefix != "", From: uint64(from), Follow: follow}
	return func(yield func(change, error) bool) {
		err := jsoncollection.BackendOf(w.collection.Client).WatchKeys(ctx, q, func(c collections.Change[collections.JSON, collections.JSON]) bool {
			return yield(change{kind: c.Kind, key: c.Key, new: c.New, old: c.Old, version: c.Version, resume: c.Resume}, nil)
		})
		if err != nil && !follow {
			yield(change{}, err)
		}
	}
}

// advance moves the position of a subscription past the changes of other keys, unless its feed has unread events.
func (w *collectionWatch) advance(sub *subscription) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reached.version > sub.seen && sub.next == sub.feed.next() {
		sub.position = w.reached.position
	}
}

// advancePrefixes advances the positions of the subscriptions to prefixes, and reports whether there are any.
func (s *subscriber) advancePrefixes() (found bool) {
	for _, sub := range s.subscriptions {
		if sub.selection.prefix != "" {
			sub.source.impl.(*collectionWatch).advance(sub)
			found = true
		}
	}
	return found
}
