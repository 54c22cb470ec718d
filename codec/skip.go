package codec

import (
	"bytes"
	"fmt"
	"math/big"
)

// skipFields skips fields that the reader does not have.
func (r *reader) skipFields(s *shape, depth int) error {
	for _, f := range s.fields {
		if _, err := r.skip(f.shape, depth); err != nil {
			return err
		}
	}
	return nil
}

// skip validates and discards a value, and reports whether it is the zero value of its type. If s was built by a
// resolver, skip returns an ErrLoss for a value that the reader's type cannot represent.
func (r *reader) skip(s *shape, depth int) (zero bool, err error) {
	if s.min == 0 {
		return true, nil // The encoding is empty, regardless of the number of children.
	}
	switch s.kind {
	case kBool:
		b, err := r.readFlag(errBool)
		return !b, err
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		n, err := r.readNumber(s.kind)
		return n.bits == 0, err
	case kCast:
		if s.elem.kind == kF32 {
			return r.skip(s.elem, depth)
		}
		n, err := r.readCastInteger(s)
		return n.bits == 0, err
	case kF32, kF32Key, kF64, kF64Key, kRaw:
		return r.skipFixed(s.min)
	case kString, kBytes, kBinary, kProto:
		raw, err := r.readBlob(s)
		if err == nil && s.message != nil {
			err = s.message.check(raw, s.written, MaxDepth)
		}
		return len(raw) == 0 || s.isBinaryZero(raw), err
	case kTime:
		t, zone, err := r.readZonedTime()
		return t.IsZero() && zone == 0, err
	case kBigInt:
		var x big.Int
		err := r.readBigInt(&x)
		return x.Sign() == 0, err
	case kBigRat:
		var x big.Rat
		err := r.readBigRat(&x)
		return x.Sign() == 0, err
	case kArray:
		return r.skipElems(s.len, s.elem, depth)
	case kStruct:
		zero = true
		for _, f := range s.fields {
			z, err := r.skip(f.shape, depth)
			if err != nil {
				return false, err
			}
			zero = zero && z
		}
		return zero, nil
	case kSkip:
		for _, f := range s.fields {
			zero, err := r.skip(f.shape, depth)
			if err == nil && !zero {
				err = fmt.Errorf("%w: %s is not zero, and the reader has no such field", ErrLoss, subject(joinPath(s.name, f.name)))
			}
			if err != nil {
				return false, err
			}
		}
		return true, nil
	}
	if depth == 0 {
		return false, errDepth
	}
	depth--
	switch s.kind {
	case kSome:
		_, err := r.skip(s.elem, depth)
		return false, err
	case kOption, kOrZero:
		l, err := r.readLink()
		if err == nil && l == linkNil && s.kind == kOrZero && !r.allowNil {
			err = errNilPointer
		}
		if err != nil || l != linkInline {
			return l == linkNil, err
		}
		_, err = r.skip(s.elem, depth)
		return false, err
	case kSlice:
		n, err := r.readCount(s.elem.min)
		if err != nil || s.elem.min == 0 {
			return n == 0, err
		}
		_, err = r.skipElems(n, s.elem, depth)
		return n == 0, err
	case kMap:
		return r.skipMap(s, depth)
	case kUnion:
		c, l, err := r.readLinkedMember(s)
		if err == nil && l == linkInline {
			_, err = r.skip(c.payload, depth)
		}
		return l == linkNilInterface, err
	default:
		return false, fmt.Errorf("kind %d cannot be skipped", s.kind)
	}
}

func (r *reader) skipFixed(n int) (zero bool, err error) {
	if r.remaining() < n {
		return false, errTruncated
	}
	zero = true
	for _, b := range r.buf[r.pos : r.pos+n] {
		zero = zero && b == 0
	}
	r.pos += n
	return zero, nil
}

func (r *reader) skipElems(n int, elem *shape, depth int) (zero bool, err error) {
	zero = true
	for range n {
		z, err := r.skip(elem, depth)
		if err != nil {
			return false, err
		}
		zero = zero && z
	}
	return zero, nil
}

func (r *reader) skipMap(s *shape, depth int) (zero bool, err error) {
	first := r.pos
	n, err := r.readMapLen(s)
	if end, ok := r.mapEnds[first]; ok {
		r.pos = end
		return n == 0, nil
	}
	var last []byte
	for i := 0; i < n && err == nil; i++ {
		start := r.pos
		if _, err = r.skip(s.key, depth); err != nil {
			break
		}
		key := r.buf[start:r.pos]
		if i > 0 && !r.anyOrder && bytes.Compare(last, key) >= 0 {
			return false, errKeyOrder
		}
		last = key
		_, err = r.skip(s.elem, depth)
	}
	if r.mapEnds != nil && err == nil {
		r.mapEnds[first] = r.pos
	}
	return n == 0, err
}
