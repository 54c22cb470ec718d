package codec

import (
	"fmt"
	"math"
	"math/bits"
	"unsafe"
)

// This file contains the integer model and the decoding steps that are needed only for values of another type.

var (
	errUnknownMember = fmt.Errorf("%w: it has a union member that the reader does not have", ErrLoss)
	errNilPointer    = fmt.Errorf("%w: it has a nil pointer where the reader does not have a pointer", ErrLoss)
)

// integer describes an integer kind by its width in memory and its signedness.
type integer struct {
	bits   int
	signed bool
}

var integers = [...]integer{
	kU8: {8, false}, kU16: {16, false}, kU32: {32, false}, kU64: {64, false}, kUint: {bits.UintSize, false},
	kI8: {8, true}, kI16: {16, true}, kI32: {32, true}, kI64: {64, true}, kInt: {bits.UintSize, true},
}

func (s *shape) isInteger() bool { return s.kind >= kU8 && s.kind <= kInt }

// includes reports whether the numeric kind k can represent all values of other.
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
	// bits is the value. It holds an int64 if negative is true.
	bits     uint64
	negative bool
}

func (r *reader) readNumber(k kind) (number, error) {
	kind := integers[k]
	if kind.bits == 8 {
		if r.pos >= len(r.buf) {
			return number{}, errTruncated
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

// fits reports whether kind k can represent n.
func (n number) fits(k kind) bool {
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

// overflowError returns the error for a number that kind k cannot represent, such as a 64-bit value that is decoded
// into an int on a 32-bit platform.
func (n number) overflowError(k kind) error {
	name := "uint"
	if integers[k].signed {
		name = "int"
	}
	return fmt.Errorf("%w: %s overflows %s%d", ErrLoss, n.decimal(), name, integers[k].bits)
}

// appendNumber encodes n as kind k, which must be able to represent it.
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

// decimal formats n in base 10.
func (n number) decimal() string {
	if n.negative {
		return fmt.Sprint(int64(n.bits))
	}
	return fmt.Sprint(n.bits)
}

// readCast decodes a number of the writer's kind into a variable of the reader's kind.
func (r *reader) readCast(s *shape, p unsafe.Pointer) error {
	if s.elem.kind == kF32 {
		f, err := r.readFloat(4)
		if err == nil && s.to == kF64Key {
			err = checkFloatKey(f)
		}
		*(*float64)(p) = f
		return err
	}
	n, err := r.readCastInteger(s)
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

// readCastInteger decodes an integer and checks that the reader's kind can represent it.
func (r *reader) readCastInteger(s *shape) (number, error) {
	n, err := r.readNumber(s.elem.kind)
	if err == nil && !n.fits(s.to) {
		err = n.overflowError(s.to)
	}
	return n, err
}

// readOrZero decodes an optional value into a variable that is not a pointer. It leaves the variable zero if the value
// is absent.
func (r *reader) readOrZero(s *shape, p unsafe.Pointer, depth int) error {
	present, err := r.readFlag(errOption)
	if err != nil || !present {
		return err
	}
	return r.readSteps(s.elem.steps, p, depth)
}
