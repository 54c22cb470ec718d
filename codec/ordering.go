package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"unicode/utf8"
)

// Ordering converts encoded keys of one type to an order-preserving form: comparing two ordered forms with
// bytes.Compare gives the order of the keys. An Ordering is safe for concurrent use.
//
//	bool             false before true
//	integers         numerically; a number has the same form in every integer type
//	floats           numerically; a number has the same form as float32 and as float64
//	strings          bytewise, as Go compares them
//	structs, arrays  by the first field or element that differs
//	binary methods   bytewise, by the output of the methods
//
// No ordered form is a prefix of another form of the same type. Concatenated forms therefore sort by the first key and
// then by the second.
type Ordering struct {
	description string
	root        *shape
	// unprefixed is true if the whole key is the output of binary methods, without a length prefix.
	unprefixed bool
}

var (
	errEscape     = errors.New("string in ordered form has an unknown escape")
	errNotMinimal = errors.New("number in ordered form is longer than needed")
)

// OrderingOf returns the ordering for the keys of a codec with this name and [Description], such as one from
// [Key]. It fails with [ErrType] if values of the type cannot be map keys.
func OrderingOf(name, description string) (*Ordering, error) {
	if name != "postcard/1" && name != "binary/1" {
		return nil, fmt.Errorf("%w: codec %.40q has no key order", ErrType, name)
	}
	root, err := parse(description)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrType, err)
	}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		switch s.kind {
		case kTime, kBigInt, kBigRat, kOption, kSlice, kBytes, kMap, kUnion, kProto:
			return nil, fmt.Errorf("%w: %s is not a valid map key", ErrType, s.goSyntax())
		}
		// Empty fields do not affect the order.
		s.fields = slices.DeleteFunc(s.fields, func(f field) bool { return f.shape.min == 0 })
	}
	return &Ordering{description, root, name == "binary/1"}, nil
}

// Append appends the ordered form of an encoded key to dst, and makes no other allocation. The float -0 becomes +0. If
// the key is malformed or contains NaN, Append returns dst unchanged and an [ErrMalformed].
func (o *Ordering) Append(dst, encoded []byte) ([]byte, error) {
	if o.unprefixed {
		return appendOrderedText(dst, encoded), nil
	}
	r := reader{buf: encoded}
	out, err := r.appendOrdered(dst, o.root)
	return o.result(&r, dst, out, err)
}

// Restore converts an ordered form back to the encoded key and appends the key to dst. The input may be untrusted. For
// any input that Append cannot produce, Restore returns dst unchanged and an [ErrMalformed].
func (o *Ordering) Restore(dst, ordered []byte) ([]byte, error) {
	r := reader{buf: ordered}
	var out []byte
	var err error
	if o.unprefixed {
		out, err = r.restoreText(dst)
	} else {
		out, err = r.restore(dst, o.root)
	}
	return o.result(&r, dst, out, err)
}

// result returns out if err is nil and r has consumed its whole input. Otherwise it returns dst and an error.
func (o *Ordering) result(r *reader, dst, out []byte, err error) ([]byte, error) {
	if err = r.finish(err); err != nil {
		return dst, r.wrapError(o.description, err)
	}
	return out, nil
}

// appendOrdered reads an encoded value and appends its ordered form.
func (r *reader) appendOrdered(dst []byte, s *shape) ([]byte, error) {
	if s.min == 0 {
		return dst, nil // The encoding is empty, regardless of the number of elements.
	}
	switch s.kind {
	case kBool:
		b, err := r.readFlag(errBool)
		if b {
			return append(dst, 1), nil
		}
		return append(dst, 0), err
	case kF32, kF64:
		return r.appendOrderedFloat(dst, s.min)
	case kString, kBinary:
		raw, err := r.readPrefixed()
		if isPlain(raw) {
			return append(append(dst, raw...), 0), err
		}
		if s.kind == kString && !r.allowInvalidUTF8 && !utf8.Valid(raw) {
			return dst, errUTF8
		}
		return appendOrderedText(dst, raw), err
	case kRaw:
		return r.copyRaw(dst, s)
	case kArray:
		var err error
		for i := 0; i < s.len && err == nil; i++ {
			dst, err = r.appendOrdered(dst, s.elem)
		}
		return dst, err
	case kStruct:
		var err error
		for i := 0; i < len(s.fields) && err == nil; i++ {
			dst, err = r.appendOrdered(dst, s.fields[i].shape)
		}
		return dst, err
	default:
		n, err := r.readNumber(s.kind)
		return appendOrderedNumber(dst, n), err
	}
}

// restore reads the ordered form of a value and appends the encoded value.
func (r *reader) restore(dst []byte, s *shape) ([]byte, error) {
	if s.min == 0 {
		return dst, nil
	}
	switch s.kind {
	case kBool:
		return r.appendOrdered(dst, s)
	case kF32, kF64:
		return r.restoreFloat(dst, s.min)
	case kString, kBinary:
		start := len(dst)
		dst, err := r.restoreText(dst)
		if err == nil && s.kind == kString && !utf8.Valid(dst[start:]) {
			err = errUTF8
		}
		return insertLength(dst, start), err
	case kRaw:
		return r.copyRaw(dst, s)
	case kArray:
		var err error
		for i := 0; i < s.len && err == nil; i++ {
			dst, err = r.restore(dst, s.elem)
		}
		return dst, err
	case kStruct:
		var err error
		for i := 0; i < len(s.fields) && err == nil; i++ {
			dst, err = r.restore(dst, s.fields[i].shape)
		}
		return dst, err
	default:
		n, err := r.readOrderedNumber()
		if err == nil && !n.fits(s.kind) {
			err = errRange
		}
		return appendNumber(dst, s.kind, n), err
	}
}

