package codec

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
)

// Converter converts encoded values of one type to encoded values of another, without a Go type for either.
// It is safe for concurrent use.
type Converter struct {
	from  string               // description of the source type, for errors
	root  *shape               // nil if values are copied
	parts map[*shape][]part    // fields of the target type, by struct
	zeros map[*shape]zeroValue // values that replace nil, by kOrZero shape
}

// part is a field of the target type.
type part struct {
	read int       // index of the source field; -1 if there is none
	zero zeroValue // written if there is no source field
}

// zeroValue is the encoded zero value of a type, or the reason why it has none.
type zeroValue struct {
	raw []byte
	err error
}

func zeroOf(s *shape, path string) zeroValue {
	var w fromJSON
	if err := w.zero(s, path); err != nil {
		return zeroValue{err: fmt.Errorf("%w: %w", ErrValue, err)}
	}
	return zeroValue{raw: w.out}
}

// maxZeros limits the total size of a converter's zero values, in bytes.
const maxZeros = 64 << 10

var errLong = errors.New("the converted value would be too long for so short an input")

// Convert returns a converter between two types of the codec with this name, given the [Description] of both.
// The rules and the errors are those of [Resolve]: missing fields are zero, unknown ones are dropped, and
// integers may change size. If both types are the same, values are copied without validation.
func Convert(name, from, to string) (*Converter, error) {
	if from == to {
		return &Converter{}, nil
	}
	if name != "postcard/1" {
		return nil, fmt.Errorf("%w: the codec %.40q writes %.100q and %.100q", ErrIncompatible, name, from, to)
	}
	root, x, err := relate(from, to)
	if err != nil {
		return nil, err
	}
	return x.converter(from, root)
}

// converter returns a converter for values of the type from, which root reads.
func (x *resolver) converter(from string, root *shape) (*Converter, error) {
	c := &Converter{from: from, root: root, parts: map[*shape][]part{}, zeros: map[*shape]zeroValue{}}
	size := 0
	for m, s := range x.done {
		if s.kind == kOrZero {
			size += m.to.min
		}
		if s.kind == kStruct {
			parts := make([]part, len(m.to.fields))
			for i, f := range m.to.fields {
				parts[i].read = slices.IndexFunc(s.fields, func(g field) bool { return g.name == f.name })
				if parts[i].read < 0 {
					size += f.shape.min
				}
			}
			c.parts[s] = parts
		}
	}
	if size > maxZeros {
		return nil, fmt.Errorf("%w: what is read and not written takes more than %d bytes", ErrIncompatible, maxZeros)
	}
	for m, s := range x.done {
		if s.kind == kOrZero {
			c.zeros[s] = zeroOf(m.to, "")
		}
		for i, p := range c.parts[s] {
			if p.read < 0 {
				c.parts[s][i].zero = zeroOf(m.to.fields[i].shape, m.to.fields[i].name)
			}
		}
	}
	return c, nil
}

// Append converts an encoded value and appends the result to dst. On error it returns dst unchanged. The
// error is an [ErrMalformed]; an [ErrLoss], see [Resolve]; or an [ErrValue] if a missing field has no known
// zero encoding: a union, or a type with binary methods outside the standard library. Output of binary
// methods is copied.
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
		return dst, w.explain(c.from, err)
	}
	return w.out, nil
}

// conversion converts one value.
type conversion struct {
	*Converter
	reader
	out  []byte
	most int  // maximum length of out
	key  bool // inside a map key
}

// newConversion returns a conversion that reads value and appends to dst.
func (c *Converter) newConversion(dst, value []byte) conversion {
	return conversion{Converter: c, reader: reader{buf: value}, out: dst, most: len(dst) + maxZeros + maxInflation*len(value)}
}

