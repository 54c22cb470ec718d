package replica

import (
	"sort"
	"time"
)

// segment describes the records of a part or of the tail.
type segment struct {
	first, next         uint64 // the items have the offsets from first to next-1
	firstTime, lastTime int64
	size                int // size of the records in bytes
	blocks              int // number of index entries
	// start is the size of all earlier records. Only differences between segments are meaningful.
	start int64
}

// PartReader returns size bytes from a position of the part with a key.
type PartReader func(key uint64, position, size int) ([]byte, error)

// LogView holds the items of a log. A view from [Log.View] is immutable, so it can be read while Apply runs.
type LogView struct {
	// KeepBytes and KeepFor are the retention limits. Zero means no limit.
	KeepBytes int64
	KeepFor   time.Duration
	// KeepUnread exempts the items that a consumer has not processed from the limits; see logunread.go.
	KeepUnread bool

	// floor is the lowest offset that may be retained. It can be inside the oldest segment.
	floor uint64
	// droppedTime is the time of the last item in the latest dropped part.
	droppedTime int64
	// expiredBefore is the cutoff of earlier age limits. It keeps items expired when the limit is raised.
	expiredBefore int64
	// rewriteAt is when the oldest part is rewritten without its removed items, or zero; see logtrim.go.
	rewriteAt int64
	// The slices only grow at their ends, so that views can share them.
	parts     []segment
	tail      segment
	tailData  []byte
	tailIndex []indexEntry
}

// Next returns the offset that the next item will get.
func (v *LogView) Next() uint64 { return v.tail.next }

// Floor returns a lower bound on [LogView.Oldest].
func (v *LogView) Floor() uint64 { return v.floor }

// Bytes returns the size of the stored records.
func (v *LogView) Bytes() int64 { return v.tail.start + int64(v.tail.size) - v.segment(0).start }

// BytesFrom estimates the size of the records from an offset on. It is exact at the boundaries of parts.
func (v *LogView) BytesFrom(offset uint64) int64 {
	if offset >= v.Next() {
		return 0
	}
	s := v.segmentOf(offset)
	before := uint64(s.size) * (max(offset, s.first) - s.first) / max(s.next-s.first, 1)
	return v.tail.start + int64(v.tail.size) - s.start - int64(before)
}

// segment returns a part, or the tail if i is the number of parts.
func (v *LogView) segment(i int) *segment {
	if i == len(v.parts) {
		return &v.tail
	}
	return &v.parts[i]
}

// segmentOf returns the first part that ends after an offset, or the tail if there is none.
func (v *LogView) segmentOf(offset uint64) *segment {
	return v.segment(sort.Search(len(v.parts), func(i int) bool { return v.parts[i].next > offset }))
}

// segmentAt returns the first part that has an item at or after a time, or the tail if there is none.
func (v *LogView) segmentAt(t int64) *segment {
	return v.segment(sort.Search(len(v.parts), func(i int) bool { return v.parts[i].lastTime >= t }))
}

// blocks returns whole blocks of a segment. They start with the block before the first block that satisfies beyond. They
// end with the block that reaches maxBytes or the offset to.
func (v *LogView) blocks(read PartReader, s *segment, beyond func(indexEntry) bool, to uint64, maxBytes int) (Records, error) {
	index := v.tailIndex
	if s != &v.tail {
		buf, err := read(s.first, s.size, s.blocks*indexEntrySize)
		if err != nil {
			return nil, err
		}
		index = parseIndex(buf)
	}
	first := max(sort.Search(len(index), func(i int) bool { return beyond(index[i]) })-1, 0)
	start, end := int(index[first].position), s.size
	for _, e := range index[first+1:] {
		if e.offset >= to || int(e.position)-start >= maxBytes {
			end = int(e.position)
			break
		}
	}
	if start < 0 || start >= end || end > s.size {
		return nil, ErrMalformedRecord
	}
	if s == &v.tail {
		return v.tailData[start:end:end], nil
	}
	return read(s.first, start, end-start)
}

// Records returns consecutive records, of which the first holds the item at the offset from. That item must be stored. The
// records end soon after maxBytes or the offset to, or at the end of a part. The caller must not modify them.
func (v *LogView) Records(read PartReader, from, to uint64, maxBytes int) (Records, error) {
	b, err := v.blocks(read, v.segmentOf(from), func(e indexEntry) bool { return e.offset > from }, to, maxBytes)
	if err != nil {
		return nil, err
	}
	r, b, err := b.skipTo(func(r Record) bool { return r.Next > from })
	if err == nil && (len(b) == 0 || r.First > from) {
		err = ErrMalformedRecord
	}
	return b, err
}

// Search returns the offset of the first stored item whose time is at least t, or Next if there is none. With an error,
// it returns a lower bound.
func (v *LogView) Search(read PartReader, t int64) (uint64, error) {
	s := v.segmentAt(t)
	switch {
	case s.size == 0 || s.lastTime < t:
		return s.next, nil
	case s.firstTime >= t:
		return s.first, nil
	}
	b, err := v.blocks(read, s, func(e indexEntry) bool { return e.time >= t }, s.next, 1)
	if err != nil {
		return s.first, err
	}
	next := s.first
	_, _, err = b.skipTo(func(r Record) bool {
		if r.Time < t {
			next = r.Next
		}
		return r.Time >= t
	})
	return next, err
}

// Dropped reports whether a part with items at or after a time has been dropped.
func (v *LogView) Dropped(t int64) bool { return v.segment(0).first > 1 && v.droppedTime >= t }

// cutoff returns the lowest time of an item that has not expired at now.
func (v *LogView) cutoff(now int64) int64 {
	if v.KeepFor == 0 || v.KeepUnread {
		return v.expiredBefore
	}
	return max(now-int64(v.KeepFor)+1, v.expiredBefore)
}

// Oldest returns the offset of the oldest item that is retained at a time, or Next if there is none. With an error, it
// returns a lower bound.
func (v *LogView) Oldest(read PartReader, now int64) (uint64, error) {
	offset, err := v.Search(read, v.cutoff(now))
	return max(offset, v.floor), err
}

// Retained is the same as max(offset, Oldest). It reads a part only if the result depends on it.
func (v *LogView) Retained(read PartReader, offset uint64, now int64) (uint64, error) {
	if offset >= v.floor && offset >= v.segmentAt(v.cutoff(now)).next {
		return offset, nil
	}
	oldest, err := v.Oldest(read, now)
	return max(offset, oldest), err
}

// TimeOf returns the time of a stored item. With an error, it returns the time of the first item in the same part.
func (v *LogView) TimeOf(read PartReader, offset uint64) (int64, error) {
	s := v.segmentOf(offset)
	switch {
	case offset <= s.first:
		return s.firstTime, nil
	case offset >= s.next-1 || s.firstTime == s.lastTime:
		return s.lastTime, nil
	}
	b, err := v.Records(read, offset, offset+1, 1)
	if err != nil {
		return s.firstTime, err
	}
	r, _, err := b.Cut()
	return r.Time, err
}

// TimeBefore returns the time of the item before an offset of at most Next. It returns zero if that time is not stored.
func (v *LogView) TimeBefore(read PartReader, offset uint64) (int64, error) {
	switch first := v.segment(0).first; {
	case offset < first:
		return 0, nil
	case offset == first:
		return v.droppedTime, nil
	default:
		return v.TimeOf(read, offset-1)
	}
}
