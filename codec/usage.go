package codec

import (
	"cmp"
	"slices"
)

// usage records what the values at one position in a type use. Positions are tracked separately even if they have the same Go type,
// because versions of a program may share types differently. Only a type whose values recurse, and so have unlimited positions, has
// one usage.
type usage struct {
	of *shape
	// recursive has an entry for each shape of the whole type that has one usage. The entry is nil until that usage is needed.
	recursive map[*shape]*usage
	// parts holds the fields of a struct, the members of a union, or the element and then the key of another composite.
	parts []usedPart
	// negative is set if an integer was negative.
	negative bool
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

// usedShapeOf returns the type that has only what an encoded value of the shape root uses.
func usedShapeOf(root *shape, encoded []byte) (*shape, error) {
	recursive := map[*shape]*usage{}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		if containsItself(s) {
			recursive[s] = nil
		}
	}
	for {
		u := usageOf(root, recursive)
		if _, err := u.record(linkedReader(encoded)); err != nil {
			return nil, err
		}
		used, settled := u.usedShape(normalizeLayout), true
		for s, shared := range recursive {
			recursive[s] = nil
			// Another version of the type may lack the unused field that closes the cycle, and must save the same bytes.
			if shared != nil && shared.used != nil && !containsItself(shared.used) {
				delete(recursive, s)
				settled = false
			}
		}
		if settled {
			return used, nil
		}
	}
}

func containsItself(s *shape) bool {
	below := map[*shape]bool{}
	for child := range s.children() {
		reachable(child, nil, below)
	}
	return below[s]
}

func usageOf(s *shape, recursive map[*shape]*usage) *usage {
	u, isRecursive := recursive[s]
	if u != nil {
		return u
	}
	u = &usage{of: s, recursive: recursive}
	if isRecursive {
		recursive[s] = u
	}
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
	if p.usage == nil {
		p.usage = usageOf(p.of, u.recursive)
	}
	return p.usage
}

// record reads a value that this process has encoded, and reports whether it is zero. It does not follow links to objects. It
// returns an error for an opaque part that could not be restored.
func (u *usage) record(r *reader) (zero bool, err error) {
	switch s := u.of; {
	case s.isInteger():
		n, err := r.readNumber(s.kind)
		u.negative = u.negative || n.negative
		return n.bits == 0, err
	case s.kind == kString || s.kind == kBytes:
		raw, err := r.readPrefixed()
		return len(raw) == 0, err
	case s.kind == kBinary || s.kind == kProto:
		raw, err := r.readPrefixed()
		zero = s.isBinaryZero(raw) || s.kind == kProto && len(raw) == 0 // another value than zero may have an empty encoding
		return zero, cmp.Or(err, s.checkRestores(raw))
	case s.kind == kStruct:
		return u.recordParts(r, 1, 0, len(s.fields))
	case s.kind == kArray:
		return u.recordParts(r, s.len, elemPart, 1)
	case s.kind == kOption:
		l, err := r.readLink()
		if l == linkInline {
			_, err = u.part(elemPart).record(r)
		}
		return l == linkNil, err
	case s.kind == kSlice:
		n, err := r.readCount(s.elem.min)
		_, elemErr := u.recordParts(r, n, elemPart, 1)
		return n == 0, cmp.Or(err, elemErr)
	case s.kind == kMap:
		n, err := r.readMapLen(s)
		for i := 0; i < n && err == nil; i++ {
			if _, err := u.part(keyPart).record(r); err != nil {
				return false, inPart("[key]", err)
			}
			_, err = u.recordParts(r, 1, elemPart, 1)
		}
		return n == 0, err
	case s.kind == kUnion:
		c, l, err := r.readLinkedMember(s)
		if c == nil {
			return true, err
		}
		i := slices.IndexFunc(s.cases, func(other branch) bool { return other.tag == c.tag })
		u.parts[i].isSet = true
		if l == linkInline {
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
				return false, inPart(u.partName(i), err)
			}
			if !z {
				zero, u.parts[i].isSet = false, true
			}
		}
	}
	return zero, nil
}

// partName returns the name of a field or of the element in a path.
func (u *usage) partName(i int) string {
	if u.of.kind == kStruct {
		return u.of.fields[i].name
	}
	return "[]"
}

// layout says whether a used shape keeps the order of the fields and the widths of the integers.
type layout bool

const (
	keepLayout      layout = true
	normalizeLayout layout = false // fields are sorted by name, and integers have 64 bits
)

// usedShape returns the type that has only what the recorded values use.
func (u *usage) usedShape(l layout) *shape {
	own := u.of
	if u.used != nil {
		return u.used
	}
	s := &shape{kind: own.kind, len: own.len, name: own.name}
	u.used = s
	switch {
	case own.isInteger() && l == keepLayout:
	case own.isInteger() && u.negative:
		s.kind = kI64
	case own.isInteger():
		s.kind = kU64
	case own.kind == kBytes || own.kind == kRaw:
		s.elem = own.elem
	case own.kind == kMap:
		s.key, s.elem = u.part(keyPart).usedShape(l), u.part(elemPart).usedShape(l)
	case own.elem != nil:
		s.elem = u.part(elemPart).usedShape(l)
	}
	for i, f := range own.fields {
		if u.parts[i].isSet {
			s.fields = append(s.fields, field{name: f.name, shape: u.part(i).usedShape(l)})
		}
	}
	if l == normalizeLayout {
		slices.SortFunc(s.fields, func(a, b field) int { return cmp.Compare(a.name, b.name) })
	}
	for i, c := range own.cases {
		if u.parts[i].isSet {
			s.cases = append(s.cases, branch{c.member, u.part(i).usedShape(l)})
		}
	}
	return s
}
