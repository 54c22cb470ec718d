package collection

import (
	"cmp"
	"context"
	"iter"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// DeletePrefix removes the entries of a map whose keys start with prefix, and returns their number.
func DeletePrefix(ctx context.Context, c Config, prefix string) (n int, err error) {
	err = mapKind.withHandle(ctx, c, false, func(h handle) error {
		p, err := h.parseKey(prefix)
		if err != nil || h.status.Values == nil { // A map without types is empty.
			return err
		}
		o, err := asMap(h).DeletePrefix(ctx, p)
		n = o.Value
		return err
	})
	return n, err
}

// WatchKeys is like [Kind.Watch] for one key of a map or, if isPrefix is set, for the keys that start with it.
func WatchKeys(ctx context.Context, c Config, arg string, isPrefix bool) error {
	return mapKind.withHandle(ctx, c, false, func(h handle) error {
		key, err := h.parseKey(arg)
		if err != nil {
			return err
		}
		watch := asMap(h).WatchKey
		if isPrefix {
			watch = asMap(h).WatchPrefix
		}
		return withPrinter(ctx, c.Out, func(ctx context.Context, out *printer) error {
			printMapChanges(out, watch(ctx, key, 0))
			return context.Cause(ctx)
		})
	})
}

// parseKey converts an argument to JSON, and checks it against the key type. Without types, it assumes string keys.
func (h handle) parseKey(arg string) (text, error) {
	typ := cmp.Or(h.status.Keys, "codec string")
	key, err := parseArg(typ, arg)
	if err == nil {
		key, err = jsoncollection.CanonicalKey(h.status.Keys, key)
	}
	return key, typeError(err)
}

func printMapChanges(out *printer, changes iter.Seq[collections.Change[text, text]]) {
	for c := range changes {
		out.line(text(c.Kind.String()), c.Key, c.New)
	}
}
