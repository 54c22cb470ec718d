package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/internal/base/slicematch"
)

// Replicas merge values when they apply a command, so the results of Merger.Append must never change. This file lets a writer find out
// beforehand that a merge would lose the unknown fields of a slice element.

// Check returns an [ErrLoss] if Append would not recognize a slice element, so that fields which the source type lacks would be dropped or
// would pass to another element. The error is also an [ErrValue] if Append would not even recognize the unchanged element, because it lacks
// a field of the source type that has binary methods. Otherwise Check returns the error of Append.
//
// Check recognizes a modified element by a non-zero value that no other element has, in the first field or in a string or binary field.
// It accepts every write that only appends elements, removes one or modifies one, unless the error is an ErrValue.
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

// checkMatches implements Check for one slice. s is the shape of its elements, and matches holds the origins that Append uses. It records
// the first loss, but an ErrValue takes precedence, because only another type can avoid it.
func (m *Merger) checkMatches(s *shape, elems, old [][]byte, oldAsSource []string, matches []int, depth int) {
	before, after := make([]slicematch.Element, len(old)), make([]slicematch.Element, len(elems))
	for k := range old {
		before[k] = elementOf(s, oldAsSource[k], func(f field) []byte { return fieldOf(m.target[s], f.name, old[k], depth) })
	}
	for i := range elems {
		after[i] = elementOf(s, string(elems[i]), func(f field) []byte {
			converted, err := m.convertValue(nil, f.shape, fieldOf(s, f.name, elems[i], depth), depth, false)
			if err != nil { // the field is zero, or has a part without a known zero value
				return nil
			}
			return converted
		})
	}
	from, doubts := slicematch.Match(before, after)
	for i, k := range from {
		doubts = append(doubts, slicematch.Doubt{Index: i, Origin: k})
	}
	old = append([][]byte{nil}, old...) // slicematch.New has no stored element
	for _, d := range doubts {
		if d.Origin == matches[d.Index] {
			continue
		}
		origin, matched := old[d.Origin+1], old[matches[d.Index]+1]
		loss := cmp.Or(m.elemLoss(s, origin, depth), m.elemLoss(s, matched, depth))
		takesPrecedence := loss != nil && (*m.loss == nil || errors.Is(loss, ErrValue) && !errors.Is(*m.loss, ErrValue))
		if takesPrecedence && !m.mergesEqually(s, elems[d.Index], origin, matched, depth) {
			*m.loss = loss
		}
	}
}

// elementOf describes an element with the shape s. valueOf returns one of its fields in the target type, or nil if the field is zero.
func elementOf(s *shape, content string, valueOf func(field) []byte) slicematch.Element {
	e, fields := slicematch.Element{Content: content}, pointee(s).fields
	for n, f := range fields {
		if len(fields) > 1 && (n == 0 || isText(pointee(f.shape))) {
			e.AddID(f.name, string(valueOf(f)))
		}
	}
	return e
}

// mergesEqually reports whether an element gets the same unknown fields from matched as from its origin. Both may be nil.
func (m *Merger) mergesEqually(s *shape, elem, origin, matched []byte, depth int) bool {
	var nestedLoss error
	want, err1 := m.withLoss(&nestedLoss).value(nil, s, elem, origin, depth)
	got, err2 := m.withLoss(nil).value(nil, s, elem, matched, depth)
	return cmp.Or(nestedLoss, err1, err2) == nil && bytes.Equal(got, want)
}

// elemLoss returns the error for an old element that is not recognized, or nil if the source type has all of its fields.
func (m *Merger) elemLoss(s *shape, old []byte, depth int) error {
	if old == nil {
		return nil
	}
	_, loss := (&reader{buf: old, allowNil: true}).skip(m.reverseShape[s], depth)
	if loss == nil {
		return nil
	}
	if _, err := m.reverse.convertValue(nil, m.reverseShape[s], old, depth, false); errors.Is(err, ErrValue) {
		return fmt.Errorf("%w; the stored slice element lacks a field with binary methods, so make that field a pointer: %w", loss, err)
	}
	return fmt.Errorf("%w; %s", loss, slicematch.Advice)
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
