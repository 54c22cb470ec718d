package codec

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Converter converts encoded values of one type to encoded values of another, without a Go type for either.
// It is safe for concurrent use.
type Converter struct {
	// from is the description of the source type, for error messages.
	from string
	// root reads the source type as the target type. It is nil if values are copied unchanged.
	root *shape
	// targetFields holds the fields of the target type for each struct shape.
	targetFields map[*shape][]targetField
	// zeros holds the value that replaces nil for each kOrZero shape.
	zeros map[*shape]zeroValue
}

// targetField is a struct field of the target type.
type targetField struct {
	// source is the index of the source field, or -1 if there is none.
	source int
	// zero is written if there is no source field.
	zero zeroValue
}

// zeroValue is the encoded zero value of a type, or the reason why it has none.
type zeroValue struct {
	raw []byte
	err error
}

func zeroOf(s *shape, path string) zeroValue {
	w := fromJSON{path: []byte(path)}
	if err := w.appendZero(s); err != nil {
		return zeroValue{err: fmt.Errorf("%w: %w", ErrValue, err)}
	}
	return zeroValue{raw: w.out}
}

// maxZeroBytes limits the total size of a converter's zero values.
const maxZeroBytes = 64 << 10

var errConvertedSize = errors.New("converted value is too large for the size of the input")

// Convert returns a converter between two types, given the name of their codec and the [Description] of each type. It
// follows the rules of [Resolve] and returns the same errors: missing fields become zero, unknown fields are dropped,
// and integers may change size. If the types are equal, the converter copies values without validating them.
func Convert(name, from, to string) (*Converter, error) {
	if from == to {
		return &Converter{}, nil
	}
	if name != "postcard/1" && wirefmt.PlainType(from) != wirefmt.PlainType(to) {
		return nil, fmt.Errorf("%w: codec %.40q cannot convert %.100q to %.100q", ErrIncompatible, name, from, to)
	}
	root, x, err := resolveDescriptions(from, to)
	if err != nil {
		return nil, err
	}
	return x.converter(from, root)
}

// fieldConverter returns a converter that has no zero values, so values must have all that the target type needs. from describes their
// type. root must have been built by r.
func (r *resolver) fieldConverter(from string, root *shape) *Converter {
	c := &Converter{from: from, root: root, targetFields: map[*shape][]targetField{}, zeros: map[*shape]zeroValue{}}
	for m, s := range r.done {
		if s.kind == kStruct {
			parts := make([]targetField, len(m.to.fields))
			for i, f := range m.to.fields {
				parts[i].source = slices.IndexFunc(s.fields, func(g field) bool { return g.name == f.name })
			}
			c.targetFields[s] = parts
		}
	}
	return c
}

// converter is like fieldConverter, but supplies zero for nil pointers and missing fields.
func (r *resolver) converter(from string, root *shape) (*Converter, error) {
	c := r.fieldConverter(from, root)
	size := 0
	for m, s := range r.done {
		if s.kind == kOrZero {
			size += m.to.min
		}
		for i, p := range c.targetFields[s] {
			if p.source < 0 {
				size += m.to.fields[i].shape.min
			}
		}
	}
	if size > maxZeroBytes {
		return nil, fmt.Errorf("%w: the fields that are read but not written take more than %d bytes", ErrIncompatible, maxZeroBytes)
	}
	for m, s := range r.done {
		if s.kind == kOrZero {
			c.zeros[s] = zeroOf(m.to, "")
		}
		for i, p := range c.targetFields[s] {
			if p.source < 0 {
				c.targetFields[s][i].zero = zeroOf(m.to.fields[i].shape, m.to.fields[i].name)
			}
		}
	}
	return c, nil
}

// Append converts an encoded value and appends the result to dst. The output of binary methods is copied unchanged.
//
// On failure, Append returns dst unchanged and one of these errors:
//
//   - [ErrMalformed] if value is not a valid encoding,
//   - [ErrLoss] if the target type cannot represent the value (see [Resolve]),
//   - [ErrValue] if a missing field has no known zero value. This applies to unions, and to types with binary methods
//     outside the standard library.
func (c *Converter) Append(dst, value []byte) ([]byte, error) {
	if c.root == nil {
		return append(dst, value...), nil
	}
	w := c.newConversion(dst, value)
	err := w.finish(w.value(c.root, MaxDepth))
	switch {
	case errors.Is(err, ErrValue):
		return dst, err
	case err != nil:
		return dst, w.wrapError(c.from, err)
	}
	return w.out, nil
}

// conversion holds the state for converting one value.
type conversion struct {
	*Converter
	reader
	out []byte
	// maxLen is the maximum length of out.
	maxLen int
	// key is true while a map key is converted.
	key bool
	// entries holds the entries of the maps that are being converted, outermost first. sorted is scratch space for sorting them.
	entries []mapEntry
	sorted  []byte
}

// newConversion returns a conversion that reads value and appends to dst.
func (c *Converter) newConversion(dst, value []byte) conversion {
	return conversion{Converter: c, buf: value, out: dst, maxLen: len(dst) + maxZeroBytes + maxInflation*len(value)}
}

