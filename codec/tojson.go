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
)

// toJSON reads an encoded value and writes it as JSON.
type toJSON struct {
	reader
	out []byte
	// maxLen is the maximum length of out.
	maxLen int
}

func (w *toJSON) write(text string) { w.out = append(w.out, text...) }

func (w *toJSON) value(s *shape, depth int) error {
	if len(w.out) > w.maxLen {
		return errJSONSize
	}
	switch s.kind {
	case kBool:
		b, err := w.readFlag(errBool)
		w.out = strconv.AppendBool(w.out, b)
		return err
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		n, err := w.readNumber(s.kind)
		w.write(n.decimal())
		return err
	case kF32, kF32Key, kF64, kF64Key:
		return w.writeFloat(s.min * 8)
	case kString, kBytes, kBinary, kProto:
		if s.kind == kBytes && s.elem.kind == kI8 {
			return w.writeSlice(s, depth)
		}
		raw, err := w.readBlob(s)
		switch {
		case err != nil:
			return err
		case s.kind == kString:
			w.out = appendQuoted(w.out, string(raw))
		default:
			w.out = append(w.out, opaqueJSON(s, raw)...)
		}
		return nil
	case kRaw, kArray:
		return w.writeElems(s.elem, s.len, depth)
	case kTime:
		t, err := w.readTime()
		w.out = append(t.AppendFormat(append(w.out, '"'), time.RFC3339Nano), '"')
		return err
	case kBigInt:
		var x big.Int
		err := w.readBigInt(&x)
		w.out = x.Append(w.out, 10)
		return err
	case kBigRat:
		var x big.Rat
		err := w.readBigRat(&x)
		w.out = appendQuoted(w.out, x.RatString())
		return err
	case kStruct:
		w.write("{")
		for i, f := range s.fields {
			if i > 0 {
				w.write(",")
			}
			w.out = append(appendQuoted(w.out, f.name), ':')
			if err := w.value(f.shape, depth); err != nil {
				return err
			}
		}
		w.write("}")
		return nil
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		present, err := w.readFlag(errOption)
		if err != nil || !present {
			w.write("null")
			return err
		}
		if s.elem.kind != kOption {
			return w.value(s.elem, depth)
		}
		w.write("[")
		err = w.value(s.elem, depth)
		w.write("]")
		return err
	case kSlice:
		return w.writeSlice(s, depth)
	case kMap:
		return w.writeMap(s, depth)
	case kUnion:
		c, err := w.readMember(s)
		if err != nil {
			return err
		}
		w.write(fmt.Sprintf(`{"%d":`, c.tag))
		err = w.value(c.payload, depth)
		w.write("}")
		return err
	default:
		return fmt.Errorf("kind %d has no JSON form", s.kind)
	}
}

func (w *toJSON) writeSlice(s *shape, depth int) error {
	n, err := w.readCount(s.elem.min)
	if err != nil {
		return err
	}
	return w.writeElems(s.elem, n, depth)
}

func (w *toJSON) writeElems(elem *shape, n, depth int) error {
	w.write("[")
	for i := range n {
		if i > 0 {
			w.write(",")
		}
		if err := w.value(elem, depth); err != nil {
			return err
		}
	}
	w.write("]")
	return nil
}

func (w *toJSON) writeMap(s *shape, depth int) error {
	n, err := w.readMapLen(s)
	if err != nil {
		return err
	}
	brackets, entry, between := "{}", "", ":"
	if !s.key.isObjectKey() {
		brackets, entry, between = "[]", "[]", ","
	}
	w.write(brackets[:1])
	for i := range n {
		if i > 0 {
			w.write(",")
		}
		w.write(entry[:len(entry)/2])
		quote := s.key.isInteger()
		if quote {
			w.write(`"`)
		}
		if err := w.value(s.key, depth); err != nil {
			return err
		}
		if quote {
			w.write(`"`)
		}
		w.write(between)
		if err := w.value(s.elem, depth); err != nil {
			return err
		}
		w.write(entry[len(entry)/2:])
	}
	w.write(brackets[1:])
	return nil
}

// isObjectKey reports whether map keys of shape s can be the keys of a JSON object.
func (s *shape) isObjectKey() bool { return s.kind == kString || s.isInteger() }

func (w *toJSON) writeFloat(bits int) error {
	f, err := w.readFloat(bits / 8)
	if err != nil {
		return err
	}
	switch {
	case math.IsNaN(f):
		w.write(`"NaN"`)
	case math.IsInf(f, 0):
		w.write(fmt.Sprintf(`"%+v"`, f))
	default:
		format := byte('f')
		if a := math.Abs(f); a != 0 && (a < 1e-6 || a >= 1e21) {
			format = 'e'
		}
		w.out = strconv.AppendFloat(w.out, f, format, -1, bits)
	}
	return nil
}

// opaqueJSON returns the JSON for a protobuf message or for the output of binary methods.
func opaqueJSON(s *shape, raw []byte) []byte {
	if v := newStandardValue(s); v != nil && v.UnmarshalBinary(raw) == nil {
		text := fmt.Sprint(v)
		if t, ok := v.(encoding.TextMarshaler); ok {
			short, _ := t.MarshalText()
			text = string(short)
		}
		if again, err := binaryFromText(s, text); err == nil && bytes.Equal(again, raw) {
			return appendQuoted(nil, text)
		}
	}
	return appendQuoted(nil, base64.StdEncoding.EncodeToString(raw))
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

// appendQuoted appends a JSON string.
func appendQuoted(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for i := range len(s) {
		switch b := s[i]; {
		case b == '"' || b == '\\':
			dst = append(dst, '\\', b)
		case b == '\n':
			dst = append(dst, '\\', 'n')
		case b < ' ' || b == 0x7f:
			dst = fmt.Appendf(dst, `\u%04x`, b)
		default:
			dst = append(dst, b)
		}
	}
	return append(dst, '"')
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
	case cbor.Tag:
		return toJSONTypes(v.Content)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprintf("%+v", v)
		}
	}
	return v
}
