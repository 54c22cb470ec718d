package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"reflect"
	"time"
	"unicode/utf8"
	"unsafe"

	"google.golang.org/protobuf/proto"
)

// maxEmptyElems is the maximum length of a slice whose elements have an empty encoding and use no memory.
const maxEmptyElems = math.MaxInt32

var (
	errUTF8         = errors.New("string is not UTF-8")
	errDepth        = fmt.Errorf("nested deeper than %d", MaxDepth)
	errTooManyEmpty = fmt.Errorf("more than %d zero-size elements", maxEmptyElems)
	errNil          = errors.New("the pointer is nil")
	errNaN          = errors.New("NaN is not a valid map key")
	errTruncated    = errors.New("unexpected end of input")
	errTrailing     = errors.New("trailing bytes")
	errVarint       = errors.New("varint is longer than needed")
	errRange        = errors.New("number is too large for its type")
	errBool         = errors.New("bool is neither 0 nor 1")
	errOption       = errors.New("option is neither 0 nor 1")
	errNanos        = errors.New("time has more than 999999999 nanoseconds")
	errNegativeZero = errors.New("-0 is not a valid map key")
	errKeyOrder     = errors.New("map keys are not in ascending order")
	errDuplicateKey = errors.New("duplicate map key")
	errUnknownTag   = errors.New("union has no member with this tag")
)

// reader is a cursor over an encoded value.
type reader struct {
	buf []byte
	pos int
	// reserved is the minimum number of bytes needed by elements that have been counted but not yet read. It prevents
	// nested slices from counting the same bytes twice, which keeps allocations proportional to the input.
	reserved int
	// anyOrder is true if map entries may be in any order.
	anyOrder bool
	// allowInvalidUTF8 is true if strings may have any bytes.
	allowInvalidUTF8 bool
	// allowNil is true if skip accepts a nil pointer where the reader's type has no pointer.
	allowNil bool
	// alias is true if a decoded []byte may point into buf.
	alias bool
	// linked is true if the input has the linked encoding of states.
	linked bool
	// mapEnds caches the end of each map that has been skipped, by its start, unless it is nil.
	mapEnds map[int]int
	// restorer is nil unless the input is a saved state.
	restorer *restorer
}

// decode decodes src into the value at p.
func (prog *program) decode(src []byte, p unsafe.Pointer) error {
	return prog.read(&reader{buf: src, anyOrder: prog.cfg.anyOrder}, p)
}

// read decodes the whole input of r into the value at p.
func (prog *program) read(r *reader, p unsafe.Pointer) error {
	if err := r.finish(r.readSteps(prog.steps, p, MaxDepth)); err != nil {
		return r.wrapError(prog.typ, err)
	}
	return nil
}

// wrapError wraps err in an ErrMalformed that includes the position in the input. what describes the expected type. An
// ErrLoss is returned unchanged.
func (r *reader) wrapError(what any, err error) error {
	if errors.Is(err, ErrLoss) {
		return err
	}
	return fmt.Errorf("%w: %v: byte %d of %d: %w", ErrMalformed, what, r.pos, len(r.buf), err)
}

// remaining returns the number of unread bytes.
func (r *reader) remaining() int { return len(r.buf) - r.pos }

