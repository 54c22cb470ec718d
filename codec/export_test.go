package codec

import "reflect"

// Untyped is a [Codec] that takes pointers as values of type any. The tables of tests use it, because the compiler
// generates about 50 functions for each type that is passed to [For] or [CBOR], and the tables have hundreds of types.
type Untyped struct {
	Append      func(dst []byte, v any) ([]byte, error)
	Decode      func(src []byte, v any) error
	description string
}

func (c *Untyped) String() string { return c.description }

// UntypedFor is like [For].
func UntypedFor[T any](opts ...Option) (*Untyped, error) {
	return untyped(formatFor(reflect.TypeFor[T](), opts))
}

//go:noinline
func untyped(p *program, o *external, err error) (*Untyped, error) {
	switch {
	case err != nil:
		return nil, err
	case o != nil:
		return &Untyped{o.appendValue, o.decodeValue, o.leaf.description}, nil
	}
	return &Untyped{
		func(dst []byte, v any) ([]byte, error) { return p.append(dst, reflect.ValueOf(v).UnsafePointer()) },
		func(src []byte, v any) error { return p.decode(src, reflect.ValueOf(v).UnsafePointer()) },
		p.description,
	}, nil
}

// untypedCBOR is like [CBOR].
func untypedCBOR(t reflect.Type) (*Untyped, error) {
	types, err := cborValueChecker(t)
	if err != nil {
		return nil, err
	}
	return &Untyped{Append: func(dst []byte, v any) ([]byte, error) { return appendCBOR(dst, v, types) }, Decode: decodeCBOR}, nil
}

// MustUntyped is like [Must].
func MustUntyped(c *Untyped, err error) *Untyped {
	if err != nil {
		panic(err)
	}
	return c
}
