package codec

import (
	"bytes"
	"reflect"
	"slices"
	"unsafe"
)

// initializer completes a restored value. The encoding does not distinguish nil from an empty map, and a program that has made a map
// would panic when it assigns to the restored one. Likewise, a saved state omits an opaque field that is encoded like zero, although
// its decoder may allocate something.
type initializer struct {
	// needs holds the shapes whose values can contain such parts.
	needs map[*shape]bool
	// pending holds the values that pointers have led to. A chain of them can be too long for a recursion.
	pending []place
	// seen holds all such values, and is nil if each of them has only one pointer.
	seen map[place]bool
}

// initialize completes the value at p. mayShare is false if no two of its pointers are equal.
func initialize(root *shape, p unsafe.Pointer, mayShare bool) {
	all, in := reachable(root, nil, map[*shape]bool{}), initializer{needs: map[*shape]bool{}}
	for _, s := range all {
		in.needs[s] = s.kind == kMap || s.opaque != nil && s.opaque.initializesZero()
	}
	for _, s := range all {
		in.needs[s] = slices.ContainsFunc(reachable(s, nil, map[*shape]bool{}), func(part *shape) bool { return in.needs[part] })
	}
	if mayShare {
		in.seen = map[place]bool{}
	}
	in.follow(place{root, p})
	for len(in.pending) > 0 {
		next := in.pending[len(in.pending)-1]
		in.pending = in.pending[:len(in.pending)-1]
		in.initialize(next.shape, next.at)
	}
}

// follow schedules the value of a pointer, which may be nil.
func (in *initializer) follow(v place) {
	if v.at == nil || !in.needs[v.shape] || in.seen[v] {
		return
	}
	if in.seen != nil {
		in.seen[v] = true
	}
	in.pending = append(in.pending, v)
}

// initializesZero reports whether decoding the encoding of the zero value yields another Go value.
func (o *opaque) initializesZero() bool {
	if len(o.zeros()) == 0 {
		return false
	}
	v, err := o.decodeNew(o.zeros()[0])
	return err == nil && !v.Elem().IsZero()
}

// initialize makes each nil map in the value at p, and decodes each opaque part that is zero.
func (in *initializer) initialize(s *shape, p unsafe.Pointer) {
	if !in.needs[s] {
		return
	}
	switch v := reflect.NewAt(s.typ, p).Elem(); s.kind {
	case kBinary:
		if v.IsZero() {
			_ = s.opaque.decode(bytes.Clone(s.opaque.zeros()[0]), v.Addr().Interface()) // it has succeeded in initializesZero
		}
	case kStruct:
		for _, f := range s.fields {
			in.initialize(f.shape, unsafe.Add(p, f.offset))
		}
	case kArray, kSlice:
		for i := range v.Len() {
			in.initialize(s.elem, v.Index(i).Addr().UnsafePointer())
		}
	case kOption:
		in.follow(place{s.elem, v.UnsafePointer()})
	case kMap:
		if v.IsNil() {
			v.Set(reflect.MakeMap(s.typ))
		} else if in.needs[s.elem] {
			value := newVariable(s.elem.typ)
			for key, elem := range v.Seq2() {
				value.Set(elem)
				in.initialize(s.elem, value.p)
				v.SetMapIndex(key, value.Value)
			}
		}
	case kUnion:
		for _, c := range s.cases {
			switch {
			case c.typ != s.union.typeOf(p):
			case c.typ.Kind() == reflect.Pointer:
				in.follow(place{c.payload, c.borrow(p)})
			default:
				payload := c.borrow(p)
				in.initialize(c.payload, payload)
				c.store(p, payload)
			}
		}
	}
}
