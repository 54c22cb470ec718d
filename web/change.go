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

// convertChanges converts the sequence that a collection's Watch method returns. key and value are nil if the kind of
// collection has no keys or no values.
func convertChanges[K comparable, V any](seq iter.Seq[collections.Change[K, V]], key func(K) collections.JSON, value func(V) collections.JSON) iter.Seq[change] {
	return func(yield func(change) bool) {
		for c := range seq {
			out := change{kind: c.Kind, at: c.At, version: c.Version, resume: c.Resume}
			if key != nil {
				out.key = key(c.Key)
			}
			if value != nil {
				out.new, out.old = value(c.New), value(c.Old)
			}
			if !yield(out) {
				return
			}
		}
	}
}

func identity(text collections.JSON) collections.JSON { return text }

func watchMap(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonMap).Watch(ctx, from), identity, identity)
}

func watchSet(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonSet).Watch(ctx, from), identity, nil)
}

func watchList(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonList).Watch(ctx, from), nil, identity)
}

func watchCell(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonCell).Watch(ctx, from), nil, identity)
}

func watchOnce(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonOnce).Watch(ctx, from), nil, identity)
}

func watchQueue(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return convertChanges(h.(*jsonQueue).Watch(ctx, from), identity, func(e jsonEntry) collections.JSON {
		if e.Priority == "" {
			return ""
		}
		return queueEventValue(e.Priority, e.Value)
	})
}

// watchLock reports changes of a lock's holder. The values are [holder] objects.
func watchLock(ctx context.Context, h handle, from collections.Version) iter.Seq[change] {
	return func(yield func(change) bool) {
		for c := range h.(*collections.Lock).Watch(ctx, from) {
			out := change{kind: c.Kind, version: c.Version, resume: c.Resume}
			if c.New.Holder != "" {
				// cannot fail
				b, _ := json.Marshal(holder{Held: true, Holder: c.New.Holder, Token: binary.BigEndian.Uint64(c.New.Token[:])})
				out.new = collections.JSON(b)
			}
			if !yield(out) {
				return
			}
		}
	}
}
