package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// ErrBatchOverlap reports that a write with [WithBatch] covers both items that the collection has accepted and items that it has
// not, because a crashed reader had other batches. [Cursor.Run] handles it by splitting the batch; a batch of one item never
// overlaps. The error wraps [ErrNotApplied].
var ErrBatchOverlap = fmt.Errorf("%w: the collection has accepted only a part of the batch; split it", ErrNotApplied)

var errOffsetReused = fmt.Errorf("%w: %w: the source has accepted this offset for an earlier item; continue with a new source name",
	ErrNotApplied, ErrHistoryChanged)

// WithBatch returns a context with which one write holds the output of all items of a batch, and takes effect once for each
// item. It is meant for the handler of [Cursor.Run]:
//
//	_, err := words.Append(collections.WithBatch(ctx, "splitter", lines), output...)
//
// The write may be to any collection, and may be a transaction or a batch of up to 1 MiB. It uses all offsets from the first item
// to the last as sequence numbers of the source; see [WithSequence]. If the collection has accepted all of them, the write is a
// duplicate, and its result may be zero or describe an earlier batch. If it has accepted only some, the write fails with
// [ErrBatchOverlap]. A conditional write uses up the numbers only if its condition holds.
//
// A source covers one write to each collection. Within one call of the handler, a second write for any of the same items fails
// with [ErrNotApplied] and ends Run, unless the first has failed. Use one write for the batch, another source name, or a batch of
// one item for each write. Outside of a handler, such a write is a duplicate.
//
// A source belongs to one input log. If that log has given an accepted offset to a later item, as after a restore, the write fails
// with [ErrHistoryChanged].
//
// The write fails with [ErrNotApplied] if items is empty.
func WithBatch[T any](ctx context.Context, source string, items []Item[T]) context.Context {
	if len(items) == 0 {
		return withBatch(ctx, source, 0, 0, time.Time{})
	}
	last := &items[len(items)-1]
	if last.reader != nil { // ctx need not be derived from the handler's context
		ctx = context.WithValue(ctx, batchWritesKey{}, &last.reader.writes)
	}
	return withBatch(ctx, source, items[0].Offset, last.Offset, last.Time)
}

var errInvalidBatch = errors.New("a batch needs at least one item, and offsets from 1 on in ascending order")

func withBatch(ctx context.Context, source string, first, last uint64, lastTime time.Time) context.Context {
	id := &writeID{mode: replica.BySource, name: source, sequence: last, batch: &replica.BatchMark{First: first, Time: AtTime(lastTime).at.Time}}
	return context.WithValue(ctx, writeIDKey{}, writeIDFunc(func(context.Context) (*writeID, error) {
		if first == 0 || first > last {
			return nil, rejected(errInvalidBatch)
		}
		return id, id.checkName()
	}))
}
