package collections

import (
	"context"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Cursor is a named position that is stored in a [Log], so that a reader continues where it or its predecessor stopped. One
// reader is active at a time. Others wait, and one of them takes over when the active reader stops or crashes. Most
// programs read with [Cursor.Run].
//
// The log creates the cursor at [Oldest] when it is first used, and keeps it until Delete. Without [KeepUnread], a cursor does not
// prevent retention from removing items. Its methods are safe for concurrent use.
type Cursor[T any] struct{ cursorOps }

// cursorOps provides the methods of [Cursor] that do not depend on the type of the items.
type cursorOps struct{ cursor eventlog.Cursor }

// Cursor returns a handle to the cursor with a name of 1 to 256 bytes. It does not contact the log.
func (l logOps[T]) Cursor(name string) *Cursor[T] {
	return &Cursor[T]{cursorOps{l.store.NewCursor(name)}}
}

// Tail waits until the caller is the cursor's active reader. Then it returns the items from the first uncommitted item on, like
// [Log.Tail]. Items that are delivered but not committed are delivered again to the next reader.
//
// Tail renews the reader's lease in the background and releases it when the loop ends. After a crash, the next reader waits for
// the lease to expire; see [LeaseTime]. While Tail cannot renew the lease in time, it delivers nothing. It fails with [ErrLost]
// if another reader has taken over, or after a Seek or a Delete.
//
// Every Tail reports [ErrTrimmed] until the cursor has moved past the lost items. To accept the loss, commit the item that
// accompanies the error or a later item.
func (c *Cursor[T]) Tail(ctx context.Context) iter.Seq2[Item[T], error] {
	return itemsOf[T](func(yield eventlog.ItemFunc) { c.cursor.Tail(ctx, yield) })
}

// Commit stores that the item and all earlier items have been processed, so a reader may commit only every nth item. Commit
// never moves the cursor back, and is safe to repeat.
//
// Commit works also after the loop of Tail has ended. It fails with [ErrLost] once another reader has taken over, or after a
// Seek or a Delete. An item that no cursor has delivered is committed for the latest Tail of this handle. If there was none,
// the commit succeeds only while the cursor has no active reader.
func (c *Cursor[T]) Commit(ctx context.Context, item Item[T]) error {
	return c.cursor.Commit(ctx, item.reader, item.Offset)
}

// Seek moves the cursor to a position, which may be before its current position. It creates the cursor if necessary. An active
// reader's Tail and Commit fail with [ErrLost], and its next Tail starts at the new position.
func (c cursorOps) Seek(ctx context.Context, p Position) error { return c.cursor.Seek(ctx, p.at) }

// Delete removes the cursor from the log, and reports whether it existed. Commit and the running calls of Tail and Run fail with
// [ErrLost], including those that wait for the cursor. A later call creates the cursor again.
func (c cursorOps) Delete(ctx context.Context) (bool, error) { return c.cursor.Delete(ctx) }

// CursorLease makes its bearer the active reader of a [Cursor]; see [Cursor.AcquireLease].
type CursorLease struct {
	Token LeaseToken
	// Offset is the offset of the first uncommitted item.
	Offset uint64
	// From is the position before that item. Unlike AtOffset, it lets a read mark a loss as estimated.
	From Position
}

// AcquireLease makes the caller the cursor's active reader without binding the lease to this process, for example on behalf of
// an HTTP client. The caller reads with [Log.Tail] or [Log.Read], and passes the token to ExtendLease, CommitLease and
// ReleaseLease on any handle. The lease must be at least 100 ms.
//
// AcquireLease returns false if another reader stays active for the duration of wait. With [WithIdempotencyKey], a repetition
// returns the same token and restarts the lease.
func (c cursorOps) AcquireLease(ctx context.Context, lease, wait time.Duration) (CursorLease, bool, error) {
	l, ok, err := c.cursor.AcquireLease(ctx, lease, wait)
	return CursorLease{LeaseToken(l.Token), l.Offset, Position{l.From}}, ok, err
}

// ExtendLease makes the lease of AcquireLease expire after the given duration from now. It succeeds even after the lease has
// expired, unless another reader has taken over. The error wraps [ErrLost] if the token is malformed or its reader is fenced.
func (c cursorOps) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := engine.CheckLease(lease); err != nil {
		return err
	}
	return c.cursor.ExtendLease(ctx, string(token), lease, clientopt.ExtendWait(ctx))
}

// CommitLease is [Cursor.Commit] for the item with an offset and the lease of AcquireLease. It also restarts the lease.
func (c cursorOps) CommitLease(ctx context.Context, token LeaseToken, offset uint64) error {
	return c.cursor.ApplyToLease(ctx, string(token), func(ref replica.CursorRef) replica.Op { return replica.CommitCursorOp(ref, offset, 0) })
}

// ReleaseLease releases the lease of AcquireLease, so that another reader can take over immediately.
func (c cursorOps) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return c.cursor.ApplyToLease(ctx, string(token), replica.ReleaseCursorOp)
}

// Run waits until the caller is the cursor's active reader, and calls handle with consecutive batches of items until ctx is done.
// It commits each batch after handle has returned nil. A batch has the items that are available, up to [BatchSize] and about 1 MiB;
// Run never waits to fill it. The handler may keep or modify the slice. A distant client reads ahead, but it also commits each
// batch before the next one starts.
//
// Items are processed at least once. Use [Step] to write their output exactly once. A batch that has made a step is repeated with
// the same items, and other items may come in other batches the next time. The handler's error decides what happens next:
//   - After an outage of a collection or a group, such as groups.ErrOffline, [ErrOutcomeUnknown], [ErrDiskFull] or [ErrMemoryFull], Run logs a
//     warning and repeats the batch with backoff.
//   - After [ErrBatchOverlap] or groups.ErrTooLarge, Run splits the batch in half and continues with the first half. It returns the
//     error instead if a step may have an outcome for the batch.
//   - Run returns any other error, and does not commit the batch.
//
// After [ErrStepReused], Run returns that error without a commit, whatever the handler returns.
//
// The handler's context is canceled when ctx is done, and with the cause [ErrLost] when another reader may take over. Run then
// ignores the handler's error. It waits while the log is offline. After a takeover or a Seek, it waits for the cursor again and
// continues at its position. After a Delete, it returns [ErrLost].
//
// Run returns nil when ctx is done. It returns [ErrTrimmed] or [ErrUndecodable] once it has committed the items before the affected
// ones; Seek beyond them to continue. It also returns [ErrHistoryChanged], [ErrClosed] and other errors that waiting does not resolve.
func (c *Cursor[T]) Run(ctx context.Context, handle func(context.Context, []Item[T]) error, opts ...RunOption) error {
	return c.cursor.Run(ctx, batchSizeOf(opts), func(ctx context.Context, batch []eventlog.RawItem) (int, error) {
		items := make([]Item[T], len(batch))
		for i := range batch {
			if err := itemOf(&batch[i], nil, &items[i]); err != nil {
				return i, err
			}
		}
		return 0, handle(ctx, items)
	})
}

// RunOption configures [Cursor.Run].
type RunOption func(*runOptions)

type runOptions struct{ batchSize int }

const defaultBatchSize = 1024

// BatchSize limits the number of items in a batch of [Cursor.Run]. It must be positive, and the default is 1,024.
func BatchSize(n int) RunOption { return func(o *runOptions) { o.batchSize = n } }

func batchSizeOf(opts []RunOption) int {
	o := runOptions{defaultBatchSize}
	for _, set := range opts {
		set(&o)
	}
	return o.batchSize
}
