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

// Ordering converts encoded keys of one type to a form that sorts like the keys: bytes.Compare of two ordered
// forms gives the order of the keys. It is safe for concurrent use.
//
//	bool             false, true
//	integers         by number; a number has the same bytes as uint8, int64 or any other integer
//	floats           by number; a number has the same bytes as float32 and float64
//	strings          by their bytes, as Go compares them
//	structs, arrays  by the first field or element that differs
//	binary methods   by the bytes that the type's own methods write
//
// No ordered form is a prefix of another one of the same type. So forms can be concatenated, and sort by the
// first, then by the second.
type Ordering struct {
	description string
	root        *shape
	whole       bool // the key is the output of a type's own methods, without a length prefix
}

var (
	errEscape   = errors.New("text in ordered form has an unknown escape")
	errShortest = errors.New("number in ordered form is longer than needed")
)

// OrderingOf returns the ordering for the keys of a codec with this name and [Description], such as one from
// [Key]. It fails with [ErrType] if values of the type cannot be map keys.
func OrderingOf(name, description string) (*Ordering, error) {
	if name != "postcard/1" && name != "binary/1" {
		return nil, fmt.Errorf("%w: what the codec %.40q writes has no order", ErrType, name)
	}
	root, err := parse(description)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrType, err)
	}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		switch s.kind {
		case kTime, kBigInt, kBigRat, kOption, kSlice, kBytes, kMap, kUnion, kProto:
			return nil, fmt.Errorf("%w: %s is no map key", ErrType, s.words())
		}
		s.fields = slices.DeleteFunc(s.fields, func(f field) bool { return f.shape.min == 0 }) // they take time, and do not affect the order
	}
	return &Ordering{description, root, name == "binary/1"}, nil
}

// Append appends the ordered form of an encoded key to dst. It makes no other allocation. The float -0
// becomes +0. On error it returns dst unchanged; the error is an [ErrMalformed], also for NaN.
func (o *Ordering) Append(dst, encoded []byte) ([]byte, error) {
	if o.whole {
		return appendOrderedText(dst, encoded), nil
	}
	r := reader{buf: encoded}
	out, err := r.order(dst, o.root)
	return o.end(&r, dst, out, err)
}

// Restore appends the encoded key of an ordered form to dst. The form may be untrusted: anything that Append
// does not produce is an [ErrMalformed], and dst is returned unchanged.
func (o *Ordering) Restore(dst, ordered []byte) ([]byte, error) {
	r := reader{buf: ordered}
	var out []byte
	var err error
	if o.whole {
		out, err = r.restoreText(dst)
	} else {
		out, err = r.restore(dst, o.root)
	}
	return o.end(&r, dst, out, err)
}

// end returns out if err is nil and the input was read to its end, and dst otherwise.
func (o *Ordering) end(r *reader, dst, out []byte, err error) ([]byte, error) {
	if err = r.finish(err); err != nil {
		return dst, r.explain(o.description, err)
	}
	return out, nil
}

// order decodes a value and appends its ordered form.
func (r *reader) order(dst []byte, s *shape) ([]byte, error) {
	if s.min == 0 {
		return dst, nil // however many elements it has
	}
	switch s.kind {
	case kBool:
		b, err := r.flag(errBool)
		if b {
			return append(dst, 1), nil
		}
		return append(dst, 0), err
	case kF32, kF64:
		return r.orderFloat(dst, s.min)
	case kString, kBinary:
		raw, err := r.prefixed()
		if isPlain(raw) {
			return append(append(dst, raw...), 0), err
		}
		if s.kind == kString && !r.anyText && !utf8.Valid(raw) {
			return dst, errUTF8
		}
		return appendOrderedText(dst, raw), err
	case kRaw:
		return r.copyRaw(dst, s)
	case kArray:
		var err error
		for i := 0; i < s.len && err == nil; i++ {
			dst, err = r.order(dst, s.elem)
		}
		return dst, err
	case kStruct:
		var err error
		for i := 0; i < len(s.fields) && err == nil; i++ {
			dst, err = r.order(dst, s.fields[i].shape)
		}
		return dst, err
	default:
		n, err := r.number(s.kind)
		return appendOrderedNumber(dst, n), err
	}
}

// restore decodes the ordered form of a value and appends the encoded value.
func (r *reader) restore(dst []byte, s *shape) ([]byte, error) {
	if s.min == 0 {
		return dst, nil
	}
	switch s.kind {
	case kBool:
		return r.order(dst, s)
	case kF32, kF64:
		return r.restoreFloat(dst, s.min)
	case kString, kBinary:
		start := len(dst)
		dst, err := r.restoreText(dst)
		if err == nil && s.kind == kString && !utf8.Valid(dst[start:]) {
			err = errUTF8
		}
		return prefix(dst, start), err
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
		n, err := r.orderedNumber()
		if err == nil && !n.in(s.kind) {
			err = errRange
		}
		return appendNumber(dst, s.kind, n), err
	}
}

// orderedZero is the ordered form of the integer 0. Integers have the form of FoundationDB's tuple layer
// (https://github.com/apple/foundationdb/blob/main/design/tuple.md). The first byte is orderedZero plus the number of
// bytes that follow, or minus that number for negative integers. The bytes are the number in big-endian order, and
// its complement for negative integers.
const orderedZero = 0x14

func appendOrderedNumber(dst []byte, n number) []byte {
	size := (bits.Len64(n.magnitude()) + 7) / 8
	code := byte(orderedZero + size)
	if n.negative {
		n.bits-- // from two's complement to one's
		code = byte(orderedZero - size)
	}
	dst = binary.BigEndian.AppendUint64(append(dst, code), n.bits<<(64-8*size))
	return dst[:len(dst)-8+size]
}

func (r *reader) orderedNumber() (n number, err error) {
	if r.left() == 0 {
		return n, errShort
	}
	size := int(r.buf[r.pos]) - orderedZero
	if n.negative = size < 0; n.negative {
		size = -size
		n.bits = math.MaxUint64
	}
	if size > 8 {
		return n, errRange
	}
	if r.left() <= size {
		return n, errShort
	}
	for _, b := range r.buf[r.pos+1 : r.pos+1+size] {
		n.bits = n.bits<<8 | uint64(b)
	}
	if n.negative {
		n.bits++
	}
	switch {
	case n.negative && int64(n.bits) >= 0: // below the least int64, or 0
		return n, errRange
	case bits.Len64(n.magnitude()) <= 8*(size-1):
		return n, errShortest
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

// orderFloat appends a float of the given size as a big-endian float64. The sign bit is inverted. For
// negative numbers all bits are, because their order is reversed.
func (r *reader) orderFloat(dst []byte, size int) ([]byte, error) {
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
	if r.left() < 8 {
		return dst, errShort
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
		return dst, errZero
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

// isPlain reports whether all bytes are ASCII other than 0 and 1, which need neither escapes nor a UTF-8
// check. Most keys are.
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
		return dst, errShort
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

// copyRaw appends an array of bytes. The sign bit of an int8 is inverted; other bytes are the same in both
// forms.
func (r *reader) copyRaw(dst []byte, s *shape) ([]byte, error) {
	if r.left() < s.len {
		return dst, errShort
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
