package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
)

// Merger puts values of one type in the place of values of another one, which may have fields that the first type lacks.
// These stay. So a program with an earlier version of a type can change values without removing what it does not know. A
// Merger is safe for concurrent use.
//
// Elements of lists have no names. One keeps its unknown fields if the rest of it has not changed, wherever it stands now,
// or if it was changed in its place.
type Merger struct {
	// MaxBytes is the maximum size of a merged value. New elements of a list get the fields that the first type lacks,
	// which can make a small value very large. If MaxBytes is zero, Most applies, which [Merge] sets to [math.MaxInt32].
	MaxBytes int

	// Most is used if MaxBytes is zero.
	//
	// Deprecated: Use MaxBytes.
	Most int

	*Converter
	to   map[*shape]*shape // parts of the target type, by those of the converter
	back *Converter        // from the target type
	seen map[*shape]*shape // parts of back, by those of the converter
}

// Merge returns a merger that puts values of the type from in the place of values of the type to, given the [Description]
// of both. It fails as [Convert] does, in either direction.
func Merge(name, from, to string) (*Merger, error) {
	c, err := Convert(name, from, to)
	if err != nil || c.root == nil {
		return &Merger{Most: math.MaxInt32, Converter: c}, err
	}
	root, x, err := relate(from, to)
	if err != nil {
		return nil, err
	}
	if c, err = x.converter(from, root); err != nil {
		return nil, err
	}
	m := &Merger{Most: math.MaxInt32, Converter: c, to: make(map[*shape]*shape), seen: make(map[*shape]*shape)}
	y := &resolver{done: map[match]*shape{}}
	for part, s := range x.done {
		m.to[s] = part.to
		if s == root {
			if root, err = y.of(match{part.to, part.from, false}, ""); err != nil {
				return nil, fmt.Errorf("%w: %w", ErrIncompatible, err)
			}
		}
	}
	for part, s := range x.done {
		m.seen[s] = y.done[match{part.to, part.from, part.key}]
	}
	m.back, err = y.converter(to, root)
	return m, err
}

// Append appends the value as one of the other type, with what only that type has as in old. The errors are those of
// [Converter.Append]. Use [Comparison.Check] before to know whether the other type can hold all of the value.
func (m *Merger) Append(dst, value, old []byte) ([]byte, error) {
	if m.root == nil {
		return append(dst, value...), nil
	}
	out, err := m.value(nil, m.root, value, old, MaxDepth)
	switch {
	case err == nil:
		return append(dst, out...), nil
	case errors.Is(err, ErrValue), errors.Is(err, ErrLoss):
		return dst, err
	default:
		return dst, fmt.Errorf("%w: %s: %w", ErrMalformed, m.from, err)
	}
}

func (m *Merger) maxBytes() int { return cmp.Or(m.MaxBytes, m.Most) }

// value merges a value with old. Both are whole encodings; old is nil if there is none.
func (m *Merger) value(dst []byte, s *shape, value, old []byte, depth int) ([]byte, error) {
	if len(dst) > m.maxBytes() {
		return dst, errLong
	}
	to := m.to[s]
	if to == nil || old == nil || depth == 0 {
		return m.single(dst, s, value, depth, false)
	}
	r, was := reader{buf: value}, reader{buf: old}
	switch s.kind {
	case kStruct:
		return m.structure(dst, s, &r, &was, depth)
	case kArray:
		return m.elems(dst, s.elem, to.elem, &r, &was, s.len, s.len, depth)
	case kSlice:
		n, err1 := r.count(s.elem.min)
		k, err2 := was.count(to.elem.min)
		if err1 == nil && err2 == nil {
			return m.elems(appendUvarint(dst, uint64(n)), s.elem, to.elem, &r, &was, n, k, depth-1)
		}
	case kMap:
		return m.table(dst, s, to, &r, &was, depth-1)
	case kUnion:
		now, err1 := r.member(s)
		before, err2 := was.member(to)
		if err1 == nil && err2 == nil && now.tag == before.tag {
			return m.value(appendUvarint(dst, uint64(now.tag)), now.payload, r.rest(), was.rest(), depth-1)
		}
	case kSome: // a pointer where this type has none
		if len(old) > 0 && old[0] == 0 && bytes.Equal(m.view(s, old, depth), value) {
			return append(dst, 0), nil // nil was read as zero
		}
		return m.value(append(dst, 1), s.elem, value, pointed(old), depth-1)
	case kOrZero: // no pointer where this type has one
		if len(value) > 0 && value[0] == 1 {
			return m.value(dst, s.elem, value[1:], old, depth-1)
		}
	case kOption:
		if len(value) > 0 && value[0] == 1 {
			return m.value(append(dst, 1), s.elem, value[1:], pointed(old), depth-1)
		}
	}
	return m.single(dst, s, value, depth, false)
}

// pointed returns what an optional value refers to, nil if there is nothing. The value may be malformed.
func pointed(old []byte) []byte {
	if len(old) == 0 || old[0] == 0 {
		return nil
	}
	return old[1:]
}

// single converts a value that there is no other for.
func (c *Converter) single(dst []byte, s *shape, value []byte, depth int, key bool) ([]byte, error) {
	w := c.newConversion(dst, value)
	w.key = key
	err := w.finish(w.value(s, depth))
	return w.out, err
}

