package codec

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"sync"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"
)

// CBOR returns a codec for types that programs in other languages read, or that are expected to change. It uses the
// core deterministic encoding of CBOR (RFC 8949). Structs are encoded as maps keyed by field name, unless the field
// tags of github.com/fxamacker/cbor/v2 specify otherwise.
//
// The fingerprint is zero, so the writer and the reader may use different types. Missing fields keep their zero value,
// unknown fields are ignored, and a renamed field silently loses its value.
//
// CBOR returns an [ErrType] if values of T would not survive a round trip. The error names the field and suggests a
// fix. The rejected fields are:
//
//   - unexported fields without the tag `cbor:"-"`,
//   - embedded pointers without a name in their tag,
//   - interfaces and pointers to slices,
//   - fields that the tag `json:"-"` or `mosaik:"-"` excludes from only one of [For] and CBOR.
//
// Append always encodes a value to the same bytes, and distinguishes nil from empty slices. Decode also accepts other
// encodings of a value, so do not compare received bytes. Both reject values that are nested deeper than [MaxDepth].
// Append rejects strings that are not valid UTF-8.
func CBOR[T any]() (Codec[T], error) {
	types, err := cborValueChecker(reflect.TypeFor[T]())
	if err != nil {
		return nil, err
	}
	return cborCodec[T]{types}, nil
}

// cborValueChecker returns cborCodec.types for the type t.
func cborValueChecker(t reflect.Type) (*cborChecker, error) {
	c, err := checkCBOR(t)
	if err != nil || !c.checkValues {
		return nil, err
	}
	return c, nil
}

// The CBOR modes are created on first use. Creating them during package initialization would link the whole CBOR
// library into every program.
var (
	cborEncoding struct {
		once sync.Once
		mode cbor.UserBufferEncMode
	}
	cborDecoding struct {
		once sync.Once
		mode cbor.DecMode
	}
)

func marshalCBORTo(b *bytes.Buffer, v any) error {
	cborEncoding.once.Do(func() {
		opts := cbor.CoreDetEncOptions()
		opts.Time, opts.TimeTag = cbor.TimeRFC3339NanoUTC, cbor.EncTagRequired
		mode, err := opts.UserBufferEncMode()
		if err != nil {
			panic(err) // The options are constant.
		}
		cborEncoding.mode = mode
	})
	return cborEncoding.mode.MarshalToBuffer(v, b)
}

func unmarshalCBORFrom(b []byte, v any) error {
	cborDecoding.once.Do(func() {
		mode, err := cbor.DecOptions{
			DupMapKey:         cbor.DupMapKeyEnforcedAPF,
			FieldNameMatching: cbor.FieldNameMatchingCaseSensitive,
			IndefLength:       cbor.IndefLengthForbidden,
			UTF8:              cbor.UTF8DecodeInvalid, // Existing data may contain invalid UTF-8.
			MaxNestedLevels:   MaxDepth,
			// The library validates the whole input before it allocates, so the input length is a sufficient limit.
			MaxArrayElements: math.MaxInt32,
			MaxMapPairs:      math.MaxInt32,
		}.DecMode()
		if err != nil {
			panic(err) // The options are constant.
		}
		cborDecoding.mode = mode
	})
	return cborDecoding.mode.Unmarshal(b, v)
}

type cborCodec[T any] struct {
	// types validates each value before it is encoded. It is nil if all values of T survive a round trip.
	types *cborChecker
}

// cborBuffers is a pool of scratch buffers. Append encodes into a scratch buffer and copies the result to dst.
var cborBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Name implements [Codec].
func (cborCodec[T]) Name() string { return "cbor/1" }

// Fingerprint implements [Codec].
func (cborCodec[T]) Fingerprint() [32]byte { return [32]byte{} }

// Append implements [Codec].
func (c cborCodec[T]) Append(dst []byte, v *T) ([]byte, error) { return appendCBOR(dst, v, c.types) }

// appendCBOR appends the value that v points to.
func appendCBOR(dst []byte, v any, types *cborChecker) ([]byte, error) {
	if types != nil {
		if err := types.checkValue(reflect.ValueOf(v).Elem(), 0); err != nil {
			return dst, fmt.Errorf("%w: %T: %w", ErrValue, reflect.ValueOf(v).Elem().Interface(), err)
		}
	}
	b := cborBuffers.Get().(*bytes.Buffer)
	defer func() {
		if b.Cap() <= maxScratchBytes {
			b.Reset()
			cborBuffers.Put(b)
		}
	}()
	err := marshalCBORTo(b, v)
	if err == nil && !validCBORText(b.Bytes()) {
		err = errUTF8
	}
	if err != nil {
		return dst, fmt.Errorf("%w: %T: %w", ErrValue, reflect.ValueOf(v).Elem().Interface(), err)
	}
	return append(dst, b.Bytes()...), nil
}

// validCBORText reports whether all text strings in b are valid UTF-8, which the library does not check. b must be
// well-formed and must not contain indefinite lengths. The contents of arrays, maps and tags directly follow their
// heads, so one linear scan of the heads is sufficient.
func validCBORText(b []byte) bool {
	for i := 0; i < len(b); {
		const bytes, text = 2, 3
		kind, n := b[i]>>5, int(b[i]&31)
		i++
		if n >= 24 { // The argument is in the next 1, 2, 4 or 8 bytes.
			size := 1 << (n - 24)
			n = 0
			for _, x := range b[i : i+size] {
				n = n<<8 | int(x)
			}
			i += size
		}
		switch kind {
		case text:
			for _, x := range b[i : i+n] {
				if x >= utf8.RuneSelf {
					if !utf8.Valid(b[i : i+n]) {
						return false
					}
					break
				}
			}
			i += n
		case bytes:
			i += n
		}
	}
	return true
}

// Decode implements [Codec].
func (cborCodec[T]) Decode(src []byte, v *T) error { return decodeCBOR(src, v) }

func decodeCBOR(src []byte, v any) error {
	if err := unmarshalCBORFrom(src, v); err != nil {
		return fmt.Errorf("%w: %T: %w", ErrMalformed, reflect.ValueOf(v).Elem().Interface(), err)
	}
	return nil
}
