package collections

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
)

// ItemIdentity identifies the item of a [LeasedItem] for exactly-once writes. It is URL-safe text that any process can use. The
// text before its dot is the same for all deliveries of the item.
type ItemIdentity string

// ExactlyOnce returns a context with which a write takes effect once for this item, its worker group and this step, however
// often the item is delivered. It is meant for the result of [Workers.TakeLease]; in a handler, use [Step] instead.
//
//	_, err := fees.Add(leased.Identity.ExactlyOnce(ctx, "fee"), fill.Account, fill.Fee)
//
// The write may be to any collection, and may be a transaction or a batch of up to 4 MiB. A step has 1 to 256 bytes and covers one
// write to each collection, so a second write to the same collection needs another step. A repetition has no effect and sets
// Outcome.Duplicate; its Value may be zero. A conditional write uses up its step only if its condition holds, and a repetition then
// has OK set. If the identity is empty or malformed, the write fails with [ErrNotApplied].
//
// Workers may skip items and finish in any order, and a dead letter may be retried at any time. The collection has a [Source]
// named "log/group/step", and each write tells it which items the group has finished, so that it needs memory only for the others.
// A write that took effect and is repeated after a Seek or a restore of the log is therefore either recognized or fails with
// [ErrSequenceForgotten]. To apply the writes again on purpose, delete the source.
//
// A new item at an offset that the log has lost is not a duplicate. Unlike a step, the write does not fail for an item that was
// delivered before a restore. A collection holds about two million records of unfinished and recent items, up to three per item;
// beyond that, writes fail with groups.ErrOverloaded.
func (i ItemIdentity) ExactlyOnce(ctx context.Context, step string) context.Context {
	return eventlog.WithIdentity(ctx, step, string(i))
}
