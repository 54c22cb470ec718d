package codec

import (
	"bytes"
	"reflect"
	"slices"
	"unsafe"
)

// initializer completes a restored value. The encoding does not distinguish nil from an empty map, and a program that has made a map
// would panic when it assigns to the restored one. Likewise, a saved state omits an opaque field that is encoded like zero, although
// its decoder may allocate something. The initializer holds the shapes whose values can contain such parts.
type initializer map[*shape]bool

func newInitializer(root *shape) initializer {
	all, in := reachable(root, nil, map[*shape]bool{}), initializer{}
	for _, s := range all {
		in[s] = s.kind == kMap || s.opaque != nil && s.opaque.initializesZero()
	}
	for _, s := range all {
		in[s] = slices.ContainsFunc(reachable(s, nil, map[*shape]bool{}), func(part *shape) bool { return in[part] })
	}
	return in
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
func (in initializer) initialize(s *shape, p unsafe.Pointer) {
	if !in[s] {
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
		if !v.IsNil() {
			in.initialize(s.elem, v.UnsafePointer())
		}
	case kMap:
		if v.IsNil() {
			v.Set(reflect.MakeMap(s.typ))
		} else if in[s.elem] {
			value := newVariable(s.elem.typ)
			for key, elem := range v.Seq2() {
				value.Set(elem)
				in.initialize(s.elem, value.p)
				v.SetMapIndex(key, value.Value)
			}
		}
	case kUnion:
		for _, c := range s.cases {
			if c.typ == s.union.typeOf(p) {
				payload := c.borrow(p)
				in.initialize(c.payload, payload)
				c.store(p, payload)
			}
		}
	}
}
