package codec

import (
	"fmt"
	"unsafe"
)

// AppendBound appends the ordered form of v to dst, for use as a bound of a key range. c must be a codec from [Key],
// and o must be the ordering for its keys.
//
// Unlike [Codec].Append, AppendBound accepts strings that are not valid UTF-8. Such a bound equals no key, but it sorts
// correctly among the keys.
func AppendBound[K comparable](dst []byte, c Codec[K], o *Ordering, v *K) ([]byte, error) {
	p, ok := c.(*postcard[K])
	if !ok {
		encoded, err := c.Append(nil, v)
		if err != nil {
			return dst, err
		}
		return o.Append(dst, encoded)
	}
	return (*program)(p).appendBound(dst, o, unsafe.Pointer(v))
}

func (prog *program) appendBound(dst []byte, o *Ordering, v unsafe.Pointer) ([]byte, error) {
	encoded, err := appendBoundSteps(nil, prog.steps, v)
	if err != nil {
		return dst, fmt.Errorf("%w: %v: %w", ErrValue, prog.typ, err)
	}
	r := reader{buf: encoded, allowInvalidUTF8: true}
	out, err := r.appendOrdered(dst, o.root)
	return o.result(&r, dst, out, err)
}

// EndsInText reports whether keys end in a string or in the output of a type's binary methods. If so, the ordered form
// of a key without its last byte is a prefix of the ordered forms of all keys that extend that string.
func (o *Ordering) EndsInText() bool {
	s := o.root
	for {
		switch {
		case o.unprefixed || s.kind == kString || s.kind == kBinary:
			return true
		case s.kind == kArray && s.len > 0:
			s = s.elem
		case s.kind == kStruct && len(s.fields) > 0:
			s = s.fields[len(s.fields)-1].shape
		default:
			return false
		}
	}
}

// appendBoundSteps is like appendSteps for a key, but accepts strings that are not valid UTF-8.
func appendBoundSteps(dst []byte, steps []step, base unsafe.Pointer) (_ []byte, err error) {
	for i := 0; i < len(steps) && err == nil; i++ {
		s := &steps[i]
		p := unsafe.Add(base, s.offset)
		switch s.kind {
		case kString:
			text := *(*string)(p)
			dst = append(appendUvarint(dst, uint64(len(text))), text...)
		case kArray:
			elem := s.shape.elem
			for k := 0; k < s.shape.len && err == nil; k++ {
				dst, err = appendBoundSteps(dst, elem.steps, unsafe.Add(p, uintptr(k)*elem.typ.Size()))
			}
		default:
			dst, err = appendSteps(dst, steps[i:i+1], base, MaxDepth)
		}
	}
	return dst, err
}
