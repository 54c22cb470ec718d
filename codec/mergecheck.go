package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Replicas merge values when they apply a command, so the results of Merger.Append must never change. This file lets a writer find out
// beforehand that a merge would lose the unknown fields of a slice element.

// Check returns an [ErrLoss] if Append would not recognize a slice element, so that fields which the source type lacks would be dropped or
// would pass to another element. The error is also an [ErrValue] if Append would not even recognize the unchanged element, because it lacks
// a field of the source type that has binary methods. Otherwise Check returns the error of Append.
//
// Check recognizes an element by a non-zero value that no other element has, in the first field or in a string or binary field.
func (m *Merger) Check(value, old []byte) error {
	checking := m.withLoss(new(error))
	_, err := checking.Append(nil, value, old)
	return cmp.Or(*checking.loss, err)
}

// withLoss returns a copy of m that reports to loss. If loss is nil, the copy does not check.
func (m *Merger) withLoss(loss *error) *Merger {
	c := *m
	c.loss = loss
	return &c
}

// checkMatches implements Check for one slice. s is the shape of its elements, and matches is the result of matchElems. It records the
// first loss, but an ErrValue takes precedence, because some callers tolerate the other losses.
func (m *Merger) checkMatches(s *shape, elems, old [][]byte, matches []int, depth int) {
	for i, origins := range m.identifyElems(s, elems, old, matches, depth) {
		if len(origins) == 0 || slices.Contains(origins, matches[i]) {
			continue
		}
		var matched []byte
		if matches[i] >= 0 {
			matched = old[matches[i]]
		}
		for _, k := range origins {
			loss := m.elemLoss(s, old[k], depth)
			if loss == nil && matched != nil {
				loss = m.elemLoss(s, matched, depth)
			}
			takesPrecedence := loss != nil && (*m.loss == nil || errors.Is(loss, ErrValue) && !errors.Is(*m.loss, ErrValue))
			if takesPrecedence && !m.mergesEqually(s, elems[i], old[k], matched, depth) {
				*m.loss = loss
			}
		}
	}
}

// mergesEqually reports whether an element gets the same unknown fields from matched, which may be nil, as from its origin.
func (m *Merger) mergesEqually(s *shape, elem, origin, matched []byte, depth int) bool {
	var nestedLoss error
	want, err1 := m.withLoss(&nestedLoss).value(nil, s, elem, origin, depth)
	got, err2 := m.withLoss(nil).value(nil, s, elem, matched, depth)
	return cmp.Or(nestedLoss, err1, err2) == nil && bytes.Equal(got, want)
}

// elemLoss returns the error for an old element that is not recognized, or nil if the source type has all of its fields.
func (m *Merger) elemLoss(s *shape, old []byte, depth int) error {
	_, loss := (&reader{buf: old, allowNil: true}).skip(m.reverseShape[s], depth)
	if loss == nil {
		return nil
	}
	if _, err := m.reverse.convertValue(nil, m.reverseShape[s], old, depth, false); errors.Is(err, ErrValue) {
		return fmt.Errorf("%w; the stored slice element lacks a field with binary methods, so make that field a pointer: %w", loss, err)
	}
	return fmt.Errorf("%w; modify slice elements in one write, and add, remove or move them in another", loss)
}

// identifyElems returns, for each element, the indexes of the old elements with which it shares an identifier.
func (m *Merger) identifyElems(s *shape, elems, old [][]byte, matches []int, depth int) [][]int {
	origins, isMatched := make([][]int, len(elems)), make([]bool, len(old))
	for _, k := range matches {
		if k >= 0 {
			isMatched[k] = true
		}
	}
	for n, f := range pointee(s).fields {
		isNumber := !isText(pointee(f.shape))
		if n > 0 && isNumber {
			continue // other numbers are often equal by chance
		}
		before := indexBy(old, func(elem []byte) []byte { return fieldOf(m.target[s], f.name, elem, depth) })
		after := indexBy(elems, func(elem []byte) []byte {
			converted, err := m.convertValue(nil, f.shape, fieldOf(s, f.name, elem, depth), depth, false)
			if err != nil { // the field is zero, or has a part without a known zero value
				return nil
			}
			return converted
		})
		common := make(map[int]int)
		for identifier, i := range after {
			if k, found := before[identifier]; found {
				common[i] = k
			}
		}
		mayBeCounter := isNumber && len(common) < min(len(before), len(after))
		for i, k := range common {
			if mayBeCounter && (matches[i] >= 0 || isMatched[k]) {
				continue // the number may have been incremented in place
			}
			if !slices.Contains(origins[i], k) {
				origins[i] = append(origins[i], k)
			}
		}
	}
	return origins
}

// indexBy maps the identifiers that are unique and not empty to the indexes of their elements. It returns nil if most elements repeat the
// value of another, because the field is then a category.
func indexBy(elems [][]byte, identifierOf func(elem []byte) []byte) map[string]int {
	const repeated = -1
	index, repetitions := make(map[string]int, len(elems)), 0
	for i, elem := range elems {
		identifier := string(identifierOf(elem))
		if _, known := index[identifier]; known {
			index[identifier] = repeated
			repetitions++
		} else if identifier != "" {
			index[identifier] = i
		}
	}
	if repetitions > len(elems)/2 {
		return nil
	}
	maps.DeleteFunc(index, func(_ string, i int) bool { return i == repeated })
	return index
}

// fieldOf returns the encoding of a field, or nil if the field is zero. s is a struct, or a pointer to one.
func fieldOf(s *shape, name string, value []byte, depth int) []byte {
	if s.kind == kOption || s.kind == kOrZero {
		value = optionPayload(value)
	}
	r := reader{buf: value}
	for _, f := range pointee(s).fields {
		start := r.pos
		if zero, err := r.skip(f.shape, depth); err == nil && !zero && f.name == name {
			return value[start:r.pos]
		}
	}
	return nil
}

// pointee returns the shape that s points to, or s if neither type has a pointer there. A pointer to a pointer is not followed.
func pointee(s *shape) *shape {
	if s.kind == kOption || s.kind == kSome || s.kind == kOrZero {
		return s.elem
	}
	return s
}

// isText reports whether the values of s are strings or bytes.
func isText(s *shape) bool {
	return s.kind == kString || s.kind == kBytes || s.kind == kRaw || s.kind == kBinary
}
