// Package fanout implements the per-consumer queues of a producer. It decides which items are queued, which are sent
// within the consumer's credit, and which are dropped when the consumer lags. It uses no goroutines, clocks, locks or
// I/O.
//
// A producer appends items to a [Run]. A finished run is immutable and shared by all consumers: a [Queue] holds ranges
// of runs instead of copies, so each additional consumer costs one reference per run.
package fanout

import "encoding/binary"

// Run is a sequence of encoded items, in ascending order of their numbers.
type Run struct {
	First   uint64   // number of the first item
	Numbers []uint64 // number of each item; nil if the numbers are consecutive
	Buf     []byte   // the items, each with a uvarint length prefix
	Marks   []Mark   // one per item
	Keys    []uint64 // key hash of each item; nil if the producer has no keys
	Traces  []Trace  // trace contexts in item order; nil if there are none
	Key     string   // key of the only item; see Single

	base       Mark  // what precedes the first item in the run whose Marks this one shares; see Slice
	lastPrefix uint8 // size of the last item's length prefix
}

// Next returns an empty run for the items that follow r.
func (r *Run) Next() *Run { return &Run{First: r.Last() + 1, lastPrefix: r.lastPrefix} }

// Mark records where an item ends.
type Mark struct {
	End     uint32 // offset in Buf
	Payload uint32 // total size of this item and all earlier items, without length prefixes
}

// Open returns Buf with space reserved for a length prefix. The caller appends one encoded item and passes the result
// to Add.
func (r *Run) Open() []byte {
	var head [binary.MaxVarintLen32]byte
	return append(r.Buf, head[:r.prefixSize()]...)
}

// prefixSize returns the number of bytes that Open reserves. It assumes that the prefix has the same size as the
// previous prefix.
func (r *Run) prefixSize() int { return max(1, int(r.lastPrefix)) }

// Size returns the size of the item in buf, which is the result of Open with an item appended.
func (r *Run) Size(buf []byte) int { return len(buf) - len(r.Buf) - r.prefixSize() }

// Add adds the item in buf, which is the result of Open with an item appended. The run takes ownership of buf.
func (r *Run) Add(buf []byte, key uint64, keyed bool) {
	start, room, size := len(r.Buf), r.prefixSize(), r.Size(buf)
	var head [binary.MaxVarintLen32]byte
	n := binary.PutUvarint(head[:], uint64(size))
	if n != room {
		if n > room {
			buf = append(buf, head[:n-room]...)
		}
		copy(buf[start+n:], buf[start+room:start+room+size])
		buf = buf[:start+n+size]
		r.lastPrefix = uint8(n)
	}
	copy(buf[start:], head[:n])
	r.Buf = buf
	payload := uint32(size)
	if n := len(r.Marks); n > 0 {
		payload += r.Marks[n-1].Payload
	}
	r.Marks = append(r.Marks, Mark{End: uint32(len(buf)), Payload: payload})
	if keyed {
		r.Keys = append(r.Keys, key)
	}
}

// Len returns the number of items.
func (r *Run) Len() int { return len(r.Marks) }

// Number returns the number of item i.
func (r *Run) Number(i int) uint64 {
	if r.Numbers != nil {
		return r.Numbers[i]
	}
	return r.First + uint64(i)
}

// Last returns the number of the last item.
func (r *Run) Last() uint64 { return r.Number(len(r.Marks) - 1) }

// Slice returns a run of the items in [i, j), which shares the memory of r. The numbers of r must be consecutive.
func (r *Run) Slice(i, j int) *Run {
	part := &Run{First: r.Number(i), Buf: r.Bytes(i, j), Marks: r.Marks[i:j], Traces: r.AppendTraces(nil, i, j, 0), base: r.before(i)}
	if len(r.Keys) > 0 {
		part.Keys = r.Keys[i:j]
	}
	return part
}

// filter returns a copy of the items from index from on whose keys are in the set. Copying keeps a consumer that wants
// few items from retaining the whole run.
func (r *Run) filter(from int, keys map[uint64]struct{}) *Run {
	filtered := new(Run)
	for i := from; i < r.Len(); i++ {
		if _, ok := keys[r.Keys[i]]; !ok {
			continue
		}
		filtered.Buf = append(filtered.Buf, r.Bytes(i, i+1)...)
		filtered.Marks = append(filtered.Marks, Mark{
			End:     uint32(len(filtered.Buf)),
			Payload: uint32(filtered.Payload(0, filtered.Len()) + r.Payload(i, i+1)),
		})
		if r.Traces != nil {
			filtered.Traces = r.AppendTraces(filtered.Traces, i, i+1, len(filtered.Numbers))
		}
		filtered.Numbers = append(filtered.Numbers, r.Number(i))
	}
	return filtered
}

// before returns the mark that precedes item i.
func (r *Run) before(i int) Mark {
	if i == 0 {
		return r.base
	}
	return r.Marks[i-1]
}

// Bytes returns the items in [i, j) in wire format.
func (r *Run) Bytes(i, j int) []byte {
	if i == j {
		return nil
	}
	start, end := r.before(i).End-r.base.End, r.Marks[j-1].End-r.base.End
	return r.Buf[start:end:end]
}

// size returns the length of Bytes(i, j).
func (r *Run) size(i, j int) int {
	if i == j {
		return 0
	}
	return int(r.Marks[j-1].End - r.before(i).End)
}

// Payload returns the size of the items in [i, j), without length prefixes.
func (r *Run) Payload(i, j int) int {
	if i == j {
		return 0
	}
	return int(r.Marks[j-1].Payload - r.before(i).Payload)
}

// Cut splits off the first item of b, which is in wire format. It returns false if b does not start with a complete
// item.
func Cut(b []byte) (item, rest []byte, ok bool) {
	if len(b) > 0 && b[0] < 1<<7 {
		end := 1 + int(b[0])
		if end > len(b) {
			return nil, nil, false
		}
		return b[1:end:end], b[end:], true
	}
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	end := n + int(size)
	return b[n:end:end], b[end:], true
}

// Measure returns the number of items in b and their size without length prefixes. It returns false if b is malformed.
func Measure(b []byte) (items, payload int, ok bool) {
	for len(b) > 0 {
		if b[0] < 1<<7 && int(b[0]) < len(b) {
			payload += int(b[0])
			b = b[1+int(b[0]):]
			items++
			continue
		}
		item, rest, ok := Cut(b)
		if !ok {
			return 0, 0, false
		}
		payload += len(item)
		b = rest
		items++
	}
	return items, payload, true
}
