package eventlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/node"
)

// BatchHandler decodes a batch and calls the user's handler. If it cannot decode an item, it returns the item's index instead.
type BatchHandler func(context.Context, []RawItem) (undecodable int, err error)

// stage is one call of Cursor.Run.
type stage struct {
	batchSize int
	log       *Log
	handle    BatchHandler
}

// errReaderLost ends one reader of a stage. Unlike errCursorLost, it cannot come from a handler that uses another cursor.
var errReaderLost = errors.New("the stage has lost its cursor")

// stageBackoff spaces the attempts for one batch.
var stageBackoff = backoff.Exponential(engine.OfflineRetryDelay, time.Second)

func (c *cursor) Run(ctx context.Context, batchSize int, handle BatchHandler) error {
	s := &stage{batchSize, c.log, handle}

	if s.batchSize < 1 {
		return fmt.Errorf("collections: BatchSize: %d is not positive", s.batchSize)
	}
	existed := false
	for {
		err := holdCursor(node.WithWork(ctx), c, &existed, s.read)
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
	b := &batcher{stage: s, reader: r, scan: scan}
	receive := func(x *logread.Batch) (bool, error) { return true, b.receive(ctx, x) }
	for err == nil && !s.log.readsRemotely() {
		_, err = s.log.scanBatch(ctx, scan, true, receive)
	}
	if err == nil {
		b.ahead = s.log.prefetch(ctx, scan)
		defer b.ahead.stop()
	}
	for err == nil {
		_, err = b.ahead.next(receive)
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

// batcher divides the items of one reader into batches, and runs them.
type batcher struct {
	*stage
	reader *cursorReader
	scan   *logread.Scan
	ahead  *prefetcher // nil while the log is near
	// items is the next batch, and size is the size of its values in bytes.
	items []RawItem
	size  int
}

// receive processes the items of a response. It keeps the last items if their batch continues in the next response.
func (b *batcher) receive(ctx context.Context, x *logread.Batch) error {
	var failed error
	_, err := b.log.deliver(ctx, b.scan, x, func(item *RawItem, loss error) bool {
		if loss != nil {
			failed = cmp.Or(b.runPartial(ctx), loss)
		} else {
			failed = b.add(ctx, item)
		}
		return failed == nil
	})
	err = cmp.Or(failed, err)
	if err != nil || b.ahead.hasNext() {
		return err
	}
	return b.runPartial(ctx)
}

// add adds an item to the batch, and runs the batch if it is complete.
func (b *batcher) add(ctx context.Context, item *RawItem) error {
	item.Reader = b.reader
	b.items, b.size = append(b.items, *item), b.size+len(item.value)
	pinned := b.reader.pinned.Contains(item.Offset)
	if pinned { // the batch may outlive the response
		b.items[len(b.items)-1].value = bytes.Clone(item.value)
	}
	full := len(b.items) == b.batchSize || b.ahead != nil && b.size >= logread.MaxBatch
	if b.reader.pinned.CutsAfter(item.Offset) || full && !pinned {
		return b.run(ctx)
	}
	return nil
}

// runPartial runs an incomplete batch, unless it is empty or must be repeated with the same items.
func (b *batcher) runPartial(ctx context.Context) error {
	if len(b.items) == 0 || b.reader.pinned.Contains(b.items[0].Offset) {
		return nil
	}
	return b.run(ctx)
}

func (b *batcher) run(ctx context.Context) error {
	err := b.runBatch(ctx, b.reader, b.items)
	clear(b.items) // an idle stage must not keep its latest items in memory
	b.items, b.size = b.items[:0], 0
	return err
}

// runBatch processes a batch unless the node is shutting down. A shutdown that starts later waits for the batch.
func (s *stage) runBatch(ctx context.Context, r *cursorReader, batch []RawItem) error {
	finish, ok := s.log.coll.Local.Node.StartWork(func() {}, func() { r.stop(groups.ErrClosed) })
	if !ok {
		return groups.ErrClosed
	}
	defer finish()
	return s.process(ctx, r, batch)
}

// process handles and commits a batch, if necessary in parts.
func (s *stage) process(ctx context.Context, r *cursorReader, batch []RawItem) error {
	first, last := &batch[0], &batch[len(batch)-1]
	unit := replica.Unit{First: first.Offset, Last: last.Offset, FirstTime: first.Time.UnixNano(), LastTime: last.Time.UnixNano()}
	for attempt := 1; ; attempt++ {
		if err := r.awaitLease(ctx); err != nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
		leased, stop := r.whileLeased(ctx)
		a := &engine.Attempt{Source: s.log.coll, Delivery: replica.BatchDelivery(r.ref, unit)}
		split, err := s.callHandler(a.Context(leased), batch)
		interrupted := leased.Err() != nil
		stop()
		if reused := a.Steps.End(); reused != nil {
			return reused
		}
		switch needsSplit := fault.NeedsSplit(err); {
		case needsSplit && a.Steps.MayHaveOutcome(), split > 0 && r.pinned.Contains(first.Offset):
			return fmt.Errorf("%w; the batch from offset %d to %d cannot be split, because a step may have an outcome for it", err, first.Offset, last.Offset)
		case needsSplit:
			split = len(batch) / 2
		case errors.Is(err, fault.ErrLost): // a step may notice before a renewal does
			_ = r.commit(ctx, 0) // stops the reader if the loss concerns this cursor
		}
		switch {
		case err == nil:
			return s.commit(ctx, r, last.Offset)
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
				s.log.logger.Warn("a batch has failed and will be repeated", "cursor", r.cursor.name, "offset", batch[0].Offset, "err", err)
			}
			backoff.Sleep(ctx, stageBackoff.Delay(attempt, rand.Float64()))
		}
	}
}

// isOutage reports whether a handler has failed only because a collection or a group was unavailable or full.
func isOutage(err error) bool {
	timedOut := errors.Is(err, groups.ErrNotApplied) && errors.Is(err, context.DeadlineExceeded)
	return fault.IsTransient(err) || timedOut || fault.IsFull(err) || errors.Is(err, fault.ErrLogFull)
}

// commit commits an offset, and waits through outages. Once ctx is done, it makes a last attempt, so that a stage that is
// stopped does not leave a finished batch to its successor.
func (s *stage) commit(ctx context.Context, r *cursorReader, offset uint64) error {
	err := s.log.persist(ctx, func() error { return r.commit(ctx, offset) })
	if err == nil || ctx.Err() == nil || context.Cause(ctx) == errCursorLost {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout(s.log.coll.Backend, engine.ShutdownTimeout))
	defer cancel()
	return r.commit(ctx, offset)
}

// whileLeased returns a context that is canceled when the reader's lease may have expired. The caller must call stop.
func (r *cursorReader) whileLeased(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		interval := r.cursor.log.lease / 10 // timers stop while the host is suspended, but the lease does not
		for left := r.remaining(); left > 0 && ctx.Err() == nil; left = r.remaining() {
			backoff.Sleep(ctx, min(left, interval))
		}
		cancel(fault.ErrLost)
	})
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// callHandler runs the program's handler, during which a closing node keeps its locks.
func (s *stage) callHandler(ctx context.Context, batch []RawItem) (undecodable int, err error) {
	defer s.log.coll.Local.Node.TrackHandler()()
	return s.handle(ctx, batch)
}
