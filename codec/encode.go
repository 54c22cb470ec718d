package codec

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"
	"unsafe"

	"google.golang.org/protobuf/proto"
)

// The functions in this file read values through pointers at known offsets, which is several times faster than package
// reflect. A pointer never moves outside the value that it points to, and always keeps that value alive.

// append encodes the value at p.
func (prog *program) append(dst []byte, p unsafe.Pointer) ([]byte, error) {
	out, err := appendSteps(dst, prog.steps, p, MaxDepth)
	if err != nil {
		return dst, fmt.Errorf("%w: %v: %w", ErrValue, prog.typ, err)
	}
	return out, nil
}

// appendSteps encodes the value at base. depth is the number of levels of pointers, slices, maps and unions that may
// still follow.
func appendSteps(dst []byte, steps []step, base unsafe.Pointer, depth int) ([]byte, error) {
	for i := range steps {
		s := &steps[i]
		p := unsafe.Add(base, s.offset)
		switch s.kind {
		case kBool:
			b := byte(0)
			if *(*bool)(p) {
				b = 1
			}
			dst = append(dst, b)
		case kU8, kI8:
			dst = append(dst, *(*byte)(p))
		case kU16:
			dst = appendUvarint(dst, uint64(*(*uint16)(p)))
		case kU32:
			dst = appendUvarint(dst, uint64(*(*uint32)(p)))
		case kU64:
			dst = appendUvarint(dst, *(*uint64)(p))
		case kUint:
			dst = appendUvarint(dst, uint64(*(*uint)(p)))
		case kI16:
			dst = appendUvarint(dst, zigzag(int64(*(*int16)(p))))
		case kI32:
			dst = appendUvarint(dst, zigzag(int64(*(*int32)(p))))
		case kI64:
			dst = appendUvarint(dst, zigzag(*(*int64)(p)))
		case kInt:
			dst = appendUvarint(dst, zigzag(int64(*(*int)(p))))
		case kF32:
			dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(*(*float32)(p)))
		case kF64:
			dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(*(*float64)(p)))
		case kString:
			v := *(*string)(p)
			if !validString(v) {
				return dst, errUTF8
			}
			dst = appendUvarint(dst, uint64(len(v)))
			dst = append(dst, v...)
		case kBytes:
			v := *(*[]byte)(p)
			dst = appendUvarint(dst, uint64(len(v)))
			dst = append(dst, v...)
		case kRaw:
			dst = append(dst, unsafe.Slice((*byte)(p), s.shape.len)...)
		default:
			var err error
			if dst, err = appendComposite(dst, s, p, depth); err != nil {
				return dst, err
			}
		}
	}
	return dst, nil
}

func appendComposite(dst []byte, s *step, p unsafe.Pointer, depth int) ([]byte, error) {
	switch s.kind {
	case kF32Key:
		return appendFloatKey(dst, float64(*(*float32)(p)), 4)
	case kF64Key:
		return appendFloatKey(dst, *(*float64)(p), 8)
	case kTime:
		return appendTime(dst, *(*time.Time)(p)), nil
	case kBigInt:
		return appendBigInt(dst, (*big.Int)(p)), nil
	case kBigRat:
		return appendBigRat(dst, (*big.Rat)(p))
	case kArray:
		return appendElems(dst, s.shape.elem, p, s.shape.len, depth)
	case kBinary, kProto:
		return appendPrefixed(dst, s.shape, p)
	}
	if depth == 0 {
		return dst, errDepth
	}
	switch s.kind {
	case kOption:
		elem := *(*unsafe.Pointer)(p)
		if elem == nil {
			return append(dst, 0), nil
		}
		return appendSteps(append(dst, 1), s.shape.elem.steps, elem, depth-1)
	case kSlice:
		v := (*sliceHeader)(p)
		dst = appendUvarint(dst, uint64(v.len))
		if s.shape.elem.min == 0 {
			if v.len > maxEmptyElems {
				return dst, errTooManyEmpty
			}
			return dst, nil
		}
		return appendElems(dst, s.shape.elem, v.data, v.len, depth-1)
	case kMap:
		return appendMap(dst, s.shape, p, depth-1)
	case kUnion:
		return appendUnion(dst, s.shape, p, depth-1)
	default:
		return dst, fmt.Errorf("kind %d has no encoder", s.kind)
	}
}

// sliceHeader is the memory layout of a slice of any type.
type sliceHeader struct {
	data     unsafe.Pointer
	len, cap int
}

func appendElems(dst []byte, elem *shape, p unsafe.Pointer, n, depth int) (_ []byte, err error) {
	size := elem.typ.Size()
	for i := range n {
		if dst, err = appendSteps(dst, elem.steps, unsafe.Add(p, uintptr(i)*size), depth); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// appendFloatKey encodes a float of size bytes in a map key. Equal keys must have equal encodings, so it writes -0 as
// +0. It rejects NaN, which is not equal to itself and could never be looked up.
func appendFloatKey(dst []byte, f float64, size int) ([]byte, error) {
	switch {
	case f != f:
		return dst, errNaN
	case f == 0:
		f = 0 // not -0
	}
	return appendFloat(dst, f, size), nil
}

// appendFloat encodes f as a float of size bytes, which is 4 or 8.
func appendFloat(dst []byte, f float64, size int) []byte {
	if size == 4 {
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(f)))
	}
	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f))
}

// appendTime encodes the seconds and nanoseconds of t since the Unix epoch.
func appendTime(dst []byte, t time.Time) []byte { return appendZonedTime(dst, t, 0) }

// appendPrefixed encodes a kBinary or a kProto with a length prefix.
func appendPrefixed(dst []byte, s *shape, p unsafe.Pointer) (out []byte, err error) {
	if v := reflect.NewAt(s.typ, p).Interface(); s.kind == kProto {
		out, err = marshalProto.MarshalAppend(dst, v.(proto.Message))
	} else {
		out, err = s.opaque.append(dst, v)
	}
	if err == nil && s.strict {
		err = s.checkStrict(out[len(dst):])
	}
	if err != nil {
		return dst, err
	}
	return insertLength(out, len(dst)), nil
}

// insertLength inserts the length of buf[start:] at start, as a varint.
func insertLength(buf []byte, start int) []byte {
	var head [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(head[:], uint64(len(buf)-start))
	return slices.Insert(buf, start, head[:n]...)
}

func appendUvarint(dst []byte, v uint64) []byte {
	if v < 0x80 {
		return append(dst, byte(v))
	}
	return binary.AppendUvarint(dst, v)
}

func zigzag(v int64) uint64 { return uint64(v)<<1 ^ uint64(v>>63) }

// validString reports whether s is valid UTF-8. It has a fast path for short ASCII strings, which are the common case.
func validString(s string) bool {
	if len(s) > 32 {
		return utf8.ValidString(s)
	}
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return utf8.ValidString(s)
		}
	}
	return true
}
