package codec

import "fmt"

// Description returns the human-readable type description whose digest is the fingerprint of c. It returns an empty
// string for codecs without a description, such as [CBOR], [Raw] and codecs from other packages.
func Description[T any](c Codec[T]) string { return descriptionOf(c) }

func descriptionOf(c interface{ Fingerprint() [32]byte }) string {
	if s, ok := c.(fmt.Stringer); ok {
		if text := s.String(); fingerprint(text) == c.Fingerprint() {
			return text
		}
	}
	return ""
}

// Extends reports whether the type described by newer can decode every value of the type described by older without
// conversion. This is the case if the types are equal, except that unions in newer may have additional members. A
// description that cannot be parsed extends only itself.
func Extends(newer, older string) bool {
	if newer == older {
		return true
	}
	a, errA := parse(newer)
	b, errB := parse(older)
	return errA == nil && errB == nil && a.extends(b, map[[2]*shape]bool{})
}

// extends reports whether s extends b. Shape graphs can be cyclic, so the pairs in assumed, which have already been
// visited, are assumed to match.
func (s *shape) extends(b *shape, assumed map[[2]*shape]bool) bool {
	pair := [2]*shape{s, b}
	if assumed[pair] {
		return true
	}
	assumed[pair] = true
	if s.kind != b.kind || s.len != b.len || !s.sameName(b) || len(s.fields) != len(b.fields) ||
		s.key != nil && !s.key.extends(b.key, assumed) || s.elem != nil && !s.elem.extends(b.elem, assumed) {
		return false
	}
	for i, f := range b.fields {
		if s.fields[i].name != f.name || !s.fields[i].shape.extends(f.shape, assumed) {
			return false
		}
	}
	for _, c := range b.cases {
		if readerCase := s.caseOf(c.tag); readerCase == nil || !readerCase.payload.extends(c.payload, assumed) {
			return false
		}
	}
	return true
}