// readSteps decodes into the value at base.
func (r *reader) readSteps(steps []step, base unsafe.Pointer, depth int) error {
	for i := range steps {
		s := &steps[i]
		p := unsafe.Add(base, s.offset)
		switch s.kind {
		case kBool:
			b, err := r.readFlag(errBool)
			if err != nil {
				return err
			}
			*(*bool)(p) = b
		case kU8, kI8:
			if r.pos >= len(r.buf) {
				return errTruncated
			}
			*(*byte)(p) = r.buf[r.pos]
			r.pos++
		case kU16:
			v, err := r.uvarint(math.MaxUint16)
			if err != nil {
				return err
			}
			*(*uint16)(p) = uint16(v)
		case kU32:
			v, err := r.uvarint(math.MaxUint32)
			if err != nil {
				return err
			}
			*(*uint32)(p) = uint32(v)
		case kU64:
			v, err := r.uvarint(math.MaxUint64)
			if err != nil {
				return err
			}
			*(*uint64)(p) = v
		case kUint:
			v, err := r.uvarint(math.MaxUint64)
			if err != nil {
				return err
			}
			if uint64(uint(v)) != v {
				return number{v, false}.overflowError(kUint)
			}
			*(*uint)(p) = uint(v)
		case kI16:
			v, err := r.uvarint(math.MaxUint16)
			if err != nil {
				return err
			}
			*(*int16)(p) = int16(unzigzag(v))
		case kI32:
			v, err := r.uvarint(math.MaxUint32)
			if err != nil {
				return err
			}
			*(*int32)(p) = int32(unzigzag(v))
		case kI64:
			v, err := r.uvarint(math.MaxUint64)
			if err != nil {
				return err
			}
			*(*int64)(p) = unzigzag(v)
		case kInt:
			v, err := r.uvarint(math.MaxUint64)
			if err != nil {
				return err
			}
			i := unzigzag(v)
			if int64(int(i)) != i {
				return number{uint64(i), i < 0}.overflowError(kInt)
			}
			*(*int)(p) = int(i)
		case kF32:
			if r.remaining() < 4 {
				return errTruncated
			}
			*(*float32)(p) = math.Float32frombits(binary.LittleEndian.Uint32(r.buf[r.pos:]))
			r.pos += 4
		case kF64:
			if r.remaining() < 8 {
				return errTruncated
			}
			*(*float64)(p) = math.Float64frombits(binary.LittleEndian.Uint64(r.buf[r.pos:]))
			r.pos += 8
		case kString:
			raw, err := r.readPrefixed()
			if err != nil {
				return err
			}
			v := string(raw)
			if !validString(v) && !r.allowInvalidUTF8 {
				return errUTF8
			}
			*(*string)(p) = v
		case kBytes:
			raw, err := r.readPrefixed()
			if err != nil {
				return err
			}
			var v []byte // nil if empty
			if r.alias && len(raw) > 0 {
				v = raw
			} else if len(raw) > 0 {
				v = make([]byte, len(raw))
				copy(v, raw)
			}
			*(*[]byte)(p) = v
		case kRaw:
			n := s.shape.len
			if r.remaining() < n {
				return errTruncated
			}
			copy(unsafe.Slice((*byte)(p), n), r.buf[r.pos:])
			r.pos += n
		default:
			if err := r.readComposite(s, p, depth); err != nil {
				return s.nameField(err)
			}
		}
	}
	return nil
}

// nameField adds the field to the error of a step.
func (s *step) nameField(err error) error {
	if s.field == "" || err == errDepth { // that error would repeat the field for each level
		return err
	}
	return fmt.Errorf("field %s: %w", s.field, err)
}

func (r *reader) readComposite(s *step, p unsafe.Pointer, depth int) error {
	if r.restorer != nil && r.restorer.reads(s.kind) {
		return r.restorer.read(r, s.shape, p, depth)
	}
	switch s.kind {
	case kF32Key, kF64Key:
		return r.readFloatKey(s.kind, p)
	case kTime:
		t, err := r.readTime()
		*(*time.Time)(p) = t
		return err
	case kBigInt:
		return r.readBigInt((*big.Int)(p))
	case kBigRat:
		return r.readBigRat((*big.Rat)(p))
	case kArray:
		return r.readElems(s.shape.elem, p, s.shape.len, depth)
	case kBinary:
		raw, err := r.readPrefixed()
		if err != nil {
			return err
		}
		return s.shape.decodeError(s.shape.opaque.decode(raw, reflect.NewAt(s.shape.typ, p).Interface()))
	case kProto:
		raw, err := r.readPrefixed()
		if err != nil {
			return err
		}
		return s.shape.decodeProto(raw, reflect.NewAt(s.shape.typ, p).Interface().(proto.Message))
	case kCast:
		return r.readCast(s.shape, p)
	case kSkip:
		return r.skipFields(s.shape, depth)
	}
	if depth == 0 {
		return errDepth
	}
	switch s.kind {
	case kOption:
		return r.readOption(s.shape, p, depth-1)
	case kSome:
		return r.readPointee(s.shape, p, depth-1)
	case kOrZero:
		return r.readOrZero(s.shape, p, depth-1)
	case kSlice:
		return r.readSlice(s.shape, p, depth-1)
	case kMap:
		return r.readMap(s.shape, p, depth-1)
	case kUnion:
		return r.readUnion(s.shape, p, depth-1)
	default:
		return fmt.Errorf("kind %d has no decoder", s.kind)
	}
}

func (r *reader) readOption(s *shape, p unsafe.Pointer, depth int) error {
	present, err := r.readFlag(errOption)
	if err != nil {
		return err
	}
	if !present {
		*(*unsafe.Pointer)(p) = nil
		return nil
	}
	return r.readPointee(s, p, depth)
}

// readPointee allocates and decodes a value, and stores its address in the pointer at p.
func (r *reader) readPointee(s *shape, p unsafe.Pointer, depth int) error {
	if r.remaining()-r.reserved < s.elem.min {
		return errTruncated
	}
	elem := reflect.New(s.elem.typ).UnsafePointer()
	*(*unsafe.Pointer)(p) = elem
	return r.readSteps(s.elem.steps, elem, depth)
}

