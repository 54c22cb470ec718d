package eventlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// RawItem is an item whose value is not decoded yet. A function that receives a pointer to it must copy it to
// keep it. The value of an item from a scan is valid until that scan reads its next batch.
type RawItem struct {
	Offset uint64
	Time   time.Time
	Trace  string
	value  []byte
	// Decode decodes value. It is nil if the item only stands for skipped items.
	Decode coding.Decoder
	Reader Reader
}

// DecodeInto decodes the value into *v, which is zero after an error.
func (r *RawItem) DecodeInto(v any) error {
	if err := r.Decode(r.value, v); err != nil {
		coding.SetZero(v)
		return fmt.Errorf("%w: offset %d: %w", fault.ErrUndecodable, r.Offset, err)
	}
	return nil
}

// describeRecord sets the fields that the items of a record share. types holds the versions of the value type.
func (l *Log) describeRecord(item *RawItem, r *replica.Record, types []string) {
	item.Time = engine.TimeOrZero(r.Time)
	if item.Trace != string(r.Trace) {
		item.Trace = string(r.Trace)
	}
	err := replica.ErrMalformedRecord
	if r.Type > 0 && int(r.Type) <= len(types) {
		item.Decode, err = l.coll.Types.Decoder(types[r.Type-1])
	}
	if err != nil {
		item.Decode = func([]byte, any) error { return err }
	}
}

// ItemFunc receives an item or an error, and returns false to stop.
type ItemFunc func(*RawItem, error) bool

func (l *Log) locate(ctx context.Context, p logread.Position) (*exchange.LogLocate, error) {
	x := &exchange.LogLocate{Position: p, Stale: exchange.IsStale(ctx)}
	err := l.call(ctx, x, exchange.ReadMode(ctx))
	if err == nil && x.Diverged {
		err = fault.ErrHistoryChanged
	}
	return x, err
}

// locateStart resolves the position of a cursor or a worker group, which must not be beyond the end.
func (l *Log) locateStart(ctx context.Context, p logread.Position) (*exchange.LogLocate, error) {
	x, err := l.locate(ctx, p)
	if err == nil {
		err = checkNotBeyondEnd(&x.Locate)
	}
	return x, fault.AsNotApplied(err)
}

func checkNotBeyondEnd(x *logread.Locate) error {
	if x.At.Offset > x.End {
		return fault.Rejected(fmt.Errorf("the offset %d is beyond the end of the log, whose next offset is %d", x.At.Offset, x.End))
	}
	return nil
}

// Resolve implements Handle.
func (l *Log) Resolve(ctx context.Context, p logread.Position) (logread.Position, uint64, error) {
	x, err := l.locate(ctx, p)
	if err != nil {
		return logread.Position{}, 0, err
	}
	return x.At, x.At.Offset, nil
}

// scanFrom starts a scan without an end.
func (l *Log) scanFrom(ctx context.Context, from logread.Position) (*logread.Scan, error) {
	x, err := l.locate(ctx, from)
	fromOldest := from.Kind == logread.KindOldest && x.At.Offset < x.End
	return &logread.Scan{At: x.At, To: math.MaxUint64, FromOldest: fromOldest, Estimated: x.Estimated}, err
}

// Read implements Handle.
func (l *Log) Read(ctx context.Context, from, to logread.Position, yield ItemFunc) {
	end, err := l.locate(ctx, to)
	var s *logread.Scan
	if err == nil {
		s, err = l.scanFrom(ctx, from)
	}
	if err == nil {
		s.To = min(end.At.Offset, end.End)
		if end.Estimated {
			_, s.To, err = l.Resolve(ctx, logread.Position{})
		}
	}
	if err == nil && s.At.Offset > end.End && end.At.Offset >= end.End {
		err = l.checkBeyondEnd(ctx, s.At)
	}
	if err == nil {
		err = l.scan(ctx, s, false, yield)
	}
	if err != nil {
		yield(new(RawItem), err)
	}
}

// Tail implements Handle.
func (l *Log) Tail(ctx context.Context, from logread.Position, yield ItemFunc) {
	var s *logread.Scan
	err := l.persist(ctx, func() (err error) {
		s, err = l.scanFrom(ctx, from)
		return err
	})
	if err == nil {
		err = l.scan(ctx, s, true, yield)
	}
	if err != nil {
		yield(new(RawItem), err)
	}
}

// scan delivers the items of a scan. With follow, it waits through outages. It returns nil at the end of the range or if yield
// returns false.
func (l *Log) scan(ctx context.Context, s *logread.Scan, follow bool, yield ItemFunc) error {
	return l.readBatches(ctx, s, follow, func(x *logread.Batch) (bool, error) { return l.deliver(ctx, s, x, yield) })
}

// batchFunc receives a batch and advances the scan past it. It reports whether the scan can continue.
type batchFunc func(*logread.Batch) (more bool, err error)