// view returns old as a value of the first type, nil if that cannot hold it.
func (m *Merger) view(s *shape, old []byte, depth int) []byte {
	out, err := m.back.single([]byte{}, m.seen[s], old, depth, false)
	if err != nil {
		return nil
	}
	return out
}

func (r *reader) rest() []byte { return r.buf[r.pos:] }

// next returns the encoding of the next value.
func (r *reader) next(s *shape, depth int) ([]byte, error) {
	start := r.pos
	_, err := r.skip(s, depth)
	return r.buf[start:r.pos:r.pos], err
}

// all returns the encodings of the next n values.
func (r *reader) all(s *shape, n, depth int) (out [][]byte, err error) {
	for ; n > 0 && err == nil; n-- {
		var x []byte
		x, err = r.next(s, depth)
		out = append(out, x)
	}
	return out, err
}

func (m *Merger) structure(dst []byte, s *shape, r, was *reader, depth int) ([]byte, error) {
	values := make([][]byte, len(s.fields))
	for i, f := range s.fields {
		var err error
		if values[i], err = r.next(f.shape, depth); err != nil {
			return dst, err
		}
	}
	for i, f := range m.to[s].fields {
		old, err := was.next(f.shape, depth)
		if read := m.parts[s][i].read; err == nil && read >= 0 {
			dst, err = m.value(dst, s.fields[read].shape, values[read], old, depth)
		} else {
			dst = append(dst, old...)
		}
		if err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// table merges maps by key.
func (m *Merger) table(dst []byte, s, to *shape, r, was *reader, depth int) ([]byte, error) {
	n, err := was.count(to.key.min + to.elem.min)
	before := make(map[string][]byte)
	for ; n > 0 && err == nil; n-- {
		var key []byte
		if key, err = was.next(to.key, depth); err == nil {
			before[string(key)], err = was.next(to.elem, depth)
		}
	}
	if err == nil {
		n, err = r.count(s.key.min + s.elem.min)
		dst = appendUvarint(dst, uint64(n))
	}
	if err != nil || n == 0 {
		return dst, err
	}
	var out mapScratch
	for range n {
		e := mapEntry{key: len(dst)}
		part, err := r.next(s.key, depth)
		if err == nil {
			dst, err = m.single(dst, s.key, part, depth, true)
		}
		e.value = len(dst)
		if err == nil {
			part, err = r.next(s.elem, depth)
		}
		if err == nil {
			dst, err = m.value(dst, s.elem, part, before[string(dst[e.key:e.value])], depth)
		}
		if err != nil {
			return dst, err
		}
		e.end = len(dst)
		out.entries = append(out.entries, e)
	}
	return out.sort(dst)
}

// elems merges the n elements of a list, which had k elements before.
func (m *Merger) elems(dst []byte, s, to *shape, r, was *reader, n, k, depth int) ([]byte, error) {
	if m.to[s] == nil || to.min == 0 || s.min == 0 && n > k { // there is nothing to keep, or nothing to tell new ones by
		return m.single(dst, &shape{kind: kArray, elem: s, len: n}, r.rest(), depth, false)
	}
	now, err := r.all(s, n, depth)
	if err != nil {
		return dst, err
	}
	old, err := was.all(to, k, depth)
	if err != nil {
		return dst, err
	}
	seen, size := make([]string, len(old)), 0
	for i := range old {
		if v := m.view(s, old[i], depth); v != nil {
			seen[i], size = string(v), size+len(v)
		}
		if size > m.maxBytes() {
			return dst, errLong
		}
	}
	for i, from := range origins(now, seen) {
		var before []byte
		if from >= 0 {
			before = old[from]
		}
		if dst, err = m.value(dst, s, now[i], before, depth); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// origins returns where the elements of a list were before, or -1 for a new one. Elements are the same if they are equal,
// or if they stand between the same neighbours, as many as before.
func origins(now [][]byte, old []string) []int {
	from, taken := slices.Repeat([]int{-1}, len(now)), make([]bool, len(old))
	take := func(i, k int) bool {
		same := !taken[k] && string(now[i]) == old[k]
		if same {
			from[i], taken[k] = k, true
		}
		return same
	}
	for i := 0; i < min(len(now), len(old)) && take(i, i); i++ {
	}
	for i, k := len(now)-1, len(old)-1; i >= 0 && k >= 0 && from[i] < 0 && take(i, k); i, k = i-1, k-1 {
	}
	moved := make(map[string][]int)
	for k, text := range old {
		if !taken[k] {
			moved[text] = append(moved[text], k)
		}
	}
	for i := range now {
		if list := moved[string(now[i])]; from[i] < 0 && len(list) > 0 {
			take(i, list[0])
			moved[string(now[i])] = list[1:]
		}
	}
	for i := 0; i < len(now); i++ {
		if from[i] >= 0 {
			continue
		}
		first, end := 0, i // the run without an origin, and where it was if it is as long as before
		for end < len(now) && from[end] < 0 {
			end++
		}
		if i > 0 {
			first = from[i-1] + 1
		}
		after := len(old)
		if end < len(now) {
			after = from[end]
		}
		if after-first == end-i && !slices.Contains(taken[first:after], true) {
			for k := i; k < end; k++ {
				from[k] = first + k - i
			}
		}
		i = end
	}
	return from
}
