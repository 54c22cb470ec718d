package collections

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// rawItem is an item whose value is not decoded yet. It is valid only during the call that receives it.
type rawItem struct {
	offset uint64
	time   time.Time
	trace  string
	value  []byte
	// decode decodes value. It is nil if the item only stands for skipped items.
	decode decoder
	reader *cursorReader
}

// itemOf decodes an item, unless err is set.
func itemOf[T any](raw *rawItem, err error, out *Item[T]) error {
	*out = Item[T]{Offset: raw.offset, Time: raw.time, trace: raw.trace, reader: raw.reader}
	if err != nil {
		return err
	}
	return raw.decodeInto(&out.Value)
}

func (r *rawItem) decodeInto(v any) error {
	if err := r.decode(r.value, v); err != nil {
		setZero(v)
		return fmt.Errorf("%w: offset %d: %w", ErrUndecodable, r.offset, err)
	}
	return nil
}

// describeRecord sets the fields that the items of a record share. types holds the versions of the value type.
func (l *logCore) describeRecord(item *rawItem, r *replica.Record, types []string) {
	item.time = timeOrZero(r.Time)
	if item.trace != string(r.Trace) {
		item.trace = string(r.Trace)
	}
	err := replica.ErrMalformedRecord
	if r.Type > 0 && int(r.Type) <= len(types) {
		item.decode, err = l.coll.types.decoder(types[r.Type-1])
	}
	if err != nil {
		item.decode = func([]byte, any) error { return err }
	}
}

// itemFunc receives an item or an error, and returns false to stop.
type itemFunc func(*rawItem, error) bool

// logScan is the state of a loop over the items of a log.
type logScan struct {
	log *logCore
	// at is the position of the next item, as an offset.
	at Position
	to uint64
	// follow makes the scan wait through outages.
	follow bool
	// fromOldest is set until the first response of a scan that starts at whichever item is then the oldest.
	fromOldest bool
	// estimated is the [TrimmedError.Estimated] of a loss in the first response.
	estimated bool
}

func (l *logCore) locate(ctx context.Context, p Position) (*logLocate, error) {
	x := &logLocate{position: p, stale: isStale(ctx)}
	err := l.call(ctx, x, readMode(ctx))
	if err == nil && x.diverged {
		err = ErrHistoryChanged
	}
	return x, err
}

// locateStart resolves the position of a cursor or a worker group, which must not be beyond the end.
func (l *logCore) locateStart(ctx context.Context, p Position) (*logLocate, error) {
	x, err := l.locate(ctx, p)
	if err == nil && x.at.offset > x.end {
		err = rejected(fmt.Errorf("the offset %d is beyond the end of the log, whose next offset is %d", x.at.offset, x.end))
	}
	return x, asNotApplied(err)
}

// resolve implements logStore.
func (l *logCore) resolve(ctx context.Context, p Position) (Position, uint64, error) {
	x, err := l.locate(ctx, p)
	if err != nil {
		return Position{}, 0, err
	}
	return x.at, x.at.offset, nil
}

// scanFrom starts a scan without an end.
func (l *logCore) scanFrom(ctx context.Context, from Position) (*logScan, error) {
	x, err := l.locate(ctx, from)
	fromOldest := from.kind == positionOldest && x.at.offset < x.end
	return &logScan{log: l, at: x.at, to: math.MaxUint64, fromOldest: fromOldest, estimated: x.estimated}, err
}

// read implements logStore.
func (l *logCore) read(ctx context.Context, from, to Position, yield itemFunc) {
	end, err := l.locate(ctx, to)
	var s *logScan
	if err == nil {
		s, err = l.scanFrom(ctx, from)
	}
	if err == nil {
		s.to = min(end.at.offset, end.end)
		if end.estimated {
			_, s.to, err = l.resolve(ctx, Oldest())
		}
	}
	if err == nil {
		err = s.run(ctx, yield)
	}
	if err != nil {
		yield(new(rawItem), err)
	}
}

// tail implements logStore.
func (l *logCore) tail(ctx context.Context, from Position, yield itemFunc) {
	var s *logScan
	err := l.persist(ctx, func() (err error) {
		s, err = l.scanFrom(ctx, from)
		return err
	})
	if err == nil {
		s.follow = true
		err = s.run(ctx, yield)
	}
	if err != nil {
		yield(new(rawItem), err)
	}
}

// run delivers the items. It returns nil at the end of the range or if yield returns false.
func (s *logScan) run(ctx context.Context, yield itemFunc) error {
	mode := callPoll
	if !s.follow && isStale(ctx) {
		mode = callStale
	}
	for size := minLogBatch; s.at.offset < s.to; size = min(2*size, maxLogBatch) {
		x := &logRead{from: s.at, to: s.to, maxBytes: size}
		fetch := func() error {
			if err := s.log.call(ctx, x, mode); err != nil || len(x.records) == 0 {
				return err
			}
			return s.log.role.prepare(ctx)
		}
		var err error
		if s.follow {
			err = s.log.persist(ctx, fetch)
		} else {
			err = fetch()
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case x.diverged:
			return ErrHistoryChanged
		}
		if !s.skipTrimmed(x.start, yield) {
			return nil
		}
		if more, err := s.deliver(ctx, x, yield); !more {
			return err
		}
	}
	return nil
}

// skipTrimmed advances to the offset start, and reports the items before it as lost.
func (s *logScan) skipTrimmed(start uint64, yield itemFunc) bool {
	loss := TrimmedError{Oldest: start, Estimated: s.estimated}
	expected := s.fromOldest
	s.fromOldest, s.estimated = false, false
	if start <= s.at.offset {
		return true
	}
	end := min(start, s.to)
	loss.Lost, s.at = end-s.at.offset, AtOffset(start)
	return expected || yield(&rawItem{offset: end - 1}, &loss)
}

// deliver yields the items of a response that are in the scan's range.
func (s *logScan) deliver(ctx context.Context, x *logRead, yield itemFunc) (more bool, err error) {
	var raw rawItem
	first, done := s.at.offset, ctx.Done()
	for r, item := range x.records.Items() {
		if item.Offset != s.at.offset {
			continue
		}
		select {
		case <-done:
			return false, context.Cause(ctx)
		default:
		}
		if item.Offset == r.First || item.Offset == first {
			s.log.describeRecord(&raw, r, x.types)
		}
		raw.offset, raw.value = item.Offset, item.Value
		s.at.offset, s.at.time = item.Offset+1, r.Time
		if !yield(&raw, nil) || s.at.offset >= s.to {
			return false, nil
		}
	}
	if len(x.records) > 0 && s.at.offset == first {
		return false, fmt.Errorf("collections: offset %d: %w", first, replica.ErrMalformedRecord)
	}
	return true, nil
}

// persist calls try until it succeeds, or fails for another reason than an outage.
func (l *logCore) persist(ctx context.Context, try func() error) error {
	for {
		err := try()
		switch {
		case err != nil && ctx.Err() != nil && !errors.Is(err, ErrNotApplied) && !errors.Is(err, ErrOutcomeUnknown):
			return context.Cause(ctx)
		case !isTransient(err) || ctx.Err() != nil:
			return err
		case l.coll.backend.sleep(ctx, offlineRetryDelay):
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		default:
			return fmt.Errorf("%w: %w", ErrClosed, err)
		}
	}
}
