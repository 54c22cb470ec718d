package codec

import (
	"errors"
	"fmt"
	"slices"
)

// Replicas merge values when they apply a command, so the results of Merger.Append must never change. This file lets a writer find out
// beforehand that a merge would lose the unknown fields of a slice element.

// Check returns an [ErrLoss] if Append would not recognize a modified slice element, so that fields which the source type lacks would be
// dropped or would pass to another element. Otherwise it returns the error of Append.
//
// Check recognizes an element by its identifiers. An identifier is the first field, or a string or binary field, if no two elements have
// the same value in it, either before or after the change. Zero values identify nothing.
func (m *Merger) Check(value, old []byte) error {
	checking := *m
	checking.checks = true
	_, err := checking.Append(nil, value, old)
	return err
}

// checkMatches implements Check for one slice. s is the shape of its elements, and matches is the result of matchElems.
func (m *Merger) checkMatches(s *shape, elems, old [][]byte, matches []int, depth int) error {
	for i, origins := range m.identifyElems(s, elems, old, depth) {
		if len(origins) == 0 || slices.Contains(origins, matches[i]) {
			continue
		}
		for _, k := range append(origins, matches[i]) {
			if k < 0 {
				continue
			}
			if _, loss := (&reader{buf: old[k]}).skip(m.reverseShape[s], depth); loss != nil {
				return fmt.Errorf("%w; modify slice elements in one write, and add, remove or move them in another", loss)
			}
		}
	}
	return nil
}

// identifyElems returns, for each element, the indexes of the old elements with which it shares an identifier.
func (m *Merger) identifyElems(s *shape, elems, old [][]byte, depth int) [][]int {
	origins := make([][]int, len(elems))
	for n, f := range pointee(s).fields {
		if n > 0 && !isText(pointee(f.shape)) {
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
		for identifier, i := range after {
			if k, found := before[identifier]; found {
				origins[i] = append(origins[i], k)
			}
		}
	}
	return origins
}

// indexBy maps the identifiers that are not empty to the indexes of their elements. It returns nil if two elements have the same.
func indexBy(elems [][]byte, identifierOf func(elem []byte) []byte) map[string]int {
	index := make(map[string]int, len(elems))
	for i, elem := range elems {
		identifier := string(identifierOf(elem))
		if _, repeated := index[identifier]; repeated {
			return nil
		}
		if identifier != "" {
			index[identifier] = i
		}
	}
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

// Unmatchable returns a field that keeps Append from recognizing even the unchanged elements of a slice, or an empty string if there is
// none. Such a field has a type with binary methods, and belongs to elements in which each of the two types has a field that the other
// lacks. A pointer to the same type causes no loss.
func (m *Merger) Unmatchable() string {
	if m.reverse == nil {
		return ""
	}
	for _, list := range reachable(m.reverse.root, nil, map[*shape]bool{}) {
		if list.kind != kSlice && list.kind != kArray {
			continue
		}
		parts := reachable(list.elem, nil, map[*shape]bool{})
		if !slices.ContainsFunc(parts, func(s *shape) bool { return s.kind == kSkip }) {
			continue
		}
		for _, s := range parts {
			for _, f := range m.reverse.targetFields[s] {
				if missing, ok := errors.AsType[*FieldError](f.zero.err); ok {
					return missing.Field
				}
			}
		}
	}
	return ""
}
