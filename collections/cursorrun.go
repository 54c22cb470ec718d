package collections

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Run waits until the caller is the cursor's active reader, and calls handle with consecutive batches of items until ctx is done.
// It commits each batch after handle has returned nil. A batch has the items that are available, up to [BatchSize] and about 1 MiB;
// Run never waits to fill it. The handler may keep or modify the slice.
//
// Items are processed at least once, and may come in other batches the next time. Use [WithBatch] to write their output exactly
// once. The handler's error decides what happens next:
//   - After an outage of a collection or a group, such as groups.ErrOffline, [ErrOutcomeUnknown] or [ErrDiskFull], Run logs a
//     warning and repeats the batch with backoff.
//   - After [ErrBatchOverlap] or groups.ErrTooLarge, Run splits the batch in half and continues with the first half.
//   - Run returns any other error, and does not commit the batch.
//
// If a second write with [WithBatch] for the same items was rejected, Run returns that error without a commit, whatever the
// handler returns.
//
// The handler's context is canceled when ctx is done, and with the cause [ErrLost] when another reader may take over. Run then
// ignores the handler's error. It waits while the log is offline. After a takeover, a Seek or a Delete, it waits for the cursor
// again and continues at its position.
//
// Run returns nil when ctx is done. It returns [ErrTrimmed] or [ErrUndecodable] once it has committed the items before the affected
// ones; Seek beyond them to continue. It also returns [ErrHistoryChanged], [ErrClosed] and other errors that waiting does not resolve.
func (c *Cursor[T]) Run(ctx context.Context, handle func(context.Context, []Item[T]) error, opts ...RunOption) error {
	return c.run(ctx, opts, func(ctx context.Context, batch []rawItem) (int, error) {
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

// batchHandler decodes a batch and calls the user's handler. If it cannot decode an item, it returns the item's index instead.
type batchHandler func(context.Context, []rawItem) (undecodable int, err error)

// stage is one call of [Cursor.Run].
type stage struct {
	runOptions
	log    *logCore
	handle batchHandler
}

// errReaderLost ends one reader of a stage. Unlike errCursorLost, it cannot come from a handler that uses another cursor.
var errReaderLost = errors.New("the stage has lost its cursor")

// stageBackoff spaces the attempts for one batch.
var stageBackoff = backoff.Exponential(offlineRetryDelay, time.Second)

func (c *cursor) run(ctx context.Context, opts []RunOption, handle batchHandler) error {
	s := &stage{runOptions{defaultBatchSize}, c.store.(*logCore), handle}
	for _, set := range opts {
		set(&s.runOptions)
	}
	if s.batchSize < 1 {
		return fmt.Errorf("collections: BatchSize: %d is not positive", s.batchSize)
	}
	for {
		err := holdCursor(ctx, c, s.read)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != errReaderLost:
			return err
		}
	}
}

// read processes batches until the reader stops.
func (s *stage) read(ctx context.Context, r *cursorReader, scan *logread.Scan) (err error) {
	var batch []rawItem
	for err == nil {
		var failed error
		_, err = s.log.scanBatch(ctx, scan, true, func(item *rawItem, loss error) bool {
			item.reader, batch, failed = r, append(batch, *item), loss
			if loss == nil && len(batch) == s.batchSize {
				batch, failed = batch[:0], s.process(ctx, r, batch)
			}
			return failed == nil
		})
		switch {
		case failed != nil:
			err = failed
		case err == nil && len(batch) > 0:
			batch, err = batch[:0], s.process(ctx, r, batch)
		}
		clear(batch[:cap(batch)]) // an idle stage must not keep its latest items in memory
	}
	switch cause := context.Cause(ctx); cause {
	case nil:
		return err
	case errCursorLost:
		return errReaderLost
	default:
		return cause
	}
}

// process handles and commits a batch, if necessary in parts.
func (s *stage) process(ctx context.Context, r *cursorReader, batch []rawItem) error {
	for attempt := 1; ; attempt++ {
		if err := r.awaitLease(ctx); err != nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
		leased, stop := r.whileLeased(ctx)
		split, err := s.handle(r.writes.begin(leased), batch)
		interrupted := leased.Err() != nil
		stop()
		secondWrite := r.writes.end()
		if secondWrite != nil {
			return secondWrite
		}
		if errors.Is(err, ErrBatchOverlap) || errors.Is(err, groups.ErrTooLarge) {
			split = len(batch) / 2
		}
		switch {
		case err == nil:
			return s.commit(ctx, r, batch[len(batch)-1].offset)
		case split > 0:
			if err := s.process(ctx, r, batch[:split]); err != nil {
				return err
			}
			return s.process(ctx, r, batch[split:])
		case interrupted:
		case !isOutage(err):
			return err
		default:
			if attempt == 1 {
				s.log.logger.Warn("a batch has failed and will be repeated", "cursor", r.cursor.name, "offset", batch[0].offset, "err", err)
			}
			backoff.Sleep(ctx, stageBackoff.Delay(attempt, rand.Float64()))
		}
	}
}

// isOutage reports whether a handler has failed only because a collection or a group was unavailable or full.
func isOutage(err error) bool {
	timedOut := errors.Is(err, ErrNotApplied) && errors.Is(err, context.DeadlineExceeded)
	return isTransient(err) || timedOut || errors.Is(err, errMemberUnreachable) || errors.Is(err, ErrDiskFull) || errors.Is(err, ErrLogFull)
}

// commit commits an offset, and waits through outages. Once ctx is done, it makes a last attempt, so that a stage that is
// stopped does not leave a finished batch to its successor.
func (s *stage) commit(ctx context.Context, r *cursorReader, offset uint64) error {
	err := s.log.persist(ctx, func() error { return r.commit(ctx, offset) })
	if err == nil || ctx.Err() == nil || context.Cause(ctx) == errCursorLost {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	return r.commit(ctx, offset)
}

// whileLeased returns a context that is canceled when the reader's lease may have expired. The caller must call stop.
func (r *cursorReader) whileLeased(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		interval := r.cursor.store.(*logCore).lease / 10 // timers stop while the host is suspended, but the lease does not
		for left := r.remaining(); left > 0 && ctx.Err() == nil; left = r.remaining() {
			backoff.Sleep(ctx, min(left, interval))
		}
		cancel(ErrLost)
	})
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}
