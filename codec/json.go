package codec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
)

// FormatResolver is implemented by codecs that read what codecs of other names have written, too.
type FormatResolver[T any] interface {
	// ResolveFormat returns a decoder for what the codec with this name and description has written.
	ResolveFormat(name, description string) (Decoder[T], error)
}

// JSON returns a codec for a type that the program does not have: of a stream, for instance, whose producer has told
// the name and the [Description] of its codec. Values are JSON texts, the bytes are those of that codec, as are name
// and fingerprint.
//
// The JSON is that of encoding/json for a Go type with fields of these names, with these differences:
//
//   - a member of a union is an object with its tag as the only key: {"1": …},
//   - a map whose keys are neither strings nor integers is a list of pairs: [[key, value], …],
//   - a pointer to a pointer is in a list: null, [null] or [[value]]; so there is only one text for one value,
//   - floats that JSON does not have are "NaN", "+Inf" and "-Inf",
//   - what methods of a type or protobuf have written is Base64, but for url.URL and the types of net/netip, which are
//     their text if they have one,
//   - a JSON value without a further type, which "mosaik stream pub --format json" sends, is itself.
//
// Append returns an [ErrValue] that names the field, what it is and what the text has, see [FieldError]. Fields that are not in the text
// are zero. Decode takes at most a constant times the length of the input and of the description.
func JSON(name, description string) (Codec[json.RawMessage], error) {
	if name == "binary/1" && description == anyJSON {
		return jsonValues{}, nil
	}
	c := jsonCodec{name: name, description: description}
	switch name {
	case "postcard/1", "binary/1", "proto/1":
		root, err := parse(description)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrType, err)
		}
		c.root = root
		c.fingerprint = fingerprint(description)
	case "cbor/1":
	case "raw/1":
		c.root = &shape{kind: kBinary, min: 1}
	default:
		return nil, fmt.Errorf("%w: there is no JSON for what the codec %.40q writes", ErrType, name)
	}
	return c, nil
}

type jsonCodec struct {
	name, description string
	fingerprint       [32]byte
	root              *shape // nil for CBOR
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
	var out []byte
	switch {
	case c.root == nil:
		out, err = appendCBOR(dst, value)
	case c.name != "postcard/1": // a whole value has no length in front
		out, err = appendOpaque(dst, c.root, value, "")
	default:
		w := fromJSON{out: dst}
		err = w.value(c.root, value, "", MaxDepth)
		out = w.out
	}
	if err != nil {
		return dst, fmt.Errorf("%w: %w", ErrValue, err)
	}
	return out, nil
}

// Decode implements [Codec].
func (c jsonCodec) Decode(src []byte, v *json.RawMessage) error {
	w := toJSON{reader: reader{buf: src}, most: maxInflation*(len(src)+1) + 2*len(c.description)}
	var err error
	switch {
	case c.root == nil:
		*v, err = cborToJSON(src)
		return err
	case c.name != "postcard/1":
		w.pos = len(src)
		w.out = opaqueText(c.root, src)
	default:
		err = w.value(c.root, MaxDepth)
	}
	if err = w.finish(err); err != nil {
		return w.explain(c.description, err)
	}
	*v = w.out
	return nil
}

var errLongJSON = errors.New("the JSON would be too long for so short an input")

// jsonFloats are the floats that JSON does not have.
var jsonFloats = map[string]float64{"NaN": math.NaN(), "+Inf": math.Inf(1), "-Inf": math.Inf(-1)}
