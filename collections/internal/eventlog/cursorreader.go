package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

var errCursorLost = fmt.Errorf("%w: the cursor has another reader, or was moved or deleted", fault.ErrLost)

// cursorGrant is the result of acquiring a cursor.
type cursorGrant struct {
	ref    replica.CursorRef
	offset uint64
	// fresh reports that the grant has created the cursor at the oldest item of a log that was not empty.
	fresh bool
	// estimated reports that offset is only a lower bound, because the cursor was moved to a time whose items are trimmed.
	estimated bool
	pinned    replica.PinnedBatches
	// sentAt is the reading of the handle's clock before the command was sent.
	sentAt time.Duration
}

// acquire makes the bearer of a credential the active reader. It returns nil without an error if another reader stays active
// for the duration of wait. It creates the cursor only while *existed is false, and sets *existed once it has seen the cursor.
func (c *cursor) acquire(ctx context.Context, credential *leasing.Credential, lease, wait time.Duration, existed *bool) (*cursorGrant, error) {
	if c.invalid != nil {
		return nil, c.invalid
	}
	l, g := c.log, &cursorGrant{ref: credential.CursorRef()}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		start, err := l.locate(ctx, logread.Position{})
		if err == nil && *existed {
			err = c.checkExists(ctx)
		}
		if err != nil {
			return nil, fault.AsNotApplied(err)
		}
		g.sentAt, _ = l.clock.Read()
		res, err := l.execute(ctx, replica.AcquireCursorOp(g.ref, l.nodeName, lease, start.At.Offset))
		switch {
		case err != nil:
			return nil, err
		case res.Problem == replica.QueueFull:
			return nil, errTooManyConsumers("cursor")
		case *existed && res.Added > 0 && !res.Replayed: // the cursor was deleted after checkExists
			return nil, l.deleteAgain(ctx, replica.DeleteCursor, "cursor", c.name)
		}
		*existed = true
		if res.OK {
			g.ref.History = res.CursorHistory()
			g.offset = res.Offset()
			g.fresh = res.Added > 0 && start.At.Offset < start.End
			g.estimated = res.Estimated()
			g.pinned = res.PinnedBatches()
			return g, nil
		}
		for x := (&exchange.CursorWait{Name: c.name}); err == nil && !x.Free; {
			err = l.call(waitCtx, x, exchange.CallPoll)
		}
		switch {
		case ctx.Err() != nil:
			return nil, fault.NotApplied(context.Cause(ctx))
		case waitCtx.Err() != nil:
			return nil, nil
		case err != nil:
			return nil, fault.AsNotApplied(err)
		}
		l.coll.Backend.Sleep(ctx, claiming.ContentionDelay) // the member's state or clock may differ from the leader's
	}
}

// checkExists returns an error if the log lacks the cursor.
func (c *cursor) checkExists(ctx context.Context) error {
	x := new(exchange.LogInspect)
	if err := c.log.call(ctx, x, exchange.ModeOf(false)); err != nil {
		return err
	}
	if !slices.ContainsFunc(x.Info.Cursors, func(i exchange.CursorInfo) bool { return i.Name == c.name }) {
		return errConsumerDeleted("cursor", c.name)
	}
	return nil
}

// send executes an operation of a reader.
func (c *cursor) send(ctx context.Context, op replica.Op) error {
	if c.invalid != nil {
		return c.invalid
	}
	switch res, err := c.log.execute(ctx, op); {
	case err != nil:
		return err
	case res.Problem == replica.ClaimLost:
		return fault.NotApplied(errCursorLost)
	case res.Problem == replica.CheckFailed:
		return fault.Rejected(errors.New("the committed offset is beyond the end of the log"))
	case res.Problem == replica.QueueFull:
		return errTooManyConsumers("cursor")
	default:
		return nil
	}
}

// cursorReader is one call of Cursor.Tail or Cursor.Run that has acquired the cursor.
type cursorReader struct {
	cursor *cursor
	ref    replica.CursorRef
	// stop ends the call with a cause.
	stop context.CancelCauseFunc
	// deadline is the reading of the handle's clock until which no other reader can take over, as a time.Duration.
	deadline atomic.Int64
	// renewed receives a value after deadline has increased.
	renewed chan struct{}
	// pinned is from the grant. Only Cursor.Run uses it.
	pinned replica.PinnedBatches
}

// readFunc reads the items of a scan for the active reader. ctx is canceled when the reader stops.
type readFunc func(ctx context.Context, r *cursorReader, s *logread.Scan) error