func (r *reader) readSlice(s *shape, p unsafe.Pointer, depth int) error {
	n, err := r.readCount(s.elem.min)
	if err != nil {
		return err
	}
	v := reflect.NewAt(s.typ, p).Elem()
	v.SetZero()
	if n == 0 {
		return nil
	}
	v.Grow(n)
	v.SetLen(n)
	if s.elem.min == 0 {
		return nil
	}
	return r.readElems(s.elem, v.UnsafePointer(), n, depth)
}

func (r *reader) readElems(elem *shape, p unsafe.Pointer, n, depth int) error {
	size := elem.typ.Size()
	r.reserved += n * elem.min
	for i := range n {
		r.reserved -= elem.min
		if err := r.readSteps(elem.steps, unsafe.Add(p, uintptr(i)*size), depth); err != nil {
			return err
		}
	}
	return nil
}

// readCount reads an element count and checks that the remaining input can hold that many elements of at least min
// bytes each. Callers may then allocate memory for the elements.
func (r *reader) readCount(min int) (int, error) {
	n, err := r.uvarint(math.MaxUint64)
	switch {
	case err != nil:
		return 0, err
	case min == 0 && n > maxEmptyElems:
		return 0, errTooManyEmpty
	case min > 0 && n > uint64(max(0, r.remaining()-r.reserved)/min):
		return 0, errTruncated
	}
	return int(n), nil
}

// readPrefixed reads length-prefixed bytes. The result points into the input.
func (r *reader) readPrefixed() ([]byte, error) {
	n, err := r.readCount(1)
	if err != nil {
		return nil, err
	}
	raw := r.buf[r.pos : r.pos+n : r.pos+n]
	r.pos += n
	return raw, nil
}

func (r *reader) readFlag(errInvalid error) (bool, error) {
	if r.pos >= len(r.buf) {
		return false, errTruncated
	}
	b := r.buf[r.pos]
	if b > 1 {
		return false, errInvalid
	}
	r.pos++
	return b == 1, nil
}

func (r *reader) readFloatKey(k kind, p unsafe.Pointer) error {
	if k == kF32Key {
		f, err := r.readFloat(4)
		if err != nil {
			return err
		}
		*(*float32)(p) = float32(f)
		return checkFloatKey(f)
	}
	f, err := r.readFloat(8)
	if err != nil {
		return err
	}
	*(*float64)(p) = f
	return checkFloatKey(f)
}

// readFloat reads a float of 4 or 8 bytes.
func (r *reader) readFloat(size int) (f float64, err error) {
	if r.remaining() < size {
		return 0, errTruncated
	}
	if size == 4 {
		f = float64(math.Float32frombits(binary.LittleEndian.Uint32(r.buf[r.pos:])))
	} else {
		f = math.Float64frombits(binary.LittleEndian.Uint64(r.buf[r.pos:]))
	}
	r.pos += size
	return f, nil
}

// checkFloatKey rejects the floats that appendFloatKey never writes.
func checkFloatKey(f float64) error {
	switch {
	case f != f:
		return errNaN
	case f == 0 && math.Signbit(f):
		return errNegativeZero
	}
	return nil
}

func (r *reader) readTime() (time.Time, error) {
	t, _, err := r.readZonedTime()
	return t, err
}

// uvarint reads a varint that must be minimally encoded and must not exceed max.
func (r *reader) uvarint(max uint64) (uint64, error) {
	if r.pos < len(r.buf) && r.buf[r.pos] < 0x80 {
		v := uint64(r.buf[r.pos])
		r.pos++
		return v, nil
	}
	return r.longUvarint(max)
}

func (r *reader) longUvarint(max uint64) (uint64, error) {
	v, n := binary.Uvarint(r.buf[r.pos:])
	switch {
	case n == 0:
		return 0, errTruncated
	case n < 0:
		return 0, errRange
	case n > 1 && n > (bits.Len64(v)+6)/7:
		return 0, errVarint
	case v > max:
		return 0, errRange
	}
	r.pos += n
	return v, nil
}

func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// finish returns err, or errTrailing if err is nil and the input has unread bytes.
func (r *reader) finish(err error) error {
	if err == nil && r.pos < len(r.buf) {
		return errTrailing
	}
	return err
}

// readBlob reads the bytes of a length-prefixed value of shape s, and validates them if the value is a string.
func (r *reader) readBlob(s *shape) ([]byte, error) {
	if s.bare {
		raw := r.rest()
		r.pos = len(r.buf)
		return raw, nil
	}
	raw, err := r.readPrefixed()
	if err == nil && s.kind == kString && !r.allowInvalidUTF8 && !utf8.Valid(raw) {
		err = errUTF8
	}
	return raw, err
}
