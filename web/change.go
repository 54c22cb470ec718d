package web

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"iter"
	"strconv"

	"github.com/mosaik-go/mosaik/collections"
)

// change is a change to a collection of any kind. JSON fields that do not apply are empty.
type change struct {
	kind            collections.ChangeKind
	key, new, old   collections.JSON
	at              int // index in a list
	version, resume collections.Version
}

// eventBody encodes the change in the format of event.body.
func (c *change) eventBody() string {
	b := append(make([]byte, 0, 64+len(c.key)+len(c.new)+len(c.old)), `"kind":"`...)
	b = append(b, c.kind.String()...)
	b = append(b, '"')
	if c.kind >= collections.Inserted {
		b = strconv.AppendInt(append(b, `,"at":`...), int64(c.at), 10)
	}
	for _, part := range [...]struct {
		name string
		text collections.JSON
	}{{`,"key":`, c.key}, {`,"new":`, c.new}, {`,"old":`, c.old}} {
		if part.text != "" {
			b = append(append(b, part.name...), part.text...)
		}
	}
	return string(append(b, '}'))
}

// watcher has the methods with which a client reports changes.
type watcher[K comparable, V any] interface {
	Watch(context.Context, collections.Version) iter.Seq[collections.Change[K, V]]
	Changes(context.Context, collections.Version) iter.Seq2[collections.Change[K, V], error]
}

// convertChanges implements kind.changes. key and value are nil if the kind of collection has no keys or no values.
func convertChanges[K comparable, V any](ctx context.Context, w watcher[K, V], from collections.Version, follow bool, key func(K) collections.JSON, value func(V) collections.JSON) iter.Seq2[change, error] {
	return func(yield func(change, error) bool) {
		convert := func(c collections.Change[K, V], err error) bool {
			out := change{kind: c.Kind, at: c.At, version: c.Version, resume: c.Resume}
			if key != nil {
				out.key = key(c.Key)
			}
			if value != nil {
				out.new, out.old = value(c.New), value(c.Old)
			}
			return yield(out, err)
		}
		if follow {
			w.Watch(ctx, from)(func(c collections.Change[K, V]) bool { return convert(c, nil) })
		} else {
			w.Changes(ctx, from)(convert)
		}
	}
}

func identity(text collections.JSON) collections.JSON { return text }

func mapChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonMap), from, follow, identity, identity)
}

func setChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonSet), from, follow, identity, nil)
}

func listChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonList), from, follow, nil, identity)
}

func cellChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonCell), from, follow, nil, identity)
}

func onceChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonOnce), from, follow, nil, identity)
}

func queueChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return convertChanges(ctx, h.(*jsonQueue), from, follow, identity, queueEventValue)
}

// lockChanges reports the changes of a lock's holder. The new values are [holder] objects, and there are no old values.
func lockChanges(ctx context.Context, h handle, from collections.Version, follow bool) iter.Seq2[change, error] {
	return func(yield func(change, error) bool) {
		for c, err := range convertChanges(ctx, h.(*collections.LockClient), from, follow, nil, holderEventValue) {
			c.old = ""
			if !yield(c, err) {
				return
			}
		}
	}
}

// lockRow has the fields of the unexported value type of a lock.
type lockRow = struct {
	Token  [8]byte
	Holder string
}

// holderEventValue encodes the row of a lock for an event. The result is empty for the zero row.
func holderEventValue[R ~lockRow](r R) collections.JSON {
	row := lockRow(r)
	if row.Holder == "" {
		return ""
	}
	text, _ := json.Marshal(holder{Held: true, Holder: row.Holder, Token: binary.BigEndian.Uint64(row.Token[:])}) // cannot fail
	return collections.JSON(text)
}
