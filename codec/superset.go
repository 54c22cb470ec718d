package codec

import (
	"fmt"
	"slices"
)

// Superset returns the description of a type that has the fields of all the described types, so that a [Merger] can combine their
// values in it. It has a pointer where any of them has one, and integers that hold the values of all. If no integer type does, the
// last description decides. Fields are in reverse order, so the result differs from the description of a program's own type.
//
// Superset returns an [ErrIncompatible] if the types are not compatible in both directions, or contain unions.
func Superset(descriptions ...string) (string, error) {
	var all *shape
	for _, description := range descriptions {
		next, err := parse(description)
		if err == nil && all != nil {
			next, err = combiner{}.combine(match{from: all, to: next}, "")
		}
		if err != nil {
			return "", fmt.Errorf("%w: %w", ErrIncompatible, err)
		}
		all = next
	}
	if all == nil {
		return "", fmt.Errorf("%w: there is no description", ErrIncompatible)
	}
	for _, s := range reachable(all, nil, map[*shape]bool{}) {
		slices.Reverse(s.fields)
	}
	return describe(all), nil
}

// combiner holds the combined shape for each pair of shapes, including those that are being built.
type combiner map[match]*shape

// combine returns a shape with the fields of an earlier and a later shape.
func (c combiner) combine(m match, path string) (s *shape, err error) {
	if s, ok := c[m]; ok {
		return s, nil
	}
	if len(c) == maxMatches {
		return nil, fmt.Errorf("combining the types needs more than %d pairs of subtypes", maxMatches)
	}
	a, b := m.from, m.to
	s = &shape{kind: b.kind, len: b.len, name: b.name}
	c[m] = s
	switch {
	case a.isInteger() && b.isInteger():
		s.kind = widerInteger(a.kind, b.kind)
	case a.kind == kOption || b.kind == kOption:
		s.kind, s.len, s.name = kOption, 0, ""
		s.elem, err = c.combine(match{from: pointee(a), to: pointee(b)}, path)
	case isList(a) && isList(b), isArray(a) && isArray(b) && a.len == b.len:
		s.elem, err = c.combine(match{from: a.elem, to: b.elem}, path+"[]") // a description does not distinguish bytes from other elements
	case a.kind == kMap && b.kind == kMap:
		if s.key, err = c.combine(match{from: a.key, to: b.key}, path+"[key]"); err == nil {
			s.elem, err = c.combine(match{from: a.elem, to: b.elem}, path+"[]")
		}
	case a.kind == kStruct && b.kind == kStruct:
		s.fields, err = c.combineFields(a, b, path)
	case !m.sameLeaf():
		err = m.mismatchError(path)
	}
	return s, err
}

func (c combiner) combineFields(a, b *shape, path string) (fields []field, err error) {
	fields = slices.Clone(a.fields)
	for _, f := range b.fields {
		i := slices.IndexFunc(a.fields, func(g field) bool { return g.name == f.name })
		if i < 0 {
			fields = append(fields, f)
		} else if fields[i].shape, err = c.combine(match{from: fields[i].shape, to: f.shape}, joinPath(path, f.name)); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

// widerInteger returns the smallest kind that includes a and b, or b if there is none.
func widerInteger(a, b kind) kind {
	for _, k := range []kind{b, a, kI16, kI32, kI64} {
		if k.includes(a) && k.includes(b) {
			return k
		}
	}
	return b
}

// Optional returns a description in which fields of types with binary methods are pointers. Only a program with the Go type knows the
// encoding of their zero value, so [JSON], [Convert] and [Merge] cannot supply such a field if it is missing. They can supply a nil
// pointer, which [Resolve] reads as zero.
//
// If there are other versions of the type, Optional changes only the fields that one of them lacks. It returns description itself if it
// changes nothing, or if a description is invalid or incompatible.
func Optional(description string, others ...string) string {
	root, err := parse(description)
	if err != nil {
		return description
	}
	var missing []*field
	for _, other := range others {
		from, err := parse(other)
		x := resolver{done: map[match]*shape{}}
		if err == nil {
			_, err = x.build(match{from, root, false}, "")
		}
		if err != nil {
			return description
		}
		for m := range x.done {
			missing = appendFields(missing, m.to, func(name string) bool { return m.from.kind == kStruct && !m.from.hasField(name) })
		}
	}
	shapes := reachable(root, nil, map[*shape]bool{})
	for _, s := range shapes {
		missing = appendFields(missing, s, func(string) bool { return len(others) == 0 })
	}
	if !makeOptional(missing, map[*field]bool{}) {
		return description
	}
	// A map key cannot have pointers, and may share its shape with a field.
	original, _ := parse(description)
	for i, s := range reachable(original, nil, map[*shape]bool{}) {
		shapes[i].key = s.key
	}
	return describe(root)
}

// appendFields appends the selected fields of s to list.
func appendFields(list []*field, s *shape, selects func(name string) bool) []*field {
	for i := range s.fields {
		if selects(s.fields[i].name) {
			list = append(list, &s.fields[i])
		}
	}
	return list
}

// makeOptional adds the pointers that give the fields a known zero value, and reports whether it has added any.
func makeOptional(fields []*field, seen map[*field]bool) (changed bool) {
	for _, f := range fields {
		if seen[f] {
			continue
		}
		seen[f] = true
		s := f.shape
		for s.kind == kArray {
			s = s.elem
		}
		if s.kind == kBinary && newStandardValue(s) == nil {
			f.shape, changed = &shape{kind: kOption, elem: f.shape, min: 1}, true
		} else if makeOptional(appendFields(nil, s, func(string) bool { return true }), seen) {
			changed = true
		}
	}
	return changed
}
