package codec

import (
	"errors"
	"math"
	"time"
)

// The linked encoding extends postcard for states. It accepts any bytes in strings, and gives three numbers further values:
//
//   - The flag of a pointer is a link.
//   - The tag of a union has link^linkInline in its upper 32 bits.
//   - The nanoseconds of a time have the number of its zone above their 30 bits. UTC has the number zero.
//
// Each value that a pointer refers to is an object, which is encoded once and separately. Pointers can therefore share it,
// and a chain of them needs no recursion. The variable itself is object zero.

// link locates the value of a pointer or an interface.
type link uint32

const (
	linkNil          link = iota // the pointer is nil
	linkInline                   // the value follows
	linkNilInterface             // the interface is nil, and the tag is zero
	linkFirstObject              // the value is in object zero; greater links refer to the following objects
)

const (
	linkShift = 32
	zoneShift = 30
)

// maxStateDepth limits the nesting of slices, maps and unions within one object, so that the recursion fits into the stack of
// a goroutine on 32-bit platforms too.
const maxStateDepth = 1 << 16

var errNilInterface = errors.New("an interface is nil or holds a nil pointer")

func linkTo(object int) link { return linkFirstObject + link(object) }

// object returns the number of the object that l refers to, and whether it refers to one.
func (l link) object() (int, bool) { return int(l - linkFirstObject), l >= linkFirstObject }

// linkedReader returns a reader of a value in the linked encoding, whose maps may be unsorted.
func linkedReader(encoded []byte) *reader {
	return &reader{buf: encoded, linked: true, allowInvalidUTF8: true, anyOrder: true}
}

// readLink reads the flag of a pointer.
func (r *reader) readLink() (link, error) {
	if r.linked {
		l, err := r.uvarint(math.MaxUint32)
		return link(l), err
	}
	present, err := r.readFlag(errOption)
	if present {
		return linkInline, err
	}
	return linkNil, err
}

// appendLinkedTag encodes the tag of a union.
func appendLinkedTag(dst []byte, tag uint32, l link) []byte {
	return appendUvarint(dst, uint64(l^linkInline)<<linkShift|uint64(tag))
}

// readLinkedMember is like readMember, but also accepts the linked encoding if r has it. The member is nil for a nil interface.
func (r *reader) readLinkedMember(s *shape) (*branch, link, error) {
	limit := uint64(math.MaxUint32)
	if r.linked {
		limit = math.MaxUint64
	}
	word, err := r.uvarint(limit)
	l := link(word>>linkShift) ^ linkInline
	if err != nil || l == linkNilInterface {
		return nil, l, err
	}
	c := s.caseOf(uint32(word))
	switch {
	case c == nil:
		return nil, l, errUnknownTag
	case c.payload == nil:
		return nil, l, errUnknownMember
	case l == linkInline && r.remaining()-r.reserved < c.payload.min:
		return nil, l, errTruncated
	}
	return c, l, nil
}

// appendZonedTime encodes the instant of t and the number of a zone.
func appendZonedTime(dst []byte, t time.Time, zone int) []byte {
	return appendUvarint(appendUvarint(dst, zigzag(t.Unix())), uint64(zone)<<zoneShift|uint64(t.Nanosecond()))
}

// readZonedTime returns a time in UTC, and the number of its zone if r has the linked encoding.
func (r *reader) readZonedTime() (t time.Time, zone int, err error) {
	seconds, err := r.uvarint(math.MaxUint64)
	if err != nil {
		return t, 0, err
	}
	limit := uint64(math.MaxUint32)
	if r.linked {
		limit = math.MaxInt32<<zoneShift | (1<<zoneShift - 1)
	}
	nanos, err := r.uvarint(limit)
	if r.linked {
		zone, nanos = int(nanos>>zoneShift), nanos%(1<<zoneShift)
	}
	if err == nil && nanos >= 1e9 {
		err = errNanos
	}
	if err != nil {
		return t, 0, err
	}
	return time.Unix(unzigzag(seconds), int64(nanos)).UTC(), zone, nil
}