// value converts the next value. s must have been built by a resolver.
func (conv *conversion) value(s *shape, depth int) error {
	if len(conv.out) > conv.maxLen {
		return errConvertedSize
	}
	switch s.kind {
	case kStruct:
		return conv.convertStruct(s, depth)
	case kArray:
		return conv.convertElems(s.elem, s.len, depth)
	case kCast:
		if s.elem.kind != kF32 {
			n, err := conv.readCastInteger(s)
			conv.out = appendNumber(conv.out, s.to, n)
			return err
		}
		f, err := conv.readFloat(4)
		if err == nil && conv.key {
			err = checkFloatKey(f)
		}
		conv.out = appendFloat(conv.out, f, 8)
		return err
	case kOption, kSome, kOrZero, kSlice, kMap, kUnion:
		if depth == 0 {
			return errDepth
		}
		return conv.convertNested(s, depth-1)
	default: // The encoding is the same in both types.
		raw, err := conv.nextValue(s, depth)
		if err == nil && conv.key && (s.kind == kF32 || s.kind == kF64) {
			f, _ := (&reader{buf: raw}).readFloat(s.min)
			err = checkFloatKey(f)
		}
		conv.out = append(conv.out, raw...)
		return err
	}
}

func (conv *conversion) convertNested(s *shape, depth int) error {
	switch s.kind {
	case kSome:
		conv.out = append(conv.out, 1)
		return conv.value(s.elem, depth)
	case kOption:
		present, err := conv.readFlag(errOption)
		if err != nil || !present {
			conv.out = append(conv.out, 0)
			return err
		}
		conv.out = append(conv.out, 1)
		return conv.value(s.elem, depth)
	case kOrZero:
		present, err := conv.readFlag(errOption)
		switch {
		case err != nil:
			return err
		case present:
			return conv.value(s.elem, depth)
		}
		zero := conv.zeros[s]
		conv.out = append(conv.out, zero.raw...)
		return zero.err
	case kSlice:
		n, err := conv.readCount(s.elem.min)
		if err != nil {
			return err
		}
		conv.out = appendUvarint(conv.out, uint64(n))
		return conv.convertElems(s.elem, n, depth)
	case kMap:
		return conv.convertMap(s, depth)
	default:
		c, err := conv.readMember(s)
		if err != nil {
			return err
		}
		conv.out = appendUvarint(conv.out, uint64(c.tag))
		return conv.value(c.payload, depth)
	}
}

func (conv *conversion) convertElems(elem *shape, n, depth int) error {
	for range n {
		readPos, written := conv.pos, len(conv.out)
		if err := conv.value(elem, depth); err != nil {
			return err
		}
		if conv.pos == readPos && len(conv.out) == written {
			break // All elements have an empty encoding.
		}
	}
	return nil
}

// convertStruct converts the fields in source order and then rearranges them in target order.
func (conv *conversion) convertStruct(s *shape, depth int) error {
	start := len(conv.out)
	ends := make([]int, 1, 16)
	ends[0] = start
	for _, f := range s.fields {
		var err error
		if f.shape.kind == kSkip {
			err = conv.skipFields(f.shape, depth)
		} else {
			err = conv.value(f.shape, depth)
		}
		if errors.Is(err, ErrLoss) || errors.Is(err, ErrValue) {
			return fmt.Errorf("field %s: %w", f.name, err)
		}
		if err != nil {
			return err
		}
		ends = append(ends, len(conv.out))
	}
	end := len(conv.out)
	for _, p := range conv.targetFields[s] {
		if p.source < 0 {
			if p.zero.err != nil {
				return p.zero.err
			}
			conv.out = append(conv.out, p.zero.raw...)
			continue
		}
		conv.out = append(conv.out, conv.out[ends[p.source]:ends[p.source+1]]...)
	}
	conv.out = append(conv.out[:start], conv.out[end:]...)
	return nil
}

// convertMap converts a map. It sorts the entries again, because converted keys may sort differently.
func (conv *conversion) convertMap(s *shape, depth int) error {
	n, err := conv.readMapLen(s)
	conv.out = appendUvarint(conv.out, uint64(n))
	if err != nil || n == 0 {
		return err
	}
	first := len(conv.entries)
	conv.entries = slices.Grow(conv.entries, n)
	var last []byte
	for i := range n {
		start := conv.pos
		e, outer := mapEntry{key: len(conv.out)}, conv.key
		conv.key = true
		err := conv.value(s.key, depth)
		conv.key = outer
		if err != nil {
			return err
		}
		key := conv.buf[start:conv.pos]
		if i > 0 && !conv.anyOrder && bytes.Compare(last, key) >= 0 {
			return errKeyOrder
		}
		last, e.value = key, len(conv.out)
		if err := conv.value(s.elem, depth); err != nil {
			return err
		}
		e.end = len(conv.out)
		conv.entries = append(conv.entries, e)
	}
	m := mapScratch{entries: conv.entries[first:], sorted: conv.sorted}
	_, err = m.sort(conv.out)
	conv.entries, conv.sorted = conv.entries[:first], m.sorted
	return err
}