func (c *cursor) Tail(ctx context.Context, yield ItemFunc) {
	err := holdCursor(ctx, c, new(false), func(ctx context.Context, r *cursorReader, s *logread.Scan) error {
		var lost error
		err := c.log.scan(ctx, s, true, func(item *RawItem, err error) bool {
			item.Reader, lost = r, r.awaitLease(ctx)
			return lost == nil && yield(item, err)
		})
		return cmp.Or(lost, err)
	})
	if err != nil {
		yield(new(RawItem), err)
	}
}

// holdCursor waits until the caller is the active reader, and calls read. See acquire for existed.
func holdCursor(ctx context.Context, c *cursor, existed *bool, read readFunc) error {
	l := c.log
	credential := leasing.ForGrant(l.coll.Local.Access.Group, c.name, nil)
	r := &cursorReader{cursor: c, ref: credential.CursorRef(), renewed: make(chan struct{}, 1)}
	var g *cursorGrant
	maybeGranted := false
	err := l.persist(ctx, func() (err error) {
		g, err = c.acquire(ctx, credential, l.lease, math.MaxInt64, existed)
		maybeGranted = maybeGranted || errors.Is(err, groups.ErrOutcomeUnknown)
		return err
	})
	switch {
	case err == nil:
		r.ref, r.pinned = g.ref, g.pinned
		err = runReader(ctx, r, g, read)
	case maybeGranted:
		r.release(ctx)
	}
	return err
}

// runReader calls read while it keeps the lease. It has released the lease when it returns.
func runReader(ctx context.Context, r *cursorReader, g *cursorGrant, read readFunc) error {
	l := r.cursor.log
	ctx, r.stop = context.WithCancelCause(ctx)
	r.noteRenewal(g.sentAt)
	var renewing sync.WaitGroup
	defer func() {
		r.stop(nil)
		renewing.Wait()
		r.release(ctx)
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.readers, r)
	}()
	if !l.addReader(r) {
		return groups.ErrClosed
	}
	r.cursor.latest.Store(r)
	renewing.Go(func() {
		defer l.renewals.add(r)()
		remaining := func() (time.Duration, <-chan struct{}) { return r.remaining(), nil }
		leasing.Keep(ctx, leasing.CursorSchedule(l.lease), leasing.Holder{Remaining: remaining, Sleep: backoff.SleepOrWake, Renew: r.renew})
	})
	return read(ctx, r, &logread.Scan{At: logread.AtOffset(g.offset), To: math.MaxUint64, FromOldest: g.fresh, Estimated: g.estimated})
}

// remaining returns how long no other reader can take over.
func (r *cursorReader) remaining() time.Duration {
	now, _ := r.cursor.log.clock.Read()
	return time.Duration(r.deadline.Load()) - now
}