// orderedZero is the ordered form of the integer 0. Integers use the encoding of FoundationDB's tuple layer
// (https://github.com/apple/foundationdb/blob/main/design/tuple.md). The first byte is orderedZero plus the number of
// bytes that follow, or minus that number for a negative integer. The remaining bytes are the magnitude in big-endian
// order, complemented for a negative integer.
const orderedZero = 0x14

func appendOrderedNumber(dst []byte, n number) []byte {
	size := (bits.Len64(n.magnitude()) + 7) / 8
	code := byte(orderedZero + size)
	if n.negative {
		n.bits-- // Convert from two's complement to one's complement.
		code = byte(orderedZero - size)
	}
	dst = binary.BigEndian.AppendUint64(append(dst, code), n.bits<<(64-8*size))
	return dst[:len(dst)-8+size]
}

func (r *reader) readOrderedNumber() (n number, err error) {
	if r.remaining() == 0 {
		return n, errTruncated
	}
	size := int(r.buf[r.pos]) - orderedZero
	n.negative = size < 0
	if n.negative {
		size = -size
		n.bits = math.MaxUint64
	}
	if size > 8 {
		return n, errRange
	}
	if r.remaining() <= size {
		return n, errTruncated
	}
	for _, b := range r.buf[r.pos+1 : r.pos+1+size] {
		n.bits = n.bits<<8 | uint64(b)
	}
	if n.negative {
		n.bits++
	}
	switch {
	case n.negative && int64(n.bits) >= 0: // The number is zero or less than math.MinInt64.
		return n, errRange
	case bits.Len64(n.magnitude()) <= 8*(size-1):
		return n, errNotMinimal
	}
	r.pos += 1 + size
	return n, nil
}

// magnitude returns the absolute value.
func (n number) magnitude() uint64 {
	if n.negative {
		return -n.bits
	}
	return n.bits
}

const signBit = 1 << 63

// appendOrderedFloat reads a float of size bytes and appends it as a big-endian float64 with the sign bit inverted. For
// a negative number it inverts all bits, which reverses the order.
func (r *reader) appendOrderedFloat(dst []byte, size int) ([]byte, error) {
	f, err := r.readFloat(size)
	switch {
	case err != nil:
		return dst, err
	case f != f:
		return dst, errNaN
	}
	raw := uint64(signBit)
	switch {
	case f > 0:
		raw |= math.Float64bits(f)
	case f < 0:
		raw = ^math.Float64bits(f)
	}
	return binary.BigEndian.AppendUint64(dst, raw), nil
}

func (r *reader) restoreFloat(dst []byte, size int) ([]byte, error) {
	if r.remaining() < 8 {
		return dst, errTruncated
	}
	raw := binary.BigEndian.Uint64(r.buf[r.pos:])
	r.pos += 8
	if raw&signBit != 0 {
		raw ^= signBit
	} else {
		raw = ^raw
	}
	f := math.Float64frombits(raw)
	switch {
	case f != f:
		return dst, errNaN
	case raw == signBit:
		return dst, errNegativeZero
	case size == 4 && float64(float32(f)) != f:
		return dst, errRange
	}
	return appendFloat(dst, f, size), nil
}

// appendOrderedText appends bytes and a terminating 0. It escapes the bytes 0 and 1 as 1 1 and 1 2.
func appendOrderedText(dst, raw []byte) []byte {
	for _, b := range raw {
		if b <= 1 {
			dst = append(dst, 1)
			b++
		}
		dst = append(dst, b)
	}
	return append(dst, 0)
}

// isPlain reports whether raw contains only ASCII bytes other than 0 and 1. Such keys, which are the common case, need
// neither escaping nor UTF-8 validation.
func isPlain(raw []byte) bool {
	for _, b := range raw {
		if b-2 >= utf8.RuneSelf-2 {
			return false
		}
	}
	return true
}

// restoreText reverses appendOrderedText.
func (r *reader) restoreText(dst []byte) ([]byte, error) {
	end := bytes.IndexByte(r.buf[r.pos:], 0)
	if end < 0 {
		return dst, errTruncated
	}
	text := r.buf[r.pos : r.pos+end]
	r.pos += end + 1
	for {
		i := bytes.IndexByte(text, 1)
		if i < 0 {
			return append(dst, text...), nil
		}
		if i+1 == len(text) || text[i+1] > 2 {
			return dst, errEscape
		}
		dst = append(append(dst, text[:i]...), text[i+1]-1)
		text = text[i+2:]
	}
}

// copyRaw copies a byte array, in either direction. It inverts the sign bit of int8 elements; uint8 elements are the
// same in both forms.
func (r *reader) copyRaw(dst []byte, s *shape) ([]byte, error) {
	if r.remaining() < s.len {
		return dst, errTruncated
	}
	start := len(dst)
	dst = append(dst, r.buf[r.pos:r.pos+s.len]...)
	r.pos += s.len
	if s.elem.kind == kI8 {
		for i := range dst[start:] {
			dst[start+i] ^= 0x80
		}
	}
	return dst, nil
}
