package codec

import (
	"errors"
	"fmt"
	"slices"
)

// Replicas merge values when they apply a command, so the results of Merger.Append must never change. This file lets a writer find out
// beforehand that a merge would drop the unknown fields of a slice element.

// Check returns an [ErrLoss] if Append would treat a modified slice element as a new one, and so drop fields that are not zero.
// Otherwise it returns the error of Append.
//
// An element counts as modified if it has the identifier of a dropped element. An identifier is the first field, or a string or binary
// field, whose value is not zero and differs in all elements, both before and after the change.
func (m *Merger) Check(value, old []byte) error {
	checking := *m
	checking.checks = true
	_, err := checking.Append(nil, value, old)
	return err
}

// checkUnmatched implements Check for one slice. s is the shape of its elements, and matches is the result of matchElems.
func (m *Merger) checkUnmatched(s *shape, elems, old [][]byte, matches []int, depth int) error {
	if !slices.Contains(matches, -1) {
		return nil
	}
	losses := m.droppedElems(s, old, matches, depth)
	source, target := pointee(s), m.target[s]
	if len(losses) == 0 || source.kind != kStruct {
		return nil
	}
	converted := make([][]byte, len(elems))
	for i, elem := range elems {
		var err error
		if converted[i], err = m.convertValue(nil, s, elem, depth, false); err != nil {
			return err
		}
	}
	for i, f := range source.fields {
		if i > 0 && !isText(pointee(f.shape)) {
			continue // other numbers are often equal by chance
		}
		before, after := indexByField(target, f.name, old, depth), indexByField(target, f.name, converted, depth)
		for identifier, k := range before {
			if at, found := after[identifier]; found && matches[at] < 0 && losses[k] != nil {
				return fmt.Errorf("modify slice elements in one write, and add, remove or move them in another; in the element with the same %s: %w", f.name, losses[k])
			}
		}
	}
	return nil
}

// droppedElems returns the loss for each unmatched element of old that the source type cannot represent, by index.
func (m *Merger) droppedElems(s *shape, old [][]byte, matches []int, depth int) map[int]error {
	matched := make([]bool, len(old))
	for _, k := range matches {
		if k >= 0 {
			matched[k] = true
		}
	}
	losses := make(map[int]error)
	for k, elem := range old {
		if matched[k] {
			continue
		}
		if _, err := (&reader{buf: elem}).skip(m.reverseShape[s], depth); err != nil {
			losses[k] = err
		}
	}
	return losses
}

// indexByField maps the values of a field to the indexes of their elements, except for zero values. It returns nil if two elements
// have the same value. s is a struct, or a pointer to one.
func indexByField(s *shape, name string, elems [][]byte, depth int) map[string]int {
	index := make(map[string]int, len(elems))
	for i, elem := range elems {
		value := fieldOf(s, name, elem, depth)
		if _, repeated := index[value]; repeated {
			return nil
		}
		if value != "" {
			index[value] = i
		}
	}
	return index
}

// fieldOf returns the encoding of a field of a valid value, or an empty string if the field is zero or absent.
func fieldOf(s *shape, name string, value []byte, depth int) string {
	for ; s.kind == kOption && value != nil; s = s.elem {
		value = optionPayload(value)
	}
	r := reader{buf: value}
	for _, f := range s.fields {
		start := r.pos
		if zero, err := r.skip(f.shape, depth); err == nil && !zero && f.name == name {
			return string(value[start:r.pos])
		}
	}
	return ""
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
