package collections

import (
	"context"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// KeyValue is an entry of a map, or an element of a list with its position.
type KeyValue[K, V any] struct {
	Key   K
	Value V
}

// Page is a part of a collection. It has up to the requested number of items, and ends after 4 MiB of
// encoded data. If the client's types cannot hold an element, the call returns an [ErrTypeMismatch] together with a page of the
// other elements.
type Page[T any] struct {
	Items []T
	// More reports whether further items follow. Items is then not empty.
	More bool
	// Next is the position at which the next page of a list or a queue starts. It is zero for other kinds.
	Next int
	// Cursor is the [JobQuery.Cursor] for the next page of a queue. It is empty for other kinds.
	Cursor string
	// Version is the version that the page shows, and Resume is the position from which Watch delivers later changes. If the
	// client sorts the keys, both refer to the start of the read, and the page may show later changes; see "Order of keys" in
	// docs/reference/collections.md.
	Version, Resume Version
}

// PageQuery selects a page of a map or a set. The page has the first keys that meet all conditions. A nil field sets no
// condition. The bounds need not be valid keys; see [MapReader.Range] and [MapReader.Prefix].
type PageQuery[K comparable] struct {
	From   *K // key >= From
	After  *K // key > After; pass the last key of the previous page
	To     *K // key < To
	Prefix *K // the key starts with Prefix
	// Limit is the maximum number of items. The default is 1,000, and larger values than 10,000 are reduced to that.
	Limit int
}

// JobQuery selects a page of a queue, in the order in which Take considers the entries.
type JobQuery struct {
	// State selects the entries in one state. Nil selects all entries.
	State *JobState
	// Cursor continues after the page that returned it, even if entries were added or removed since.
	Cursor string
	// Skip is the number of entries to skip, in any state; see [Page.Next].
	Skip int
	// Limit is as in [PageQuery].
	Limit int
}

func (q *PageQuery[K]) request() (r client.PageRequest) {
	for field, key := range map[*any]*K{&r.From: q.From, &r.After: q.After, &r.To: q.To, &r.Prefix: q.Prefix} {
		if key != nil {
			*field = key
		}
	}
	r.Limit = q.Limit
	return r
}

// itemDecoder decodes the element at a position of a page. It fails if the client's types cannot hold it.
type itemDecoder[T any] func(position int, f *client.Fetched) (T, error)

// readPage reads one page.
//
//go:noinline
func readPage[T any](ctx context.Context, c client.Handle, r client.PageRequest, decode itemDecoder[T]) (Page[T], error) {
	var items []T
	var mismatch error
	p, err := c.Pages(ctx, r, func(position int, f *client.Fetched) bool {
		item, err := decode(position, f)
		if err == nil {
			items = append(items, item)
		} else if mismatch == nil {
			mismatch = err
		}
		return true
	}, func() bool { return len(items) == 0 })
	if err != nil {
		return Page[T]{}, err
	}
	return Page[T]{items, p.More, p.Next, p.Cursor, p.Version, p.Resume}, mismatch
}

// readAll reads page after page. An error is the last item, unless it is from decode.
//
//go:noinline
func readAll[T any](ctx context.Context, c client.Handle, r client.PageRequest, decode itemDecoder[T]) iter.Seq2[T, error] {
	r.All = true
	return func(yield func(T, error) bool) {
		_, err := c.Pages(ctx, r, func(position int, f *client.Fetched) bool {
			return yield(decode(position, f))
		}, func() bool { return true })
		if err != nil {
			yield(*new(T), err)
		}
	}
}

// readChanges implements Changes; see [MapClient.Changes].
//
//go:noinline
func readChanges[K comparable, V any](ctx context.Context, c client.Handle, from Version, decode func(*engine.Event) (Change[K, V], bool)) iter.Seq2[Change[K, V], error] {
	return func(yield func(Change[K, V], error) bool) {
		err := c.Changes(ctx, from, false, func(e *engine.Event) bool {
			e.ReportsErr = true
			change, _ := decode(e)
			return yield(change, e.Err)
		})
		if err != nil {
			yield(Change[K, V]{}, err)
		}
	}
}
