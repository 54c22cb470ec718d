package collections

import (
	"cmp"
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Cursor is a named position that is stored in a [Log], so that a reader continues where it or its predecessor stopped. One
// reader is active at a time. Others wait, and one of them takes over when the active reader stops or crashes. Most
// programs read with [Cursor.Run].
//
// The log creates the cursor at [Oldest] when it is first used, and keeps it until Delete. Without [KeepUnread], a cursor does not
// prevent retention from removing items. Its methods are safe for concurrent use.
type Cursor[T any] struct{ *cursor }

// Cursor returns a handle to the cursor with a name of 1 to 256 bytes. It does not contact the log.
func (l logOps[T]) Cursor(name string) *Cursor[T] { return &Cursor[T]{newCursor(l.store, name)} }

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
	return itemsOf[T](func(yield itemFunc) { c.tail(ctx, yield) })
}

// Commit stores that the item and all earlier items have been processed, so a reader may commit only every nth item. Commit
// never moves the cursor back, and is safe to repeat.
//
// Commit works also after the loop of Tail has ended. It fails with [ErrLost] once another reader has taken over, or after a
// Seek or a Delete. An item that no cursor has delivered is committed for the latest Tail of this handle. If there was none,
// the commit succeeds only while the cursor has no active reader.
func (c *Cursor[T]) Commit(ctx context.Context, item Item[T]) error {
	return c.commit(ctx, item.reader, item.Offset)
}

// cursor is the untyped part of a [Cursor].
type cursor struct {
	store logStore
	name  string
	// invalid is the error for an invalid name, which all methods return.
	invalid error
	// latest is the reader of the latest Tail.
	latest atomic.Pointer[cursorReader]
}

func newCursor(store logStore, name string) *cursor {
	c := &cursor{store: store}
	c.name, c.invalid = consumerName("cursor", name)
	return c
}

// Seek moves the cursor to a position, which may be before its current position. It creates the cursor if necessary. An active
// reader's Tail and Commit fail with [ErrLost], and its next Tail starts at the new position.
func (c *cursor) Seek(ctx context.Context, p Position) error {
	if c.invalid != nil {
		return c.invalid
	}
	res, err := c.store.(*logCore).seek(ctx, replica.SeekCursor, c.name, p)
	if err == nil && res.Problem == replica.QueueFull {
		err = errTooManyConsumers("cursor")
	}
	return err
}

// Delete removes the cursor from the log, and reports whether it existed. An active reader's Tail and Commit fail with
// [ErrLost].
func (c *cursor) Delete(ctx context.Context) (bool, error) {
	if c.invalid != nil {
		return false, c.invalid
	}
	res, err := c.store.(*logCore).executeIdentified(ctx, replica.Op{Act: replica.DeleteCursor, Key: replica.Text(c.name)})
	return res.OK, err
}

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
func (c *cursor) AcquireLease(ctx context.Context, lease, wait time.Duration) (CursorLease, bool, error) {
	identity, err := leaseIdentity(ctx, replica.AcquireCursor, replica.Text(c.name))
	if err = cmp.Or(err, checkLease(lease)); err != nil {
		return CursorLease{}, false, err
	}
	credential := leasing.ForGrant(c.store.(*logCore).coll.instance.access.Group, c.name, identity)
	g, err := c.acquire(ctx, credential, min(lease, maxLease), max(wait, 0))
	if g == nil {
		return CursorLease{}, false, err
	}
	credential.Number = g.ref.History
	from := AtOffset(g.offset)
	if g.estimated {
		from = AtTime(time.Time{}) // resolves to offset 1, like the position of the Seek
	}
	return CursorLease{LeaseToken(credential.Token()), g.offset, from}, true, nil
}

// ExtendLease makes the lease of AcquireLease expire after the given duration from now. It succeeds even after the lease has
// expired, unless another reader has taken over. The error wraps [ErrLost] if the token is malformed or its reader is fenced.
func (c *cursor) ExtendLease(ctx context.Context, token LeaseToken, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	return c.applyToLease(ctx, token, func(ref replica.CursorRef) replica.Op { return replica.CommitCursorOp(ref, 0, min(lease, maxLease)) })
}

// CommitLease is [Cursor.Commit] for the item with an offset and the lease of AcquireLease. It also restarts the lease.
func (c *cursor) CommitLease(ctx context.Context, token LeaseToken, offset uint64) error {
	return c.applyToLease(ctx, token, func(ref replica.CursorRef) replica.Op { return replica.CommitCursorOp(ref, offset, 0) })
}

// ReleaseLease releases the lease of AcquireLease, so that another reader can take over immediately.
func (c *cursor) ReleaseLease(ctx context.Context, token LeaseToken) error {
	return c.applyToLease(ctx, token, replica.ReleaseCursorOp)
}

func (c *cursor) applyToLease(ctx context.Context, token LeaseToken, op func(replica.CursorRef) replica.Op) error {
	credential, err := parseLeaseToken(token)
	if err != nil {
		return err
	}
	if credential.Key != c.name {
		return notApplied(errInvalidLeaseToken)
	}
	return c.send(ctx, op(cursorRefOf(credential)))
}