// readBatches is like scan for whole batches.
func (l *Log) readBatches(ctx context.Context, s *logread.Scan, follow bool, receive batchFunc) (err error) {
	for more := true; more && !s.Done(); {
		more, err = l.scanBatch(ctx, s, follow, receive)
		if more && s.IsBehind() {
			more, err = l.scanAhead(ctx, s, follow, receive)
		}
	}
	return err
}

// aheadReader is implemented by the backend of a client; see client.Client.ReadAhead.
type aheadReader interface {
	ReadAhead(ctx context.Context, x exchange.Exchange, mode exchange.CallMode, each func() bool) error
}

// readsRemotely reports whether the handle is a client of a distant log, so that a read may take a long round trip.
func (l *Log) readsRemotely() bool {
	_, isClient := l.coll.Backend.(aheadReader)
	return isClient && engine.Distance(l.coll.Backend) > 0
}

// scanAhead is like scanBatch for the batches that a distant member sends without further requests. There may be none.
func (l *Log) scanAhead(ctx context.Context, s *logread.Scan, follow bool, receive batchFunc) (more bool, err error) {
	client, ok := l.coll.Backend.(aheadReader)
	if !ok {
		return true, nil
	}
	more = true
	x := &exchange.LogReads{Batch: &logread.Batch{From: s.At, To: s.To}}
	failed := client.ReadAhead(ctx, x, scanMode(ctx, follow), func() bool {
		more, err = receive(x.Batch)
		x.From = s.At // another member continues here
		return more
	})
	switch {
	case failed == nil || follow && fault.IsTransient(failed) && ctx.Err() == nil: // scanBatch waits through the outage
		return more, err
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	default:
		return false, failed
	}
}

func scanMode(ctx context.Context, follow bool) exchange.CallMode {
	if !follow && exchange.IsStale(ctx) {
		return exchange.CallStale
	}
	return exchange.CallPoll
}

// scanBatch is like readBatches for one read. It reports whether the scan can continue.
func (l *Log) scanBatch(ctx context.Context, s *logread.Scan, follow bool, receive batchFunc) (more bool, err error) {
	mode, x := scanMode(ctx, follow), &exchange.LogRead{Batch: s.Next()}
	fetch := func() error {
		if err := l.call(ctx, x, mode); err != nil || len(x.Records) == 0 {
			return err
		}
		return l.role.Prepare(ctx)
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
	}
	return receive(x.Batch)
}

// deliver yields the items of a batch, and reports whether the scan can continue.
func (l *Log) deliver(ctx context.Context, s *logread.Scan, x *logread.Batch, yield ItemFunc) (more bool, err error) {
	if x.Diverged {
		return false, fault.ErrHistoryChanged
	}
	loss := s.Skip(x)
	if loss.Count > 0 && !yield(&RawItem{Offset: loss.Last}, l.trimmed(loss.Count, x.Start, loss.Estimated)) {
		return false, nil
	}
	var raw RawItem
	return s.Deliver(ctx, x, func(r *replica.Record, newRecord bool, offset uint64, value []byte) bool {
		if newRecord {
			l.describeRecord(&raw, r, x.Types)
		}
		raw.Offset, raw.value = offset, value
		return yield(&raw, nil)
	})
}

// persist calls try until it succeeds, or fails for another reason than an outage.
func (l *Log) persist(ctx context.Context, try func() error) error {
	for {
		err := try()
		switch {
		case err != nil && ctx.Err() != nil && !errors.Is(err, groups.ErrNotApplied) && !errors.Is(err, groups.ErrOutcomeUnknown):
			return context.Cause(ctx)
		case !fault.IsTransient(err) || ctx.Err() != nil:
			return err
		case l.coll.Backend.Sleep(ctx, engine.OfflineRetryDelay):
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		default:
			return fmt.Errorf("%w: %w", groups.ErrClosed, err)
		}
	}
}

// Info implements Handle.
func (l *Log) Info(ctx context.Context) (exchange.LogInfo, error) {
	x := &exchange.LogInspect{Stale: exchange.IsStale(ctx)}
	if err := l.call(ctx, x, exchange.ReadMode(ctx)); err != nil {
		return exchange.LogInfo{}, err
	}
	return x.Info, nil
}

// checkBeyondEnd returns ErrHistoryChanged if a position beyond the end of the log may follow items that a restore has lost.
func (l *Log) checkBeyondEnd(ctx context.Context, at logread.Position) error {
	if exchange.IsStale(ctx) { // the member may just lack the items
		return nil
	}
	x := &exchange.LogRead{Batch: &logread.Batch{From: at, To: at.Offset}}
	if err := l.call(ctx, x, exchange.CallPoll); err != nil || !x.Diverged {
		return err
	}
	return fault.ErrHistoryChanged
}