// value converts the next value. s is a shape of a resolver.
func (w *conversion) value(s *shape, depth int) error {
	if len(w.out) > w.most {
		return errLong
	}
	switch s.kind {
	case kStruct:
		return w.structure(s, depth)
	case kArray:
		return w.elems(s.elem, s.len, depth)
	case kCast:
		if s.elem.kind != kF32 {
			n, err := w.fitting(s)
			w.out = appendNumber(w.out, s.to, n)
			return err
		}
		f, err := w.readFloat(4)
		if err == nil && w.key {
			err = checkFloatKey(f)
		}
		w.out = appendFloat(w.out, f, 8)
		return err
	case kOption, kSome, kOrZero, kSlice, kMap, kUnion:
		if depth == 0 {
			return errDepth
		}
		return w.nested(s, depth-1)
	default: // copy it
		raw, err := w.next(s, depth)
		if err == nil && w.key && (s.kind == kF32 || s.kind == kF64) {
			f, _ := (&reader{buf: raw}).readFloat(s.min)
			err = checkFloatKey(f)
		}
		w.out = append(w.out, raw...)
		return err
	}
}

func (w *conversion) nested(s *shape, depth int) error {
	switch s.kind {
	case kSome:
		w.out = append(w.out, 1)
		return w.value(s.elem, depth)
	case kOption:
		present, err := w.flag(errOption)
		if err != nil || !present {
			w.out = append(w.out, 0)
			return err
		}
		w.out = append(w.out, 1)
		return w.value(s.elem, depth)
	case kOrZero:
		present, err := w.flag(errOption)
		switch {
		case err != nil:
			return err
		case present:
			return w.value(s.elem, depth)
		}
		zero := w.zeros[s]
		w.out = append(w.out, zero.raw...)
		return zero.err
	case kSlice:
		n, err := w.count(s.elem.min)
		if err != nil {
			return err
		}
		w.out = appendUvarint(w.out, uint64(n))
		return w.elems(s.elem, n, depth)
	case kMap:
		return w.mapping(s, depth)
	default:
		c, err := w.member(s)
		if err != nil {
			return err
		}
		w.out = appendUvarint(w.out, uint64(c.tag))
		return w.value(c.payload, depth)
	}
}

func (w *conversion) elems(elem *shape, n, depth int) error {
	for range n {
		read, written := w.pos, len(w.out)
		if err := w.value(elem, depth); err != nil {
			return err
		}
		if w.pos == read && len(w.out) == written {
			break // elements without bytes: the others have none either
		}
	}
	return nil
}

// structure converts the fields in the source order and then rearranges them in the target order.
func (w *conversion) structure(s *shape, depth int) error {
	start := len(w.out)
	ends := make([]int, 1, 16)
	ends[0] = start
	for _, f := range s.fields {
		var err error
		if f.shape.kind == kSkip {
			err = w.skipFields(f.shape, depth)
		} else {
			err = w.value(f.shape, depth)
		}
		if err != nil {
			return err
		}
		ends = append(ends, len(w.out))
	}
	end := len(w.out)
	for _, p := range w.parts[s] {
		if p.read < 0 {
			if p.zero.err != nil {
				return p.zero.err
			}
			w.out = append(w.out, p.zero.raw...)
			continue
		}
		w.out = append(w.out, w.out[ends[p.read]:ends[p.read+1]]...)
	}
	w.out = append(w.out[:start], w.out[end:]...)
	return nil
}

// mapping converts a map. It sorts the entries again, because the order of converted keys can differ.
func (w *conversion) mapping(s *shape, depth int) error {
	n, err := w.mapLen(s)
	w.out = appendUvarint(w.out, uint64(n))
	if err != nil || n == 0 {
		return err
	}
	var m mapScratch
	var last []byte
	for i := range n {
		start := w.pos
		e, outer := mapEntry{key: len(w.out)}, w.key
		w.key = true
		err := w.value(s.key, depth)
		if w.key = outer; err != nil {
			return err
		}
		key := w.buf[start:w.pos]
		if i > 0 && bytes.Compare(last, key) >= 0 {
			return errOrder
		}
		last, e.value = key, len(w.out)
		if err := w.value(s.elem, depth); err != nil {
			return err
		}
		e.end = len(w.out)
		m.entries = append(m.entries, e)
	}
	_, err = m.sort(w.out)
	return err
}
