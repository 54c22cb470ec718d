package codec

import (
	"encoding"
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

// maxEmpty is how many elements a slice may have whose elements take neither memory nor bytes.
const maxEmpty = math.MaxInt32

var (
	errUTF8     = errors.New("string is not UTF-8")
	errDepth    = fmt.Errorf("nested deeper than %d", MaxDepth)
	errEmpty    = fmt.Errorf("more than %d elements without bytes", maxEmpty)
	errNaN      = errors.New("NaN is no map key")
	errShort    = errors.New("input ends early")
	errTrailing = errors.New("bytes are left over")
	errVarint   = errors.New("varint is longer than needed")
	errRange    = errors.New("number is too large for its type")
	errBool     = errors.New("bool is neither 0 nor 1")
	errOption   = errors.New("option is neither 0 nor 1")
	errNanos    = errors.New("time has more than 999999999 nanoseconds")
	errZero     = errors.New("-0 is no map key")
	errOrder    = errors.New("map keys do not ascend")
	errTwice    = errors.New("map has a key twice")
	errTag      = errors.New("union has no member with this tag")
)

// reader is the input and how much of it was read.
type reader struct {
	buf []byte
	pos int
	// promised is how many bytes the elements will take at least that were counted and not yet read. Lists within
	// lists cannot claim the same bytes, so all memory that is taken is in proportion to the input.
	promised int
	anyOrder bool
	anyText  bool // of order: strings may have any bytes
	lent     bool // a []byte in the value may be a part of buf
}

// decode reads the value at p.
func (c *program) decode(src []byte, p unsafe.Pointer) error {
	return c.read(&reader{buf: src, anyOrder: c.anyOrder}, p)
}

// read reads the value at p from all that r has.
func (c *program) read(r *reader, p unsafe.Pointer) error {
	if err := r.finish(r.steps(c.steps, p, MaxDepth)); err != nil {
		return r.explain(c.typ, err)
	}
	return nil
}

// explain says where the input is malformed. What is the type or the like that was to be read.
func (r *reader) explain(what any, err error) error {
	if errors.Is(err, ErrLoss) {
		return err
	}
	return fmt.Errorf("%w: %v: byte %d of %d: %w", ErrMalformed, what, r.pos, len(r.buf), err)
}

// left returns the number of bytes that are not read.
func (r *reader) left() int { return len(r.buf) - r.pos }

// steps decodes what lies at base.
func (r *reader) steps(steps []step, base unsafe.Pointer, depth int) error {
	for i := range steps {
		s := &steps[i]
		p := unsafe.Add(base, s.offset)
		switch s.kind {
		case kBool:
			b, err := r.flag(errBool)
			if err != nil {
				return err
			}
			*(*bool)(p) = b
		case kU8, kI8:
			if r.pos >= len(r.buf) {
				return errShort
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
				return number{v, false}.outside(kUint)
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
				return number{uint64(i), i < 0}.outside(kInt)
			}
			*(*int)(p) = int(i)
		case kF32:
			if r.left() < 4 {
				return errShort
			}
			*(*float32)(p) = math.Float32frombits(binary.LittleEndian.Uint32(r.buf[r.pos:]))
			r.pos += 4
		case kF64:
			if r.left() < 8 {
				return errShort
			}
			*(*float64)(p) = math.Float64frombits(binary.LittleEndian.Uint64(r.buf[r.pos:]))
			r.pos += 8
		case kString:
			raw, err := r.prefixed()
			if err != nil {
				return err
			}
			v := string(raw)
			if !validString(v) {
				return errUTF8
			}
			*(*string)(p) = v
		case kBytes:
			raw, err := r.prefixed()
			if err != nil {
				return err
			}
			var v []byte // nil if empty
			if r.lent && len(raw) > 0 {
				v = raw
			} else if len(raw) > 0 {
				v = make([]byte, len(raw))
				copy(v, raw)
			}
			*(*[]byte)(p) = v
		case kRaw:
			n := s.shape.len
			if r.left() < n {
				return errShort
			}
			copy(unsafe.Slice((*byte)(p), n), r.buf[r.pos:])
			r.pos += n
		default:
			if err := r.composite(s, p, depth); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *reader) composite(s *step, p unsafe.Pointer, depth int) error {
	switch s.kind {
	case kF32Key, kF64Key:
		return r.floatKey(s.kind, p)
	case kTime:
		t, err := r.time()
		*(*time.Time)(p) = t
		return err
	case kBigInt:
		return r.bigInt((*big.Int)(p))
	case kBigRat:
		return r.bigRat((*big.Rat)(p))
	case kArray:
		return r.elems(s.shape.elem, p, s.shape.len, depth)
	case kBinary:
		raw, err := r.prefixed()
		if err != nil {
			return err
		}
		return decodeOwn(raw, reflect.NewAt(s.shape.typ, p).Interface())
	case kProto:
		raw, err := r.prefixed()
		if err != nil {
			return err
		}
		return unmarshalProto.Unmarshal(raw, reflect.NewAt(s.shape.typ, p).Interface().(proto.Message))
	case kCast:
		return r.cast(s.shape, p)
	case kSkip:
		return r.skipFields(s.shape, depth)
	}
	if depth == 0 {
		return errDepth
	}
	switch s.kind {
	case kOption:
		return r.option(s.shape, p, depth-1)
	case kSome:
		return r.some(s.shape, p, depth-1)
	case kOrZero:
		return r.orZero(s.shape, p, depth-1)
	case kSlice:
		return r.slice(s.shape, p, depth-1)
	case kMap:
		return r.readMap(s.shape, p, depth-1)
	case kUnion:
		return r.union(s.shape, p, depth-1)
	default:
		return fmt.Errorf("kind %d has no decoder", s.kind)
	}
}

// decodeOwn calls the method of v, a pointer.
func decodeOwn(src []byte, v any) error {
	if err := v.(encoding.BinaryUnmarshaler).UnmarshalBinary(src); err != nil {
		return err
	}
	return checkExact(v, src)
}

func (r *reader) option(s *shape, p unsafe.Pointer, depth int) error {
	present, err := r.flag(errOption)
	if err != nil {
		return err
	}
	if !present {
		*(*unsafe.Pointer)(p) = nil
		return nil
	}
	return r.some(s, p, depth)
}

// some makes the value that the pointer at p points to.
func (r *reader) some(s *shape, p unsafe.Pointer, depth int) error {
	if r.left()-r.promised < s.elem.min {
		return errShort
	}
	elem := reflect.New(s.elem.typ).UnsafePointer()
	*(*unsafe.Pointer)(p) = elem
	return r.steps(s.elem.steps, elem, depth)
}

func (r *reader) slice(s *shape, p unsafe.Pointer, depth int) error {
	n, err := r.count(s.elem.min)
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
	return r.elems(s.elem, v.UnsafePointer(), n, depth)
}

func (r *reader) elems(elem *shape, p unsafe.Pointer, n, depth int) error {
	size := elem.typ.Size()
	r.promised += n * elem.min
	for i := range n {
		r.promised -= elem.min
		if err := r.steps(elem.steps, unsafe.Add(p, uintptr(i)*size), depth); err != nil {
			return err
		}
	}
	return nil
}

// count reads a number of elements and checks that the input can hold them, before memory is taken for them.
func (r *reader) count(min int) (int, error) {
	n, err := r.uvarint(math.MaxUint64)
	switch {
	case err != nil:
		return 0, err
	case min == 0 && n > maxEmpty:
		return 0, errEmpty
	case min > 0 && n > uint64(max(0, r.left()-r.promised)/min):
		return 0, errShort
	}
	return int(n), nil
}

// prefixed returns the bytes that follow their number. They are part of the input.
func (r *reader) prefixed() ([]byte, error) {
	n, err := r.count(1)
	if err != nil {
		return nil, err
	}
	raw := r.buf[r.pos : r.pos+n : r.pos+n]
	r.pos += n
	return raw, nil
}

func (r *reader) flag(otherwise error) (bool, error) {
	if r.pos >= len(r.buf) {
		return false, errShort
	}
	b := r.buf[r.pos]
	if b > 1 {
		return false, otherwise
	}
	r.pos++
	return b == 1, nil
}

func (r *reader) floatKey(k kind, p unsafe.Pointer) error {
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
	if r.left() < size {
		return 0, errShort
	}
	if size == 4 {
		f = float64(math.Float32frombits(binary.LittleEndian.Uint32(r.buf[r.pos:])))
	} else {
		f = math.Float64frombits(binary.LittleEndian.Uint64(r.buf[r.pos:]))
	}
	r.pos += size
	return f, nil
}

// checkFloatKey refuses the encodings of floats that appendFloatKey does not write.
func checkFloatKey(f float64) error {
	switch {
	case f != f:
		return errNaN
	case f == 0 && math.Signbit(f):
		return errZero
	}
	return nil
}

func (r *reader) time() (time.Time, error) {
	seconds, err := r.uvarint(math.MaxUint64)
	if err != nil {
		return time.Time{}, err
	}
	nanos, err := r.uvarint(math.MaxUint32)
	if err != nil {
		return time.Time{}, err
	}
	if nanos >= 1e9 {
		return time.Time{}, errNanos
	}
	return time.Unix(unzigzag(seconds), int64(nanos)).UTC(), nil
}

// uvarint reads a number up to max in the fewest bytes that it fits in.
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
		return 0, errShort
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
	raw, err := r.prefixed()
	if err == nil && s.kind == kString && !utf8.Valid(raw) {
		err = errUTF8
	}
	return raw, err
}