// awaitLease waits while the lease may have expired.
func (r *cursorReader) awaitLease(ctx context.Context) error {
	for r.remaining() <= 0 {
		select {
		case <-r.renewed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// noteRenewal records a successful command that was sent at a reading of the clock. All commands renew the lease for the same
// duration, so the latest deadline is valid in whichever order they were applied.
func (r *cursorReader) noteRenewal(sentAt time.Duration) {
	deadline := int64(leasing.Deadline(sentAt, r.cursor.log.lease))
	for old := r.deadline.Load(); deadline > old && !r.deadline.CompareAndSwap(old, deadline); old = r.deadline.Load() {
	}
	select {
	case r.renewed <- struct{}{}:
	default:
	}
}

// renew renews the lease together with the leases of the node's other readers or, if that fails, with an empty commit.
func (r *cursorReader) renew(ctx context.Context) leasing.Result {
	before := r.deadline.Load()
	r.cursor.log.renewals.renew(ctx, r)
	if r.deadline.Load() > before {
		return leasing.Renewed
	}
	switch err := r.commit(ctx, 0); {
	case errors.Is(err, groups.ErrClosed) && !fault.IsTransient(err):
		r.stop(groups.ErrClosed)
		return leasing.Ended
	case err != nil:
		return leasing.Failed
	default:
		return leasing.Renewed
	}
}

// commit commits an offset, which may be zero, and renews the lease unless it was released.
func (r *cursorReader) commit(ctx context.Context, offset uint64) error {
	sentAt, _ := r.cursor.log.clock.Read()
	err := r.cursor.send(ctx, replica.CommitCursorOp(r.ref, offset, 0))
	if err == nil {
		r.noteRenewal(sentAt)
	} else if errors.Is(err, fault.ErrLost) {
		r.stop(errCursorLost)
	}
	return err
}

// release ends the lease, even if ctx is done. If that fails, the lease expires.
func (r *cursorReader) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout(r.cursor.log.coll.Backend, engine.ShutdownTimeout))
	defer cancel()
	_ = r.cursor.send(ctx, replica.ReleaseCursorOp(r.ref))
}

// Commit implements Cursor.Commit. reader has delivered the item, or nil.
func (c *cursor) Commit(ctx context.Context, r Reader, offset uint64) error {
	if r == nil || r.cursor.name != c.name || r.cursor.log != c.log {
		r = c.latest.Load()
	}
	if r == nil {
		return c.send(ctx, replica.CommitCursorOp(replica.CursorRef{Name: c.name}, offset, 0))
	}
	return r.commit(ctx, offset)
}

// addReader registers a reader for releaseReaders. It returns false if the handle is closed.
func (l *Log) addReader(r *cursorReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readers != nil {
		l.readers[r] = struct{}{}
	}
	return l.readers != nil
}

// releaseReaders ends the readers and releases their leases.
func (l *Log) releaseReaders(ctx context.Context) {
	l.mu.Lock()
	readers := l.readers
	l.readers = nil
	l.mu.Unlock()
	var ops []replica.Op
	for r := range readers {
		r.stop(groups.ErrClosed)
		ops = append(ops, replica.ReleaseCursorOp(r.ref))
	}
	if len(ops) == 0 {
		return
	}
	if _, _, err := l.coll.Apply(ctx, replica.NewCommand(0, ops...)); err != nil {
		l.logger.Info("cannot release cursors; other readers wait until their leases expire", "cursors", len(ops), "err", err)
	}
}

// cursor is the untyped part of a Cursor.
type cursor struct {
	log  *Log
	name string
	// invalid is the error for an invalid name, which all methods return.
	invalid error
	// latest is the reader of the latest Tail.
	latest atomic.Pointer[cursorReader]
}

// NewCursor implements Handle.
func (l *Log) NewCursor(name string) Cursor {
	c := &cursor{log: l}
	c.name, c.invalid = consumerName("cursor", name)
	return c
}

// Seek implements Cursor.
func (c *cursor) Seek(ctx context.Context, p logread.Position) error {
	if c.invalid != nil {
		return c.invalid
	}
	res, err := c.log.seekCursor(ctx, c.name, p)
	if err == nil && res.Problem == replica.QueueFull {
		err = errTooManyConsumers("cursor")
	}
	return err
}

// Delete implements Cursor.
func (c *cursor) Delete(ctx context.Context) (bool, error) {
	if c.invalid != nil {
		return false, c.invalid
	}
	res, err := c.log.executeIdentified(ctx, replica.Op{Act: replica.DeleteCursor, Key: replica.Text(c.name)})
	return res.OK, err
}

// AcquireLease implements Cursor.
func (c *cursor) AcquireLease(ctx context.Context, lease, wait time.Duration) (CursorLease, bool, error) {
	identity, err := engine.LeaseIdentity(ctx, replica.AcquireCursor, replica.Text(c.name))
	if err = cmp.Or(err, engine.CheckLease(lease)); err != nil {
		return CursorLease{}, false, err
	}
	credential := leasing.ForGrant(c.log.coll.Local.Access.Group, c.name, identity)
	g, err := c.acquire(ctx, credential, min(lease, engine.MaxLease), max(wait, 0), new(clientopt.ExistingConsumer(ctx)))
	if g == nil {
		return CursorLease{}, false, err
	}
	credential.Number = g.ref.History
	for _, batch := range g.pinned {
		clientopt.NotePinned(ctx, clientopt.Batch(batch))
	}
	from := logread.AtOffset(g.offset)
	if g.estimated {
		from = logread.AtTime(time.Time{}) // resolves to offset 1, like the position of the Seek
	}
	return CursorLease{credential.Token(), g.offset, from}, true, nil
}

func (c *cursor) ApplyToLease(ctx context.Context, token string, op func(replica.CursorRef) replica.Op) error {
	ref, err := c.bearer(token)
	if err != nil {
		return err
	}
	return c.send(ctx, op(ref))
}

// bearer returns the reader that a token from AcquireLease identifies.
func (c *cursor) bearer(token string) (replica.CursorRef, error) {
	credential, err := engine.ParseLeaseToken(token)
	if err != nil {
		return replica.CursorRef{}, err
	}
	if credential.Key != c.name {
		return replica.CursorRef{}, fault.NotApplied(fault.ErrInvalidLeaseToken)
	}
	return credential.CursorRef(), nil
}

// CursorLease mirrors the type of package collections, which documents the fields.
type CursorLease struct {
	Token  string
	Offset uint64
	From   logread.Position
}
