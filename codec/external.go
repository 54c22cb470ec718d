package codec

import (
	"cmp"
	"fmt"
	"reflect"
)

// external is a format that is implemented outside this package: by a registered codec, by a type's binary methods, or by
// protobuf. The value has no length prefix.
type external struct {
	name string
	// leaf describes the type, and has no steps.
	leaf *program
	// append and decode take pointers to values, and return errors without ErrValue or ErrMalformed.
	append func(dst []byte, v any) ([]byte, error)
	decode func(src []byte, v any) error
}

// leafProgram returns the program that describes an external format.
func leafProgram(s *shape, cfg config) *program {
	s.min = s.minSize()
	p := &program{typ: s.typ, root: s, cfg: cfg}
	p.describe(true)
	return p
}

// binaryFormat returns the format that uses a registered codec or, if r is nil, the binary methods of t.
func binaryFormat(t reflect.Type, r *registration, cfg config) *external {
	s := opaqueShape(&shape{typ: t}, r)
	return &external{"binary/1", leafProgram(s, cfg), s.opaque.append, s.opaque.decode}
}

// pointerFormat returns the format of e for pointers to its values. It cannot encode nil.
func pointerFormat(e *external) *external {
	return &external{
		name: e.name,
		leaf: e.leaf,
		append: func(dst []byte, v any) ([]byte, error) {
			p := reflect.ValueOf(v).Elem()
			if p.IsNil() {
				return dst, errNil
			}
			return e.append(dst, p.Interface())
		},
		decode: func(src []byte, v any) error {
			p := reflect.New(e.leaf.typ)
			reflect.ValueOf(v).Elem().Set(p)
			return e.decode(src, p.Interface())
		},
	}
}

func (e *external) appendValue(dst []byte, v any) ([]byte, error) {
	out, err := e.append(dst, v)
	if err == nil && e.leaf.root.strict {
		err = e.leaf.root.checkStrict(out[len(dst):])
	}
	if err != nil {
		return dst, fmt.Errorf("%w: %v: %w", ErrValue, reflect.TypeOf(v).Elem(), err)
	}
	return out, nil
}

func (e *external) decodeValue(src []byte, v any) error {
	switch err := cmp.Or(e.decode(src, v), e.leaf.root.checkKnown(src)); {
	case err == nil:
		return nil
	case e.leaf.root.strict:
		return e.leaf.root.decodeError(err)
	default:
		return fmt.Errorf("%w: %v: %w", ErrMalformed, reflect.TypeOf(v).Elem(), err)
	}
}

// resolve returns the format that decodes the values of the type with the description.
func (e *external) resolve(description string) (*external, error) {
	root, _, err := resolveShapes(description, e.leaf.root)
	if err != nil {
		return nil, err
	}
	if root.kind != e.leaf.root.kind { // the writer has a pointer, and so the postcard format
		return nil, fmt.Errorf("%w: the value is written as %.100s and read as %s", ErrIncompatible, description, e.leaf.description)
	}
	return &external{leaf: &program{root: root}, decode: e.decode}, nil
}

// externalCodec is the Codec for an external format.
type externalCodec[T any] external

func (c *externalCodec[T]) compiled() *program { return c.leaf }

// Name implements [Codec].
func (c *externalCodec[T]) Name() string { return c.name }

// Fingerprint implements [Codec].
func (c *externalCodec[T]) Fingerprint() [32]byte { return c.leaf.fingerprint }

// String returns the description from which the fingerprint is computed.
func (c *externalCodec[T]) String() string { return c.leaf.description }

// Append implements [Codec].
func (c *externalCodec[T]) Append(dst []byte, v *T) ([]byte, error) {
	return (*external)(c).appendValue(dst, v)
}

// Decode implements [Codec].
func (c *externalCodec[T]) Decode(src []byte, v *T) error { return (*external)(c).decodeValue(src, v) }

// Resolve implements [Resolver].
func (c *externalCodec[T]) Resolve(description string) (Decoder[T], error) {
	e, err := (*external)(c).resolve(description)
	return typed[T](nil, e, err)
}
