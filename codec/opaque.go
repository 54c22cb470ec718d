package codec

import (
	"bytes"
	"encoding"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// opaque encodes a type through its registered codec or its binary methods. Its methods take pointers to values.
type opaque struct {
	typ reflect.Type
	// registered is nil for binary methods.
	registered *registration
	// exported holds the fields that binary methods must preserve.
	exported []*exportedField
	sampled  atomic.Bool // set once trySamples has started
	// zeros returns the encodings of the zero value.
	zeros func() [][]byte
}

// opaqueShape returns the shape of a type that has a registered codec or, if r is nil, binary methods.
func opaqueShape(s *shape, r *registration) *shape {
	o := &opaque{typ: s.typ, registered: r}
	o.zeros = sync.OnceValue(o.encodeZeros)
	s.kind, s.name, s.opaque = kBinary, s.typ.String(), o
	if r == binaryUUID {
		return s // it has the description of the binary methods that it imitates
	}
	if r != nil {
		s.name += " as " + r.name
	} else if s.typ != urlType { // checkURL is exact
		o.exported = exportedFields(s.typ)
	}
	return s
}

// append encodes v.
func (o *opaque) append(dst []byte, v any) ([]byte, error) {
	if o.registered != nil {
		raw, err := o.registered.marshal(v)
		return append(dst, raw...), err
	}
	out, err := appendWithMethod(dst, v)
	if err == nil && len(o.exported) > 0 {
		err = o.checkExported(reflect.ValueOf(v).Elem(), out[len(dst):])
	}
	return out, err
}

// decode decodes src into v.
func (o *opaque) decode(src []byte, v any) error {
	if o.registered != nil {
		return o.registered.unmarshal(src, v)
	}
	if err := v.(encoding.BinaryUnmarshaler).UnmarshalBinary(src); err != nil {
		return err
	}
	return checkCanonical(v, src)
}

// decodeNew returns a pointer to the value that src encodes. It returns a panic of the type's code as an error.
func (o *opaque) decodeNew(src []byte) (v reflect.Value, err error) {
	v = reflect.New(o.typ)
	// The copy protects the output from a decoder that works in place.
	if p := panics.Catch(func() { err = o.decode(bytes.Clone(src), v.Interface()) }); p != nil {
		return v, p
	}
	return v, err
}

// encodeZeros returns the encoding of the zero value, and its encoding after it has been decoded. They differ if the decoder
// allocates a part that was nil. The result is empty if the type's code does not support the zero value.
func (o *opaque) encodeZeros() [][]byte {
	zero, err := guarded(func() ([]byte, error) { return o.append(nil, reflect.New(o.typ).Interface()) })
	if err != nil {
		return nil
	}
	if v, err := o.decodeNew(zero); err == nil {
		if again, err := guarded(func() ([]byte, error) { return o.append(nil, v.Interface()) }); err == nil {
			return [][]byte{zero, again}
		}
	}
	return [][]byte{zero}
}

// guarded returns the result of encode, or its panic as an error.
func guarded(encode func() ([]byte, error)) (out []byte, err error) {
	if p := panics.Catch(func() { out, err = encode() }); p != nil {
		return nil, p
	}
	return out, err
}

// isBinaryZero reports whether raw encodes the zero value of s. It returns false if s has no Go type. Replicas compare only
// descriptions, so they never depend on a program's methods.
func (s *shape) isBinaryZero(raw []byte) bool {
	return s.opaque != nil && slices.ContainsFunc(s.opaque.zeros(), func(zero []byte) bool { return bytes.Equal(zero, raw) })
}

// appendWithMethod encodes v, which must be a pointer, with its AppendBinary or MarshalBinary method.
func appendWithMethod(dst []byte, v any) ([]byte, error) {
	if u, ok := v.(*url.URL); ok {
		if err := checkURL(u); err != nil {
			return dst, err
		}
	}
	a, ok := v.(encoding.BinaryAppender)
	if !ok {
		raw, err := v.(encoding.BinaryMarshaler).MarshalBinary()
		return append(dst, raw...), err
	}
	out, err := a.AppendBinary(dst)
	if err == nil && len(out) < len(dst) {
		return dst, fmt.Errorf("AppendBinary of %T truncated the buffer", v)
	}
	return out, err
}
