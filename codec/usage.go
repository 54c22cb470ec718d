package codec

import (
	"cmp"
	"slices"
)

// usage records what the values at one position in a type use. Positions are tracked separately even if they have the same Go type,
// because versions of a program may share types differently. Only a recursive type continues at the position of its ancestor.
type usage struct {
	of     *shape
	parent *usage
	// parts holds the fields of a struct, the members of a union, or the element and then the key of another composite.
	parts []usedPart
	// isKey is true inside a map key, which keeps all of its fields.
	isKey bool
	// negative and hasNil are set if an integer was negative or a pointer was nil.
	negative, hasNil bool
	// used caches the result of usedShape.
	used *shape
}

// usedPart is a child of a usage.
type usedPart struct {
	of *shape
	// usage is nil until it is needed, because a type can have very many positions.
	usage *usage
	// isSet is true if a value was not zero, or if a union member has occurred.
	isSet bool
}

// The indices of the element and the key in usage.parts.
const elemPart, keyPart = 0, 1

func newUsage(s *shape, parent *usage) *usage {
	u := &usage{of: s, parent: parent, isKey: parent != nil && parent.isKey}
	for child := range s.children() {
		u.parts = append(u.parts, usedPart{of: child})
	}
	if s.kind == kMap {
		slices.Reverse(u.parts)
	}
	return u
}

// part returns the usage of a child.
func (u *usage) part(i int) *usage {
	p := &u.parts[i]
	if p.usage != nil {
		return p.usage
	}
	for a := u; a != nil; a = a.parent {
		if a.of == p.of {
			p.usage = a
			return a
		}
		// Recursion continues at a struct or a union if there is one. Otherwise a new field that is always nil would count as a nil
		// value of the pointer to its own struct.
		if a.of.hasMembers() && !p.of.hasMembers() {
			break
		}
	}
	p.usage = newUsage(p.of, u)
	p.usage.isKey = p.usage.isKey || u.of.kind == kMap && i == keyPart
	return p.usage
}

func (s *shape) hasMembers() bool { return s.kind == kStruct || s.kind == kUnion }

// record reads a value that this process has encoded, and reports whether it is zero.
func (u *usage) record(r *reader) (zero bool, err error) {
	switch s := u.of; {
	case s.isInteger():
		n, err := r.readNumber(s.kind)
		u.negative = u.negative || n.negative
		return n.bits == 0, err
	case s.kind == kString || s.kind == kBytes:
		raw, err := r.readPrefixed()
		return len(raw) == 0, err
	case s.kind == kBinary: // an empty encoding need not be that of the zero value
		raw, err := r.readPrefixed()
		return s.isBinaryZero(raw), err
	case s.kind == kStruct:
		return u.recordParts(r, 1, 0, len(s.fields))
	case s.kind == kArray:
		return u.recordParts(r, s.len, elemPart, 1)
	case s.kind == kOption:
		present, err := r.readFlag(errOption)
		if present {
			_, err = u.recordParts(r, 1, elemPart, 1)
		}
		u.hasNil = u.hasNil || !present
		return !present, err
	case s.kind == kSlice:
		n, err := r.readCount(s.elem.min)
		_, elemErr := u.recordParts(r, n, elemPart, 1)
		return n == 0, cmp.Or(err, elemErr)
	case s.kind == kMap:
		n, err := r.readMapLen(s)
		for i := 0; i < n && err == nil; i++ {
			if _, err = u.part(keyPart).record(r); err == nil {
				_, err = u.part(elemPart).record(r)
			}
		}
		return n == 0, err
	case s.kind == kUnion:
		c, err := r.readMember(s)
		if err == nil {
			i := slices.IndexFunc(s.cases, func(other branch) bool { return other.tag == c.tag })
			u.parts[i].isSet = true
			_, err = u.part(i).record(r)
		}
		return false, err
	default:
		return r.skip(s, MaxDepth)
	}
}

// recordParts reads count parts, starting at first, and repeats that n times. It reports whether all values are zero.
func (u *usage) recordParts(r *reader, n, first, count int) (zero bool, err error) {
	zero = true
	for range n {
		for i := first; i < first+count; i++ {
			z, err := u.part(i).record(r)
			if err != nil {
				return false, err
			}
			if !z {
				zero, u.parts[i].isSet = false, true
			}
		}
	}
	return zero, nil
}

// usedShape returns the type that has only what the recorded values use. Its fields are sorted by name, and its integers have 64 bits.
func (u *usage) usedShape() *shape {
	own := u.of
	// A reader takes a missing pointer for nil, so a pointer to zero has to stay.
	needsNoPointer := own.kind == kOption && !u.hasNil && u.parts[elemPart].isSet && own.elem.kind != kOption
	if needsNoPointer {
		return u.part(elemPart).usedShape()
	}
	if u.used != nil {
		return u.used
	}
	s := &shape{kind: own.kind, len: own.len, name: own.name}
	u.used = s
	switch {
	case own.isInteger() && u.negative:
		s.kind = kI64
	case own.isInteger():
		s.kind = kU64
	case own.kind == kBytes || own.kind == kRaw:
		s.elem = own.elem
	case own.kind == kMap:
		s.key, s.elem = u.part(keyPart).usedShape(), u.part(elemPart).usedShape()
	case own.elem != nil:
		s.elem = u.part(elemPart).usedShape()
	}
	for i, f := range own.fields {
		if u.parts[i].isSet || u.isKey {
			s.fields = append(s.fields, field{name: f.name, shape: u.part(i).usedShape()})
		}
	}
	slices.SortFunc(s.fields, func(a, b field) int { return cmp.Compare(a.name, b.name) })
	for i, c := range own.cases {
		if u.parts[i].isSet {
			s.cases = append(s.cases, branch{c.member, u.part(i).usedShape()})
		}
	}
	return s
}
