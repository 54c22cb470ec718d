package collections

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Errors of reads from a [Log].
var (
	// ErrTrimmed reports that retention or Trim has removed items before a reader reached them. The error is a [*TrimmedError].
	ErrTrimmed = errors.New("collections: items were trimmed from the log")

	// ErrUndecodable reports an item that the handle's type cannot decode, for example because a later version of the type
	// wrote a number that does not fit.
	ErrUndecodable = fault.ErrUndecodable

	// ErrHistoryChanged reports that the item that a reader received last is no longer at its offset. This happens only
	// if a restore or a recovery has lost that item, if two histories of the log have merged, or if the log was bootstrapped
	// again. After a restore, a read that starts beyond the end of the log also fails with it.
	ErrHistoryChanged = fault.ErrHistoryChanged
)

// TrimmedError describes the items that a reader, a cursor or a worker group has lost. It matches [ErrTrimmed].
type TrimmedError struct {
	// Lost is the number of lost items.
	Lost uint64
	// Oldest is the offset of the oldest retained item.
	Oldest uint64
	// Estimated reports that Lost is only an upper bound, because the reader started at a time whose offset is no longer
	// known.
	Estimated bool
}

func newTrimmedError(lost, oldest uint64, estimated bool) error {
	return &TrimmedError{lost, oldest, estimated}
}

// Error implements error.
func (e *TrimmedError) Error() string {
	bound := ""
	if e.Estimated {
		bound = "up to "
	}
	return fmt.Sprintf("%v: %s%d lost, and the oldest offset is %d", ErrTrimmed, bound, e.Lost, e.Oldest)
}

// Unwrap returns [ErrTrimmed].
func (e *TrimmedError) Unwrap() error { return ErrTrimmed }

// Span holds the offsets of the items of one append, including Last. Offsets start at 1.
type Span struct{ First, Last uint64 }

// Len returns the number of items. It is zero for the zero Span.
func (s Span) Len() int {
	if s.First == 0 {
		return 0
	}
	return int(s.Last + 1 - s.First)
}

// Item is an item of a [Log].
type Item[T any] struct {
	Offset uint64
	// Time is when the item was appended, on the group's clock in UTC and with millisecond resolution. It never decreases
	// from one item to the next.
	Time  time.Time
	Value T

	trace string // encoded engine.jobTrace of the append
	// reader is the reader of the cursor that delivered the item. It is nil for other items.
	reader eventlog.Reader
}

// Resume returns the position after the item. Unlike an offset, the position identifies the item, so a read from it fails
// with [ErrHistoryChanged] if the log has another item at that offset.
func (it Item[T]) Resume() Position {
	p := AtOffset(it.Offset + 1)
	if !it.Time.IsZero() {
		p.at.Time = it.Time.UnixNano()
	}
	return p
}

// TraceContext returns ctx with the trace context and baggage of the item's append, so that new spans join that trace. It
// returns ctx unchanged if the append was not traced.
func (it Item[T]) TraceContext(ctx context.Context) context.Context {
	return engine.WithJobTrace(ctx, it.trace)
}

// Position is a place in a [Log], between two items. The zero value is [Oldest].
type Position struct{ at logread.Position }

// Oldest returns the position before the oldest retained item.
func Oldest() Position { return Position{} }

// Next returns the position after the latest item, where the next item will be appended.
func Next() Position { return Position{logread.Position{Kind: logread.KindNext}} }

// AtOffset returns the position before the item with an offset. Offset 0 is the same as 1.
func AtOffset(offset uint64) Position { return Position{logread.AtOffset(offset)} }

// AtTime returns the position before the first item whose [Item.Time] is at least t. If there is no such item yet, it is
// the same as [Next].
func AtTime(t time.Time) Position { return Position{logread.AtTime(t)} }

// String returns the form that [ParsePosition] reads.
func (p Position) String() string { return p.at.String() }

// ParsePosition parses "oldest", "next", an offset, a time in RFC 3339 format, or the text form of [Item.Resume].
func ParsePosition(text string) (Position, error) {
	text = input.Text(text)
	switch strings.ToLower(text) {
	case "oldest":
		return Oldest(), nil
	case "next":
		return Next(), nil
	}
	number, mark, marked := strings.Cut(text, "@")
	if offset, err := strconv.ParseUint(number, 10, 64); err == nil {
		p := AtOffset(offset)
		millis, err := strconv.ParseUint(mark, 16, 43) // 43 bits of milliseconds fit into int64 nanoseconds
		p.at.Time = int64(millis) * int64(time.Millisecond)
		if !marked || err == nil {
			return p, nil
		}
	}
	if t, err := time.Parse(time.RFC3339Nano, strings.ToUpper(strings.Replace(text, " ", "T", 1))); err == nil {
		return AtTime(t), nil
	}
	return Position{}, fmt.Errorf("collections: the position %.64q is not oldest, next, an offset or a time such as 2026-01-02T15:04:05Z", text)
}

// MarshalText implements encoding.TextMarshaler, so that positions can be stored and used as flags.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler with [ParsePosition].
func (p *Position) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePosition(string(text))
	return err
}

// itemOf decodes an item, unless err is set.
func itemOf[T any](raw *eventlog.RawItem, err error, out *Item[T]) error {
	*out = Item[T]{Offset: raw.Offset, Time: raw.Time, trace: raw.Trace, reader: raw.Reader}
	if err != nil {
		return err
	}
	return raw.DecodeInto(&out.Value)
}
