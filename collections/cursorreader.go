package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

var errCursorLost = fmt.Errorf("%w: the cursor has another reader, or was moved or deleted", ErrLost)

// cursorRefOf returns the reader that a credential from leasing.ForGrant identifies. The credential's number is the
// replica.CursorRef.History, which the reader learns with the grant.
func cursorRefOf(credential *leasing.Credential) replica.CursorRef {
	proof := credential.Proof()
	return replica.CursorRef{Name: credential.Key, Proof: string(proof[:]), History: credential.Number}
}

// cursorGrant is the result of acquiring a cursor.
type cursorGrant struct {
	ref    replica.CursorRef
	offset uint64
	// fresh reports that the grant has created the cursor at the oldest item of a log that was not empty.
	fresh bool
	// estimated reports that offset is only a lower bound, because the cursor was moved to a time whose items are trimmed.
	estimated bool
	// sentAt is the reading of the handle's clock before the command was sent.
	sentAt time.Duration
}

// acquire makes the bearer of a credential the active reader. It returns nil without an error if another reader stays active
// for the duration of wait.
func (c *cursor) acquire(ctx context.Context, credential *leasing.Credential, lease, wait time.Duration) (*cursorGrant, error) {
	if c.invalid != nil {
		return nil, c.invalid
	}
	l, g := c.store.(*logCore), &cursorGrant{ref: cursorRefOf(credential)}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		start, err := l.locate(ctx, Oldest())
		if err != nil {
			return nil, asNotApplied(err)
		}
		g.sentAt, _ = l.clock.Read()
		res, err := l.execute(ctx, replica.AcquireCursorOp(g.ref, l.nodeName, lease, start.At.Offset))
		switch {
		case err != nil:
			return nil, err
		case res.Problem == replica.QueueFull:
			return nil, errTooManyConsumers("cursor")
		case res.OK:
			g.ref.History, g.offset, g.fresh = res.Turn, res.Token, res.Added > 0 && start.At.Offset < start.End
			g.estimated = res.Estimated()
			return g, nil
		}
		for x := (&cursorWait{name: c.name}); err == nil && !x.free; {
			err = l.call(waitCtx, x, callPoll)
		}
		switch {
		case ctx.Err() != nil:
			return nil, notApplied(context.Cause(ctx))
		case waitCtx.Err() != nil:
			return nil, nil
		case err != nil:
			return nil, asNotApplied(err)
		}
		l.coll.backend.sleep(ctx, claiming.ContentionDelay) // the member's state or clock may differ from the leader's
	}
}

// cursorWait waits for up to logPollTimeout until a cursor has no active reader.
type cursorWait struct {
	name string
	free bool
}

func (*cursorWait) method() method              { return methodCursorWait }
func (x *cursorWait) request(c *wirefmt.Coder)  { c.Text(&x.name, replica.MaxNameSize) }
func (x *cursorWait) response(c *wirefmt.Coder) { c.Bool(&x.free) }

func (x *cursorWait) serve(ctx context.Context, m *member, _ func() error) error {
	return m.pollLog(ctx, logPollTimeout, func() (bool, int64, error) {
		var state replica.Cursor
		_, err := m.viewLog(ctx, groups.Weak, func(sm *stateMachine) { state, _ = sm.data.Log().Cursor(x.name) })
		x.free = err == nil && !state.Held(m.now())
		return x.free, state.Until, err
	})
}

// send executes an operation of a reader.
func (c *cursor) send(ctx context.Context, op replica.Op) error {
	if c.invalid != nil {
		return c.invalid
	}
	switch res, err := c.store.(*logCore).execute(ctx, op); {
	case err != nil:
		return err
	case res.Problem == replica.ClaimLost:
		return notApplied(errCursorLost)
	case res.Problem == replica.CheckFailed:
		return rejected(errors.New("the committed offset is beyond the end of the log"))
	case res.Problem == replica.QueueFull:
		return errTooManyConsumers("cursor")
	default:
		return nil
	}
}

// cursorReader is one call of [Cursor.Tail] or [Cursor.Run] that has acquired the cursor.
type cursorReader struct {
	cursor *cursor
	ref    replica.CursorRef
	// stop ends the call with a cause.
	stop context.CancelCauseFunc
	// deadline is the reading of the handle's clock until which no other reader can take over, as a time.Duration.
	deadline atomic.Int64
	// renewed receives a value after deadline has increased.
	renewed chan struct{}
	// writes is used only by [Cursor.Run].
	writes batchWrites
}

// readFunc reads the items of a scan for the active reader. ctx is canceled when the reader stops.
type readFunc func(ctx context.Context, r *cursorReader, s *logread.Scan) error

func (c *cursor) tail(ctx context.Context, yield itemFunc) {
	err := holdCursor(ctx, c, func(ctx context.Context, r *cursorReader, s *logread.Scan) error {
		var lost error
		err := c.store.(*logCore).scan(ctx, s, true, func(item *rawItem, err error) bool {
			item.reader, lost = r, r.awaitLease(ctx)
			return lost == nil && yield(item, err)
		})
		return cmp.Or(lost, err)
	})
	if err != nil {
		yield(new(rawItem), err)
	}
}

