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

// toJSON reads a value and writes it as JSON.
type toJSON struct {
	reader
	out  []byte
	most int // bytes of out
}

func (w *toJSON) put(text string) { w.out = append(w.out, text...) }

func (w *toJSON) value(s *shape, depth int) error {
	if len(w.out) > w.most {
		return errLongJSON
	}
	switch s.kind {
	case kBool:
		b, err := w.flag(errBool)
		w.out = strconv.AppendBool(w.out, b)
		return err
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		n, err := w.number(s.kind)
		w.put(n.text())
		return err
	case kF32, kF32Key, kF64, kF64Key:
		return w.float(s.min * 8)
	case kString, kBytes, kBinary, kProto:
		if s.kind == kBytes && s.elem.kind == kI8 {
			return w.list(s, depth)
		}
		raw, err := w.readBlob(s)
		switch {
		case err != nil:
			return err
		case s.kind == kString:
			w.out = appendQuoted(w.out, string(raw))
		default:
			w.out = append(w.out, opaqueText(s, raw)...)
		}
		return nil
	case kRaw, kArray:
		return w.elems(s.elem, s.len, depth)
	case kTime:
		t, err := w.time()
		w.out = append(t.AppendFormat(append(w.out, '"'), time.RFC3339Nano), '"')
		return err
	case kBigInt:
		var x big.Int
		err := w.bigInt(&x)
		w.out = x.Append(w.out, 10)
		return err
	case kBigRat:
		var x big.Rat
		err := w.bigRat(&x)
		w.out = appendQuoted(w.out, x.RatString())
		return err
	case kStruct:
		w.put("{")
		for i, f := range s.fields {
			if i > 0 {
				w.put(",")
			}
			w.out = append(appendQuoted(w.out, f.name), ':')
			if err := w.value(f.shape, depth); err != nil {
				return err
			}
		}
		w.put("}")
		return nil
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		present, err := w.flag(errOption)
		if err != nil || !present {
			w.put("null")
			return err
		}
		if s.elem.kind != kOption {
			return w.value(s.elem, depth)
		}
		w.put("[")
		err = w.value(s.elem, depth)
		w.put("]")
		return err
	case kSlice:
		return w.list(s, depth)
	case kMap:
		return w.mapping(s, depth)
	case kUnion:
		c, err := w.member(s)
		if err != nil {
			return err
		}
		w.put(fmt.Sprintf(`{"%d":`, c.tag))
		err = w.value(c.payload, depth)
		w.put("}")
		return err
	default:
		return fmt.Errorf("kind %d has no JSON", s.kind)
	}
}

func (w *toJSON) list(s *shape, depth int) error {
	n, err := w.count(s.elem.min)
	if err != nil {
		return err
	}
	return w.elems(s.elem, n, depth)
}

func (w *toJSON) elems(elem *shape, n, depth int) error {
	w.put("[")
	for i := range n {
		if i > 0 {
			w.put(",")
		}
		if err := w.value(elem, depth); err != nil {
			return err
		}
	}
	w.put("]")
	return nil
}

func (w *toJSON) mapping(s *shape, depth int) error {
	n, err := w.mapLen(s)
	if err != nil {
		return err
	}
	brackets, entry, between := "{}", "", ":"
	if !s.key.isText() {
		brackets, entry, between = "[]", "[]", ","
	}
	w.put(brackets[:1])
	for i := range n {
		if i > 0 {
			w.put(",")
		}
		w.put(entry[:len(entry)/2])
		quote := s.key.isInteger()
		if quote {
			w.put(`"`)
		}
		if err := w.value(s.key, depth); err != nil {
			return err
		}
		if quote {
			w.put(`"`)
		}
		w.put(between)
		if err := w.value(s.elem, depth); err != nil {
			return err
		}
		w.put(entry[len(entry)/2:])
	}
	w.put(brackets[1:])
	return nil
}

// isText reports whether keys of that shape are those of a JSON object.
func (s *shape) isText() bool { return s.kind == kString || s.isInteger() }

func (w *toJSON) float(bits int) error {
	f, err := w.readFloat(bits / 8)
	if err != nil {
		return err
	}
	switch {
	case math.IsNaN(f):
		w.put(`"NaN"`)
	case math.IsInf(f, 0):
		w.put(fmt.Sprintf(`"%+v"`, f))
	default:
		format := byte('f')
		if a := math.Abs(f); a != 0 && (a < 1e-6 || a >= 1e21) {
			format = 'e'
		}
		w.out = strconv.AppendFloat(w.out, f, format, -1, bits)
	}
	return nil
}

// opaqueText returns the JSON for bytes that a type's own methods have written.
func opaqueText(s *shape, raw []byte) []byte {
	if v := standardText(s); v != nil && v.UnmarshalBinary(raw) == nil {
		text := fmt.Sprint(v)
		if t, ok := v.(encoding.TextMarshaler); ok {
			short, _ := t.MarshalText()
			text = string(short)
		}
		if again, err := fromText(s, text); err == nil && bytes.Equal(again, raw) {
			return appendQuoted(nil, text)
		}
	}
	return appendQuoted(nil, base64.StdEncoding.EncodeToString(raw))
}

// standardText returns a variable of a standard type whose text says all, or nil.
func standardText(s *shape) encoding.BinaryUnmarshaler {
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
	out, err := json.Marshal(plain(v))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return out, nil
}

// plain turns what CBOR has and JSON has not into what is closest.
func plain(v any) any {
	switch v := v.(type) {
	case map[any]any:
		out := make(map[string]any, len(v))
		for key, value := range v {
			out[fmt.Sprint(key)] = plain(value)
		}
		return out
	case []any:
		for i := range v {
			v[i] = plain(v[i])
		}
		return v
	case cbor.Tag:
		return plain(v.Content)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprintf("%+v", v)
		}
	}
	return v
}
