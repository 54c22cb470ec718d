package codec

import (
	"fmt"
	"math"
	"math/bits"
	"unsafe"
)

// Decoding steps that are only needed for values of another type.

var (
	errMember = fmt.Errorf("%w: it has a member of a union that the reader does not have", ErrLoss)
	errNil    = fmt.Errorf("%w: it has a nil pointer where the reader has none", ErrLoss)
)

// integer describes an integer kind: its size in memory and whether it is signed.
type integer struct {
	bits   int
	signed bool
}

var integers = [...]integer{
	kU8: {8, false}, kU16: {16, false}, kU32: {32, false}, kU64: {64, false}, kUint: {bits.UintSize, false},
	kI8: {8, true}, kI16: {16, true}, kI32: {32, true}, kI64: {64, true}, kInt: {bits.UintSize, true},
}

func (s *shape) isInteger() bool { return s.kind >= kU8 && s.kind <= kInt }

// includes reports whether a number kind can hold all values of another.
func (k kind) includes(other kind) bool {
	if other == kF32 {
		return k == kF64 || k == kF64Key
	}
	a, b := integers[k], integers[other]
	return a.signed == b.signed && a.bits >= b.bits || a.signed && a.bits > b.bits
}

// encodedBits returns the width of an integer kind in the encoding, where int and uint have 64 bits on every platform.
func (k kind) encodedBits() int {
	if k == kInt || k == kUint {
		return 64
	}
	return integers[k].bits
}

// number is an integer of any kind.
type number struct {
	bits     uint64 // as an int64 if negative
	negative bool
}

func (r *reader) number(k kind) (number, error) {
	kind := integers[k]
	if kind.bits == 8 {
		if r.pos >= len(r.buf) {
			return number{}, errShort
		}
		b := r.buf[r.pos]
		r.pos++
		if kind.signed && b >= 0x80 {
			return number{uint64(int8(b)), true}, nil
		}
		return number{uint64(b), false}, nil
	}
	v, err := r.uvarint(math.MaxUint64 >> (64 - k.encodedBits()))
	if err != nil || !kind.signed {
		return number{v, false}, err
	}
	i := unzigzag(v)
	return number{uint64(i), i < 0}, nil
}

// in reports whether kind k can hold the number.
func (n number) in(k kind) bool {
	to := integers[k]
	switch {
	case !to.signed:
		return !n.negative && n.bits <= math.MaxUint64>>(64-to.bits)
	case n.negative:
		return int64(n.bits) >= math.MinInt64>>(64-to.bits)
	default:
		return n.bits <= math.MaxInt64>>(64-to.bits)
	}
}

// outside is the error of a number that kind k cannot hold, such as one of 64 bits that a 32-bit machine reads as an int.
func (n number) outside(k kind) error {
	name := "uint"
	if integers[k].signed {
		name = "int"
	}
	return fmt.Errorf("%w: %s is no %s%d", ErrLoss, n.text(), name, integers[k].bits)
}

// appendNumber encodes a number as kind k, which must be able to hold it.
func appendNumber(dst []byte, k kind, n number) []byte {
	switch to := integers[k]; {
	case to.bits == 8:
		return append(dst, byte(n.bits))
	case to.signed:
		return appendUvarint(dst, zigzag(int64(n.bits)))
	default:
		return appendUvarint(dst, n.bits)
	}
}

// text returns the number in decimal.
func (n number) text() string {
	if n.negative {
		return fmt.Sprint(int64(n.bits))
	}
	return fmt.Sprint(n.bits)
}

// cast decodes a number of the writer's kind into a variable of the reader's kind.
func (r *reader) cast(s *shape, p unsafe.Pointer) error {
	if s.elem.kind == kF32 {
		f, err := r.readFloat(4)
		if err == nil && s.to == kF64Key {
			err = checkFloatKey(f)
		}
		*(*float64)(p) = f
		return err
	}
	n, err := r.fitting(s)
	if err != nil {
		return err
	}
	switch integers[s.to].bits {
	case 8:
		*(*uint8)(p) = uint8(n.bits)
	case 16:
		*(*uint16)(p) = uint16(n.bits)
	case 32:
		*(*uint32)(p) = uint32(n.bits)
	default:
		*(*uint64)(p) = n.bits
	}
	return nil
}

// fitting decodes an integer and checks that the reader's kind can hold it.
func (r *reader) fitting(s *shape) (number, error) {
	n, err := r.number(s.elem.kind)
	if err == nil && !n.in(s.to) {
		err = n.outside(s.to)
	}
	return n, err
}

// orZero decodes an optional value of the writer into a variable that is no pointer. It leaves the variable
// zero if there is no value.
func (r *reader) orZero(s *shape, p unsafe.Pointer, depth int) error {
	present, err := r.flag(errOption)
	if err != nil || !present {
		return err
	}
	return r.steps(s.elem.steps, p, depth)
}
