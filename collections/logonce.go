package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
)

// ExactlyOnce returns a context with which a write takes effect once for this item, this worker group and this step, however
// often the item is delivered:
//
//	_, err := fees.Add(job.ExactlyOnce(ctx, "fee"), fill.Account, fill.Fee)
//
// The write may be to any collection, and may be a transaction or a batch of up to 1 MiB. A step has 1 to 256 bytes and covers one
// write to each collection, so a second write to the same collection needs another step. A repetition has no effect and sets
// Outcome.Duplicate; its Value may be zero. A conditional write uses up its step only if its condition holds, and a repetition then
// has OK set. A handler that uses an outcome or branches on a condition therefore needs [Step].
//
// Within one call of a pool's handler, a different write with a step that is used up fails with [ErrStepReused], and so does the
// attempt. Functions, conditions, TTLs, delays and the keys of jobs that are not unique are not compared.
//
// Handlers may skip items and finish in any order, and a dead letter may be retried at any time. The collection has a [Source]
// named "log/group/step", and each write tells it which items the group has finished, so that it needs memory only for the others.
// A write for a finished item, as after a Seek or a restore of the log, is therefore either recognized or fails with
// [ErrSequenceForgotten]. If its condition was false, the worker records that with two more writes after it has completed the item.
// These records use a second source, which is listed and deleted with the first. The write may still take effect if the worker
// crashed before the record or missed the response to the completion, if the collection did not accept the record within 5 s
// (which is logged), if the last attempt skipped the write, or if the worker uses a lease token or HTTP or runs v0.7 or earlier.
// To apply the writes again on purpose, delete the source.
//
// The write fails with [ErrLost] if the log and the collection were restored after the item was delivered. A new item at an offset
// that the log has lost is not a duplicate. A collection holds about two million records of unfinished and recent items, up to
// three per item; beyond that, writes fail with groups.ErrOverloaded.
//
// The node logs a warning, at most once in 10 minutes per source, if a repetition returns a zero outcome, if a conditional write takes
// effect although a later write for the item is a duplicate, or if a handler uses a step twice. Correct programs can also cause these.
//
// Deprecated: Use [Step] in the handler of a pool. Without a pool, use [Workers.TakeLease] and [ItemIdentity.ExactlyOnce]. A step does
// not recognize the writes of ExactlyOnce, so finish all items, including dead letters, before you switch.
func (j *LogJob[T]) ExactlyOnce(ctx context.Context, step string) context.Context {
	return eventlog.WithJob(ctx, step, j.held, j.item.Time)
}

// ItemIdentity identifies the item of a [LeasedItem] for exactly-once writes. It is URL-safe text that any process can use. The
// text before its dot is the same for all deliveries of the item.
type ItemIdentity string

// ExactlyOnce is [LogJob.ExactlyOnce] for the item. If the identity is empty or malformed, the write fails with [ErrNotApplied].
// It does not detect a reused step or a restore, and does not record a false condition. In a handler, use [Step] instead.
func (i ItemIdentity) ExactlyOnce(ctx context.Context, step string) context.Context {
	return eventlog.WithIdentity(ctx, step, string(i))
}

// ErrBatchOverlap reports that a write with [WithBatch] covers both items that the collection has accepted and items that it has
// not, because a crashed reader had other batches. [Cursor.Run] handles it by splitting the batch; a batch of one item never
// overlaps. The error wraps [ErrNotApplied].
var ErrBatchOverlap = fault.ErrBatchOverlap

// WithBatch returns a context with which one write holds the output of all items of a batch, and takes effect once for each
// item. It is meant for the handler of [Cursor.Run]:
//
//	_, err := words.Append(collections.WithBatch(ctx, "splitter", lines), output...)
//
// The write may be to any collection, and may be a transaction or a batch of up to 1 MiB. It uses all offsets from the lowest
// to the highest as sequence numbers of the source; see [WithSequence]. If the collection has accepted all of them, the write is a
// duplicate, and its result may be zero or describe an earlier batch. If it has accepted only some, the write fails with
// [ErrBatchOverlap], which the handler must return. A conditional write uses up the numbers only if its condition holds.
//
// A source covers one write to each collection. Within one call of the handler, a second write for any of the same items fails
// with [ErrNotApplied] and ends Run without a commit, unless the first has failed. The first write still counts for all of its
// items, so their missing output needs another source name. Outside of a handler, such a write is a duplicate.
//
// A source belongs to one input log. If that log has given an accepted offset to a later item, as after a restore, the write fails
// with [ErrHistoryChanged]; use a new source name then. A duplicate fails with [ErrNotApplied] and ends Run if this node made the
// source's latest write for another log. The write fails with [ErrLost] if the log and the collection were restored after a cursor
// delivered the items, and with [ErrNotApplied] if items is empty.
//
// If all writes of a reader are duplicates, the node logs a warning, and has a note with the code only-duplicates for 10 minutes or
// until its next new write with the source. This is expected after a crash or a Seek. To rebuild the collection, delete the source.
//
// Deprecated: Use [Step] in the handler of [Cursor.Run], and [WithSequence] with the offset of each item elsewhere. A step does not
// recognize the writes of WithBatch, so let the cursor commit all items before you switch.
func WithBatch[T any](ctx context.Context, source string, items []Item[T]) context.Context {
	if len(items) == 0 {
		return engine.WithBatch(ctx, source, 0, 0, time.Time{})
	}
	first, last := items[0].Offset, &items[0]
	for i := range items { // The handler may have reordered them.
		first = min(first, items[i].Offset)
		if items[i].Offset >= last.Offset {
			last = &items[i]
		}
	}
	if last.reader != nil { // ctx need not be derived from the handler's context
		ctx = last.reader.TrackWrites(ctx)
	}
	return engine.WithBatch(ctx, source, first, last.Offset, last.Time)
}
