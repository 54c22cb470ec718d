package codec

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// toJSON reads an encoded value and writes it as JSON.
type toJSON struct {
	reader
	out []byte
	// maxLen is the maximum length of out.
	maxLen int
	// bare is set if the Base64 of opaque values has no prefix.
	bare bool
}

func (tj *toJSON) write(text string) { tj.out = append(tj.out, text...) }

func (tj *toJSON) value(s *shape, depth int) error {
	if len(tj.out) > tj.maxLen {
		return errJSONSize
	}
	switch s.kind {
	case kBool:
		b, err := tj.readFlag(errBool)
		tj.out = strconv.AppendBool(tj.out, b)
		return err
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		n, err := tj.readNumber(s.kind)
		tj.write(n.decimal())
		return err
	case kF32, kF32Key, kF64, kF64Key:
		return tj.writeFloat(s.min * 8)
	case kString, kBytes, kBinary, kProto:
		if s.kind == kBytes && s.elem.kind == kI8 {
			return tj.writeSlice(s, depth)
		}
		raw, err := tj.readBlob(s)
		switch {
		case err != nil:
			return err
		case s.kind == kString:
			tj.out = jsonvalue.AppendString(tj.out, string(raw))
		default:
			tj.writeBytes(s, raw)
		}
		return nil
	case kRaw, kArray:
		return tj.writeElems(s.elem, s.len, depth)
	case kTime:
		t, err := tj.readTime()
		tj.out = append(t.AppendFormat(append(tj.out, '"'), time.RFC3339Nano), '"')
		return err
	case kBigInt:
		var x big.Int
		err := tj.readBigInt(&x)
		tj.out = x.Append(tj.out, 10)
		return err
	case kBigRat:
		var x big.Rat
		err := tj.readBigRat(&x)
		tj.out = jsonvalue.AppendString(tj.out, x.RatString())
		return err
	case kStruct:
		tj.write("{")
		for i, f := range s.fields {
			if i > 0 {
				tj.write(",")
			}
			tj.out = append(jsonvalue.AppendString(tj.out, f.name), ':')
			if err := tj.value(f.shape, depth); err != nil {
				return err
			}
		}
		tj.write("}")
		return nil
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		present, err := tj.readFlag(errOption)
		if err != nil || !present {
			tj.write("null")
			return err
		}
		if s.elem.kind != kOption {
			return tj.value(s.elem, depth)
		}
		tj.write("[")
		err = tj.value(s.elem, depth)
		tj.write("]")
		return err
	case kSlice:
		return tj.writeSlice(s, depth)
	case kMap:
		return tj.writeMap(s, depth)
	case kUnion:
		c, err := tj.readMember(s)
		if err != nil {
			return err
		}
		tj.write(fmt.Sprintf(`{"%d":`, c.tag))
		err = tj.value(c.payload, depth)
		tj.write("}")
		return err
	default:
		return fmt.Errorf("kind %d has no JSON form", s.kind)
	}
}

func (tj *toJSON) writeSlice(s *shape, depth int) error {
	n, err := tj.readCount(s.elem.min)
	if err != nil {
		return err
	}
	return tj.writeElems(s.elem, n, depth)
}

func (tj *toJSON) writeElems(elem *shape, n, depth int) error {
	tj.write("[")
	for i := range n {
		if i > 0 {
			tj.write(",")
		}
		if err := tj.value(elem, depth); err != nil {
			return err
		}
	}
	tj.write("]")
	return nil
}

func (tj *toJSON) writeMap(s *shape, depth int) error {
	n, err := tj.readMapLen(s)
	if err != nil {
		return err
	}
	brackets, entry, between := "{}", "", ":"
	if !s.key.isObjectKey() {
		brackets, entry, between = "[]", "[]", ","
	}
	tj.write(brackets[:1])
	for i := range n {
		if i > 0 {
			tj.write(",")
		}
		tj.write(entry[:len(entry)/2])
		quote := s.key.isInteger()
		if quote {
			tj.write(`"`)
		}
		if err := tj.value(s.key, depth); err != nil {
			return err
		}
		if quote {
			tj.write(`"`)
		}
		tj.write(between)
		if err := tj.value(s.elem, depth); err != nil {
			return err
		}
		tj.write(entry[len(entry)/2:])
	}
	tj.write(brackets[1:])
	return nil
}

// isObjectKey reports whether map keys of shape s can be the keys of a JSON object.
func (s *shape) isObjectKey() bool { return s.kind == kString || s.isInteger() }

func (tj *toJSON) writeFloat(bits int) error {
	f, err := tj.readFloat(bits / 8)
	if err != nil {
		return err
	}
	switch {
	case math.IsNaN(f):
		tj.write(`"NaN"`)
	case math.IsInf(f, 0):
		tj.write(fmt.Sprintf(`"%+v"`, f))
	default:
		format := byte('f')
		if a := math.Abs(f); a != 0 && (a < 1e-6 || a >= 1e21) {
			format = 'e'
		}
		tj.out = strconv.AppendFloat(tj.out, f, format, -1, bits)
	}
	return nil
}

// writeBytes writes a byte slice, a protobuf message, or the output of binary methods or of a registered codec.
func (tj *toJSON) writeBytes(s *shape, raw []byte) {
	if v := newStandardValue(s); v != nil && v.UnmarshalBinary(raw) == nil {
		text := fmt.Sprint(v)
		if t, ok := v.(encoding.TextMarshaler); ok {
			short, _ := t.MarshalText()
			text = string(short)
		}
		if again, err := binaryFromText(s, text); err == nil && bytes.Equal(again, raw) {
			tj.out = jsonvalue.AppendString(tj.out, text)
			return
		}
	}
	tj.write(`"`)
	if !tj.bare && (s.kind != kBytes || s.rawJSON && !isRawJSON(raw)) {
		tj.write(jsonvalue.OpaquePrefix)
	}
	tj.out = append(base64.StdEncoding.AppendEncode(tj.out, raw), '"')
}

// newStandardValue returns a new value of the type of s if that is a standard library type with a text form. Otherwise
// it returns nil.
func newStandardValue(s *shape) encoding.BinaryUnmarshaler {
	if s.kind != kBinary {
		return nil
	}
	switch s.name {
	case "url.URL":
		return new(url.URL)
	case "netip.Addr":
		return new(netip.Addr)
	case "netip.AddrPort":
		return new(netip.AddrPort)
	case "netip.Prefix":
		return new(netip.Prefix)
	}
	return nil
}

func cborToJSON(src []byte) (json.RawMessage, error) {
	var v any
	if err := unmarshalCBORFrom(src, &v); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	out, err := json.Marshal(toJSONTypes(v))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return out, nil
}

// toJSONTypes replaces the decoded CBOR values that JSON cannot represent with the closest JSON values.
func toJSONTypes(v any) any {
	switch v := v.(type) {
	case map[any]any:
		out := make(map[string]any, len(v))
		for key, value := range v {
			out[fmt.Sprint(key)] = toJSONTypes(value)
		}
		return out
	case []any:
		for i := range v {
			v[i] = toJSONTypes(v[i])
		}
		return v
	case big.Int:
		return &v // Only the pointer implements json.Marshaler.
	case cbor.Tag:
		return toJSONTypes(v.Content)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprintf("%+v", v)
		}
	}
	return v
}
