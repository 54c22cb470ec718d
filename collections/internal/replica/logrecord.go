package replica

import (
	"encoding/binary"
	"errors"
	"iter"
)

// The items of a log are stored in records. A record holds consecutive items of one append:
//
//	uvarint  size of the remaining fields
//	8 bytes  time in Unix nanoseconds, little-endian
//	uvarint  offset of the first item
//	uvarint  number of items
//	uvarint  Value.Type of the items
//	uvarint  size of the trace context, then the trace context
//	         for each item: its size as a uvarint, then its encoding
//
// A part is a sequence of records followed by an index. The index has one entry for each block, which is a run of records
// of about blockSize bytes.

const (
	blockSize = 32 << 10
	// maxRecordHeader is an upper bound on the size of a record without its trace context and items.
	maxRecordHeader = 40
	// indexEntrySize is the size of an encoded indexEntry.
	indexEntrySize = 8 + 8 + 4
)

// ErrMalformedRecord reports bytes that are not a sequence of records.
var ErrMalformedRecord = errors.New("a record of the log is malformed")

// Record is a decoded record. Its slices alias the input.
type Record struct {
	Time        int64
	First, Next uint64 // the items have the offsets from First to Next-1
	Type        uint16
	Trace       []byte
	items       []byte
}

// Records is a sequence of encoded records.
type Records []byte

func appendRecord(dst []byte, time int64, first, count uint64, typ uint16, trace, items string) []byte {
	var scratch [maxRecordHeader]byte
	head := binary.LittleEndian.AppendUint64(scratch[:0], uint64(time))
	for _, n := range [...]uint64{first, count, uint64(typ), uint64(len(trace))} {
		head = binary.AppendUvarint(head, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(head)+len(trace)+len(items)))
	return append(append(append(dst, head...), trace...), items...)
}

// AppendItem appends an encoded value in the form that [AppendOp] and records use.
func AppendItem(dst, value []byte) []byte {
	return append(AppendItemPrefix(dst, value), value...)
}

// AppendItemPrefix appends the bytes that [AppendItem] puts before a value.
func AppendItemPrefix(dst, value []byte) []byte { return binary.AppendUvarint(dst, uint64(len(value))) }

// SingleRecord returns a record that holds only one item of r.
func (r *Record) SingleRecord(item Item) Records {
	return appendRecord(nil, r.Time, item.Offset, 1, r.Type, string(r.Trace), string(AppendItem(nil, item.Value)))
}

// from returns a record that holds the items of r from an offset on.
func (r *Record) from(offset uint64) Records {
	items := r.items
	for range offset - r.First {
		_, items, _ = cutSized(items)
	}
	return appendRecord(nil, r.Time, offset, r.Next-offset, r.Type, string(r.Trace), string(items))
}

// cutSized splits b after a leading field that is prefixed with its size. It returns false if the field is incomplete.
func cutSized[B ~[]byte | ~string](b B) (field, rest B, ok bool) {
	var size uint64
	for i := 0; i < len(b) && i < binary.MaxVarintLen32; i++ {
		size |= uint64(b[i]&0x7f) << (7 * i)
		if b[i] < 0x80 {
			b = b[i+1:]
			if size > uint64(len(b)) {
				break
			}
			return b[:size], b[size:], true
		}
	}
	return field, rest, false
}

// Cut decodes the first record and returns the remaining records.
func (b Records) Cut() (r Record, rest Records, err error) {
	body, rest, ok := cutSized(b)
	if !ok || len(body) < 8 {
		return r, nil, ErrMalformedRecord
	}
	r.Time = int64(binary.LittleEndian.Uint64(body))
	in := commandReader{rest: body[8:]}
	r.First = in.uvarint()
	r.Next = r.First + in.uvarint()
	r.Type = uint16(in.uvarint())
	r.Trace, r.items, ok = cutSized(in.rest)
	if !ok || in.bad || r.Next <= r.First || r.Next-r.First > uint64(len(r.items)) {
		return r, nil, ErrMalformedRecord
	}
	return r, rest, nil
}

// Item is an encoded item of a record.
type Item struct {
	Offset uint64
	Value  []byte
}

// Items returns each item with its record, which is valid until the next record starts. It ends at a malformed record.
func (b Records) Items() iter.Seq2[*Record, Item] {
	return func(yield func(*Record, Item) bool) {
		var r Record
		for rest := b; len(rest) > 0; {
			var err error
			if r, rest, err = rest.Cut(); err != nil {
				return
			}
			for offset, items := r.First, r.items; offset < r.Next; offset++ {
				value, others, ok := cutSized(items)
				items = others
				if !ok || !yield(&r, Item{offset, value}) {
					return
				}
			}
		}
	}
}

// skipTo drops the records before the first record that satisfies found, and returns that record too.
func (b Records) skipTo(found func(Record) bool) (Record, Records, error) {
	for len(b) > 0 {
		r, rest, err := b.Cut()
		if err != nil || found(r) {
			return r, b, err
		}
		b = rest
	}
	return Record{}, nil, nil
}

// indexEntry describes the first record of a block.
type indexEntry struct {
	offset   uint64
	time     int64
	position uint32 // in bytes from the start of the part
}

func appendIndex(dst []byte, index []indexEntry) []byte {
	for _, e := range index {
		dst = binary.LittleEndian.AppendUint64(dst, e.offset)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(e.time))
		dst = binary.LittleEndian.AppendUint32(dst, e.position)
	}
	return dst
}

func parseIndex(b []byte) []indexEntry {
	index := make([]indexEntry, 0, len(b)/indexEntrySize)
	for le := binary.LittleEndian; len(b) >= indexEntrySize; b = b[indexEntrySize:] {
		index = append(index, indexEntry{le.Uint64(b), int64(le.Uint64(b[8:])), le.Uint32(b[16:])})
	}
	return index
}
