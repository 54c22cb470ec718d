package logread

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Scan is the state of a loop over the items of a log. The loop fills a batch from Next at a member, and passes it to Skip and
// then to Deliver, until Done returns true.
type Scan struct {
	// At is the position of the next item, as an offset. To is the offset at which the scan ends.
	At Position
	To uint64
	// FromOldest is set until the first batch of a scan that starts at whichever item is then the oldest.
	FromOldest bool
	// Estimated reports that a loss in the first batch is only an upper bound.
	Estimated bool

	// batch is the latest result of Next.
	batch Batch
}

// Done reports whether the scan has reached its end.
func (s *Scan) Done() bool { return s.At.Offset >= s.To }

// Next returns the request for the next batch. It invalidates the previous batch, and the records and values of its items.
func (s *Scan) Next() *Batch {
	s.batch.release()
	s.batch = Batch{From: s.At, To: s.To, MaxBytes: min(max(2*s.batch.MaxBytes, minBatch), MaxBatch)}
	return &s.batch
}

// IsBehind reports whether the latest batch was large enough to expect further items.
func (s *Scan) IsBehind() bool { return len(s.batch.Records) >= minBatch/2 && !s.Done() }

// Loss describes the items that were trimmed before a scan reached them.
type Loss struct {
	// Count is the number of items, and Last is the offset of the last one.
	Count, Last uint64
	// Estimated reports that Count is only an upper bound.
	Estimated bool
}

// Skip advances to the start of a batch. It returns the zero Loss unless the reader has expected the skipped items.
func (s *Scan) Skip(x *Batch) (loss Loss) {
	if x.Start > s.At.Offset {
		if end := min(x.Start, s.To); !s.FromOldest {
			loss = Loss{Count: end - s.At.Offset, Last: end - 1, Estimated: s.Estimated}
		}
		s.At = AtOffset(x.Start)
	}
	s.FromOldest, s.Estimated = false, false
	return loss
}

// Deliver calls yield with the items of a batch that are in the scan's range. newRecord is set for the first such item of each
// record. more is false at the end of the range, if yield has returned false, and after an error.
func (s *Scan) Deliver(ctx context.Context, x *Batch, yield func(r *replica.Record, newRecord bool, offset uint64, value []byte) bool) (more bool, err error) {
	first, done := s.At.Offset, ctx.Done()
	for r, item := range x.Records.Items() {
		if item.Offset != s.At.Offset {
			continue
		}
		select {
		case <-done:
			return false, context.Cause(ctx)
		default:
		}
		s.At.Offset, s.At.Time = item.Offset+1, r.Time
		if !yield(r, item.Offset == r.First || item.Offset == first, item.Offset, item.Value) || s.Done() {
			return false, nil
		}
	}
	if len(x.Records) > 0 && s.At.Offset == first {
		return false, fmt.Errorf("collections: offset %d: %w", first, replica.ErrMalformedRecord)
	}
	return true, nil
}

// Advance is like Skip followed by Deliver, for a loop that only forwards its batches.
func (s *Scan) Advance(ctx context.Context, x *Batch) (more bool, err error) {
	s.Skip(x)
	return s.Deliver(ctx, x, func(*replica.Record, bool, uint64, []byte) bool { return true })
}
