package codec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unsafe"
)

// Case is a member of a union. It pairs a type that implements the interface I with the tag that identifies the type in
// the encoding.
type Case[I any] struct{ member }

// Member returns the union case for type T with the given tag. The tag must not change while old data or old programs
// exist, and a retired tag should not be reused. In Rust terms, the tag is the index of the enum variant, and the
// fields of T are its payload.
//
// T may be a pointer type. The pointer adds no byte to the encoding, so a nil T cannot be encoded.
func Member[I, T any](tag uint32) Case[I] {
	t := reflect.TypeFor[T]()
	m := member{tag: tag, typ: t, payload: t, iface: reflect.TypeFor[I]()}
	if t.Kind() == reflect.Pointer {
		m.payload = t.Elem()
		m.borrow = func(p unsafe.Pointer) unsafe.Pointer {
			v := any(*(*I)(p)).(T)
			return *(*unsafe.Pointer)(unsafe.Pointer(&v))
		}
		m.store = func(p, payload unsafe.Pointer) {
			*(*I)(p) = any(*(*T)(unsafe.Pointer(&payload))).(I)
		}
		return Case[I]{m}
	}
	pool := &sync.Pool{New: func() any { return new(T) }}
	m.borrow = func(p unsafe.Pointer) unsafe.Pointer {
		v := pool.Get().(*T)
		if p != nil {
			*v = any(*(*I)(p)).(T)
		}
		return unsafe.Pointer(v)
	}
	m.release = func(payload unsafe.Pointer) {
		v := (*T)(payload)
		*v = *new(T)
		pool.Put(v)
	}
	m.store = func(p, payload unsafe.Pointer) {
		*(*I)(p) = any(*(*T)(payload)).(I)
	}
	return Case[I]{m}
}

// member is a Case without type parameters.
type member struct {
	tag uint32
	typ reflect.Type
	// payload is the encoded type: typ, or its element type if typ is a pointer.
	payload reflect.Type
	iface   reflect.Type

	// borrow returns the address of the payload of the interface value at p. For a non-pointer type it returns a pooled
	// copy, which the caller must release. If p is nil, borrow returns the address of a zero value.
	borrow func(p unsafe.Pointer) unsafe.Pointer
	// release returns a copy to the pool. It is nil for pointer types.
	release func(payload unsafe.Pointer)
	// store assigns a payload to the interface value at p.
	store func(p, payload unsafe.Pointer)
}

// union is an interface type and its members.
type union struct {
	// members is sorted by tag.
	members []member
	// typeOf returns the dynamic type of the interface value at p.
	typeOf func(p unsafe.Pointer) reflect.Type
}

// Union returns the codec for an interface type with a fixed set of members. It is shorthand for [For] with a single
// [WithUnion]. The members may themselves contain values of the interface.
func Union[I any](cases ...Case[I]) (Codec[I], error) {
	return For[I](WithUnion(cases...))
}

// WithUnion lists the concrete types of the interface I, so that [For] accepts I as the top-level type or anywhere
// inside it. Pass the option once for each interface.
//
// A nil interface value cannot be encoded. For an optional value, use a member without fields or a pointer to the
// interface.
func WithUnion[I any](cases ...Case[I]) Option {
	return func(c *config) error {
		t := reflect.TypeFor[I]()
		if err := checkUnion(t, cases); err != nil {
			return err
		}
		if c.unions[t] != nil {
			return fmt.Errorf("the members of %v are given twice", t)
		}
		u := &union{typeOf: func(p unsafe.Pointer) reflect.Type { return reflect.TypeOf(*(*I)(p)) }}
		for _, m := range cases {
			u.members = append(u.members, m.member)
		}
		slices.SortFunc(u.members, func(a, b member) int { return cmp.Compare(a.tag, b.tag) })
		if c.unions == nil {
			c.unions = map[reflect.Type]*union{}
		}
		c.unions[t] = u
		return nil
	}
}

func checkUnion[I any](t reflect.Type, cases []Case[I]) error {
	if t.Kind() != reflect.Interface {
		return fmt.Errorf("a union needs an interface type, not %v", t)
	}
	if len(cases) == 0 {
		return fmt.Errorf("union %v has no members", t)
	}
	for i, m := range cases {
		if m.typ == nil {
			return fmt.Errorf("union %v: member %d was not created by Member", t, i)
		}
		if m.typ.Kind() == reflect.Interface || !m.typ.Implements(t) {
			return fmt.Errorf("union %v: %v does not implement it", t, m.typ)
		}
		for _, other := range cases[:i] {
			if other.tag == m.tag {
				return fmt.Errorf("union %v: %v and %v have the same tag %d", t, other.typ, m.typ, m.tag)
			}
			if other.typ == m.typ {
				return fmt.Errorf("union %v: %v has two tags, %d and %d", t, m.typ, other.tag, m.tag)
			}
		}
	}
	return nil
}

// caseOf returns the union member with the given tag, or nil.
func (s *shape) caseOf(tag uint32) *branch {
	i, ok := slices.BinarySearchFunc(s.cases, tag, func(c branch, tag uint32) int { return cmp.Compare(c.tag, tag) })
	if !ok {
		return nil
	}
	return &s.cases[i]
}

func appendUnion(dst []byte, s *shape, p unsafe.Pointer, depth int) ([]byte, error) {
	t := s.union.typeOf(p)
	for i := range s.cases {
		c := &s.cases[i]
		if c.typ != t {
			continue
		}
		payload := c.borrow(p)
		if payload == nil {
			return dst, fmt.Errorf("nil %v in %v", t, s.typ)
		}
		dst, err := appendSteps(appendUvarint(dst, uint64(c.tag)), c.payload.steps, payload, depth)
		if c.release != nil {
			c.release(payload)
		}
		return dst, err
	}
	if t == nil {
		return dst, fmt.Errorf("nil %v", s.typ)
	}
	return dst, fmt.Errorf("%v is not a member of union %v", t, s.typ)
}

func (r *reader) readUnion(s *shape, p unsafe.Pointer, depth int) error {
	c, err := r.readMember(s)
	if err != nil {
		return err
	}
	if c.release == nil {
		payload := reflect.New(c.payload.typ).UnsafePointer()
		if err := r.readSteps(c.payload.steps, payload, depth); err != nil {
			return err
		}
		c.store(p, payload)
		return nil
	}
	payload := c.borrow(nil)
	defer c.release(payload)
	if err := r.readSteps(c.payload.steps, payload, depth); err != nil {
		return err
	}
	c.store(p, payload)
	return nil
}

// readMember reads a union tag and returns the corresponding member.
func (r *reader) readMember(s *shape) (*branch, error) {
	c, l, err := r.readLinkedMember(s)
	if err == nil && l != linkInline {
		return nil, errNilInterface
	}
	return c, err
}
