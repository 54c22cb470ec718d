package collections

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// rawItem is an item whose value is not decoded yet. A function that receives a pointer to it must copy it to
// keep it.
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

func (l *logCore) locate(ctx context.Context, p Position) (*logLocate, error) {
	x := &logLocate{logread.Locate{Position: p.at, Stale: isStale(ctx)}}
	err := l.call(ctx, x, readMode(ctx))
	if err == nil && x.Diverged {
		err = ErrHistoryChanged
	}
	return x, err
}

// locateStart resolves the position of a cursor or a worker group, which must not be beyond the end.
func (l *logCore) locateStart(ctx context.Context, p Position) (*logLocate, error) {
	x, err := l.locate(ctx, p)
	if err == nil {
		err = checkNotBeyondEnd(&x.Locate)
	}
	return x, asNotApplied(err)
}

func checkNotBeyondEnd(x *logread.Locate) error {
	if x.At.Offset > x.End {
		return rejected(fmt.Errorf("the offset %d is beyond the end of the log, whose next offset is %d", x.At.Offset, x.End))
	}
	return nil
}

// resolve implements logStore.
func (l *logCore) resolve(ctx context.Context, p Position) (Position, uint64, error) {
	x, err := l.locate(ctx, p)
	if err != nil {
		return Position{}, 0, err
	}
	return Position{x.At}, x.At.Offset, nil
}

// scanFrom starts a scan without an end.
func (l *logCore) scanFrom(ctx context.Context, from Position) (*logread.Scan, error) {
	x, err := l.locate(ctx, from)
	fromOldest := from == Oldest() && x.At.Offset < x.End
	return &logread.Scan{At: x.At, To: math.MaxUint64, FromOldest: fromOldest, Estimated: x.Estimated}, err
}

// read implements logStore.
func (l *logCore) read(ctx context.Context, from, to Position, yield itemFunc) {
	end, err := l.locate(ctx, to)
	var s *logread.Scan
	if err == nil {
		s, err = l.scanFrom(ctx, from)
	}
	if err == nil {
		s.To = min(end.At.Offset, end.End)
		if end.Estimated {
			_, s.To, err = l.resolve(ctx, Oldest())
		}
	}
	if err == nil && s.At.Offset > end.End && end.At.Offset >= end.End {
		err = l.checkBeyondEnd(ctx, s.At)
	}
	if err == nil {
		err = l.scan(ctx, s, false, yield)
	}
	if err != nil {
		yield(new(rawItem), err)
	}
}

// tail implements logStore.
func (l *logCore) tail(ctx context.Context, from Position, yield itemFunc) {
	var s *logread.Scan
	err := l.persist(ctx, func() (err error) {
		s, err = l.scanFrom(ctx, from)
		return err
	})
	if err == nil {
		err = l.scan(ctx, s, true, yield)
	}
	if err != nil {
		yield(new(rawItem), err)
	}
}

// scan delivers the items of a scan. With follow, it waits through outages. It returns nil at the end of the range or if yield
// returns false.
func (l *logCore) scan(ctx context.Context, s *logread.Scan, follow bool, yield itemFunc) (err error) {
	for more := true; more && !s.Done(); {
		more, err = l.scanBatch(ctx, s, follow, yield)
	}
	return err
}

// scanBatch is like scan for the items of one read. It reports whether the scan can continue.
func (l *logCore) scanBatch(ctx context.Context, s *logread.Scan, follow bool, yield itemFunc) (more bool, err error) {
	mode := callPoll
	if !follow && isStale(ctx) {
		mode = callStale
	}
	x := &logRead{s.Next()}
	fetch := func() error {
		if err := l.call(ctx, x, mode); err != nil || len(x.Records) == 0 {
			return err
		}
		return l.role.prepare(ctx)
	}
	if follow {
		err = l.persist(ctx, fetch)
	} else {
		err = fetch()
	}
	switch {
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case err != nil:
		return false, err
	case x.Diverged:
		return false, ErrHistoryChanged
	}
	loss := s.Skip(&x.Batch)
	if loss.Count > 0 && !yield(&rawItem{offset: loss.Last}, &TrimmedError{Lost: loss.Count, Oldest: x.Start, Estimated: loss.Estimated}) {
		return false, nil
	}
	var raw rawItem
	return s.Deliver(ctx, &x.Batch, func(r *replica.Record, newRecord bool, offset uint64, value []byte) bool {
		if newRecord {
			l.describeRecord(&raw, r, x.Types)
		}
		raw.offset, raw.value = offset, value
		return yield(&raw, nil)
	})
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