// holdCursor waits until the caller is the active reader, and calls read. It is not a method, because generic code must not
// reach a readFunc; see core.
func holdCursor(ctx context.Context, c *cursor, read readFunc) error {
	l := c.store.(*logCore)
	credential := leasing.ForGrant(l.coll.instance.access.Group, c.name, nil)
	r := &cursorReader{cursor: c, ref: cursorRefOf(credential), renewed: make(chan struct{}, 1)}
	var g *cursorGrant
	maybeGranted := false
	err := l.persist(ctx, func() (err error) {
		g, err = c.acquire(ctx, credential, l.lease, math.MaxInt64)
		maybeGranted = maybeGranted || errors.Is(err, ErrOutcomeUnknown)
		return err
	})
	switch {
	case err == nil:
		r.ref = g.ref
		err = runReader(ctx, r, g, read)
	case maybeGranted:
		r.release(ctx)
	}
	return err
}

// runReader calls read while it keeps the lease. It has released the lease when it returns.
func runReader(ctx context.Context, r *cursorReader, g *cursorGrant, read readFunc) error {
	l := r.cursor.store.(*logCore)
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
		return ErrClosed
	}
	r.cursor.latest.Store(r)
	renewing.Go(func() {
		defer l.coll.renewals.add(r)()
		remaining := func() (time.Duration, <-chan struct{}) { return r.remaining(), nil }
		leasing.Keep(ctx, leasing.CursorSchedule(l.lease), leasing.Holder{Remaining: remaining, Sleep: backoff.SleepOrWake, Renew: r.renew})
	})
	return read(ctx, r, &logread.Scan{At: logread.AtOffset(g.offset), To: math.MaxUint64, FromOldest: g.fresh, Estimated: g.estimated})
}

// remaining returns how long no other reader can take over.
func (r *cursorReader) remaining() time.Duration {
	now, _ := r.cursor.store.(*logCore).clock.Read()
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
	deadline := int64(leasing.Deadline(sentAt, r.cursor.store.(*logCore).lease))
	for old := r.deadline.Load(); deadline > old && !r.deadline.CompareAndSwap(old, deadline); old = r.deadline.Load() {
	}
	select {
	case r.renewed <- struct{}{}:
	default:
	}
}

// renew renews the lease together with those of the node's other readers or, if that fails, with an empty commit.
func (r *cursorReader) renew(ctx context.Context) leasing.Result {
	before := r.deadline.Load()
	r.cursor.store.(*logCore).coll.renewals.renew(ctx, r)
	if r.deadline.Load() > before {
		return leasing.Renewed
	}
	switch err := r.commit(ctx, 0); {
	case errors.Is(err, ErrClosed) && !isTransient(err):
		r.stop(ErrClosed)
		return leasing.Ended
	case err != nil:
		return leasing.Failed
	default:
		return leasing.Renewed
	}
}

// commit commits an offset, which may be zero, and renews the lease unless it was released.
func (r *cursorReader) commit(ctx context.Context, offset uint64) error {
	sentAt, _ := r.cursor.store.(*logCore).clock.Read()
	err := r.cursor.send(ctx, replica.CommitCursorOp(r.ref, offset, 0))
	if err == nil {
		r.noteRenewal(sentAt)
	} else if errors.Is(err, ErrLost) {
		r.stop(errCursorLost)
	}
	return err
}

// release ends the lease, even if ctx is done. If that fails, the lease expires.
func (r *cursorReader) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	_ = r.cursor.send(ctx, replica.ReleaseCursorOp(r.ref))
}

// commit implements [Cursor.Commit]. r is the reader that delivered the item, or nil.
func (c *cursor) commit(ctx context.Context, r *cursorReader, offset uint64) error {
	if r == nil || r.cursor.name != c.name || r.cursor.store != c.store {
		r = c.latest.Load()
	}
	if r == nil {
		return c.send(ctx, replica.CommitCursorOp(replica.CursorRef{Name: c.name}, offset, 0))
	}
	return r.commit(ctx, offset)
}

// addReader registers a reader for releaseReaders. It returns false if the handle is closed.
func (l *logCore) addReader(r *cursorReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readers != nil {
		l.readers[r] = struct{}{}
	}
	return l.readers != nil
}

// releaseReaders ends the readers and releases their leases.
func (l *logCore) releaseReaders(ctx context.Context) {
	l.mu.Lock()
	readers := l.readers
	l.readers = nil
	l.mu.Unlock()
	var ops []replica.Op
	for r := range readers {
		r.stop(ErrClosed)
		ops = append(ops, replica.ReleaseCursorOp(r.ref))
	}
	if len(ops) == 0 {
		return
	}
	if _, _, err := l.coll.backend.apply(ctx, replica.NewCommand(0, ops...)); err != nil {
		l.logger.Info("cannot release cursors; other readers wait until their leases expire", "cursors", len(ops), "err", err)
	}
}
