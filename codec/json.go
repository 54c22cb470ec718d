package codec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
)

// FormatResolver is implemented by codecs that can also decode the formats of other codecs.
type FormatResolver[T any] interface {
	// ResolveFormat returns a decoder for the output of the codec with the given name and description.
	ResolveFormat(name, description string) (Decoder[T], error)
}

// JSON returns a codec for a type that the program knows only by a codec name and a [Description], such as the item
// type that the producer of a stream announces. The values of the returned codec are JSON documents. Its encoding, name
// and fingerprint are the same as in the described codec.
//
// The JSON matches what encoding/json produces for a Go type with the same field names, with these exceptions:
//
//   - A union member is an object whose only key is the tag: {"1": …}.
//   - A map whose keys are neither strings nor integers is a list of pairs: [[key, value], …].
//   - A pointer to a pointer is wrapped in a list, as in null, [null] or [value], so that distinct values have distinct
//     JSON.
//   - A time before the year 0 or after the year 9999 has a sign or more digits, as in "12000-01-31T00:00:00Z".
//   - An integer from 2^53 to 10^21 may have an exponent in the input, as in 1.7e18.
//   - Non-finite floats are the strings "NaN", "+Inf" and "-Inf".
//   - An opaque value is a string with "base64:" and the Base64 of its bytes, as in "base64:AQI=". Opaque are protobuf messages, and
//     types with binary methods or a registered codec. Append rejects their text form, which only the Go type can convert. However,
//     url.URL and the types of net/netip use their text form if they have one. A []byte is Base64 and needs no prefix.
//   - A json.RawMessage is Base64 too. If [MarkRawJSON] has marked it, bytes that are not valid JSON need the prefix.
//   - Untyped JSON, which "mosaik stream pub --format json" sends, is passed through unchanged.
//
// Append encodes fields that are missing from the JSON as zero, up to 8 MiB for one value. If the JSON does not match the
// type, or an object has two members with the same name, Append returns an [ErrValue] that names the field; see
// [FieldError]. The output of Decode is at most proportional to the length of the input and the description.
func JSON(name, description string) (Codec[json.RawMessage], error) {
	if name == "binary/1" && description == untypedJSON {
		return untypedJSONCodec{}, nil
	}
	c := jsonCodec{name: name, description: description}
	switch name {
	case "postcard/1", "binary/1", "proto/1":
		root, err := parse(description)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrType, err)
		}
		applyMarkers(root)
		c.root = root
		c.fingerprint = fingerprint(description)
	case "cbor/1":
	case "raw/1":
		c.root, c.bare = &shape{kind: kBinary, min: 1}, true // plain bytes
	default:
		return nil, fmt.Errorf("%w: codec %.40q has no JSON form", ErrType, name)
	}
	return c, nil
}

// BareJSON is like [JSON], but the Base64 of an opaque value has no prefix, as in stored JSON and in the exports of v0.14. Its Append
// cannot tell such a value from text that happens to be Base64, so do not use it for other input.
func BareJSON(name, description string) (Codec[json.RawMessage], error) {
	c, err := JSON(name, description)
	if typed, ok := c.(jsonCodec); ok {
		typed.bare = true
		return typed, nil
	}
	return c, err
}

// LenientJSON is like [BareJSON], for JSON that was not written with the type in mind. Its Append accepts more input:
//
//   - It ignores members that a struct lacks. At the top level, it rejects an object in which no member matches.
//   - If no member has the name of a field, it uses a member whose name differs only in case.
//   - It encodes null as the zero value, if the type has one.
//   - If two members have the same name, it uses the last.
//
// Unlike JSON, it accepts only the years 0 to 9999 in a time.
func LenientJSON(name, description string) (Codec[json.RawMessage], error) {
	c, err := JSON(name, description)
	if typed, ok := c.(jsonCodec); ok {
		typed.lenient, typed.bare = true, true
		return typed, nil
	}
	return c, err
}

type jsonCodec struct {
	name, description string
	fingerprint       [32]byte
	// root is the parsed description. It is nil for CBOR.
	root *shape
	// lenient is set by LenientJSON.
	lenient bool
	// bare is set if the Base64 of opaque values has no prefix.
	bare bool
}

// Name implements [Codec].
func (c jsonCodec) Name() string { return c.name }

// Fingerprint implements [Codec].
func (c jsonCodec) Fingerprint() [32]byte { return c.fingerprint }

// String returns the description.
func (c jsonCodec) String() string { return c.description }

// Append implements [Codec].
func (c jsonCodec) Append(dst []byte, v *json.RawMessage) ([]byte, error) {
	value, err := readJSON(*v)
	if err != nil {
		return dst, fmt.Errorf("%w: %w", ErrValue, err)
	}
	w := fromJSON{out: dst, lenient: c.lenient, bare: c.bare}
	switch {
	case c.root == nil:
		err = w.appendCBOR(value, MaxDepth)
	case c.name != "postcard/1": // A top-level value has no length prefix.
		err = w.appendOpaque(c.root, value)
	default:
		err = w.value(c.root, value, MaxDepth)
	}
	if err != nil {
		return dst, valueError{err}
	}
	return w.out, nil
}

// valueError is an ErrValue that formats its cause on demand, as jsonvalue.InKey requires.
type valueError struct{ cause error }

func (e valueError) Error() string   { return ErrValue.Error() + ": " + e.cause.Error() }
func (e valueError) Unwrap() []error { return []error{ErrValue, e.cause} }

// Decode implements [Codec].
func (c jsonCodec) Decode(src []byte, v *json.RawMessage) error {
	w := toJSON{buf: src, maxLen: maxInflation*(len(src)+1) + 2*len(c.description), bare: c.bare}
	var err error
	switch {
	case c.root == nil:
		*v, err = cborToJSON(src)
		return err
	case c.name != "postcard/1":
		w.pos = len(src)
		w.writeBytes(c.root, src)
	default:
		err = w.value(c.root, MaxDepth)
	}
	if err = w.finish(err); err != nil {
		return w.wrapError(c.description, err)
	}
	*v = w.out
	return nil
}

var errJSONSize = errors.New("JSON output is too large for the size of the input")

// jsonFloats maps the strings that stand for non-finite floats to their values.
var jsonFloats = map[string]float64{"NaN": math.NaN(), "+Inf": math.Inf(1), "-Inf": math.Inf(-1)}
