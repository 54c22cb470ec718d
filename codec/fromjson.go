package codec

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
)

// fromJSON writes a JSON value as a shape says.
type fromJSON struct {
	out []byte
	key bool // within the key of a map
}

// value appends a value. The path leads to it from the root, for errors.
func (w *fromJSON) value(s *shape, v any, path string, depth int) (err error) {
	switch s.kind {
	case kBool:
		b, ok := v.(bool)
		if !ok {
			return s.wants(v, path)
		}
		w.out = append(w.out, 0)
		if b {
			w.out[len(w.out)-1] = 1
		}
		return nil
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		return w.integer(s, v, path)
	case kF32, kF32Key, kF64, kF64Key:
		return w.float(s, v, path)
	case kString:
		text, ok := v.(string)
		if !ok {
			return s.wants(v, path)
		}
		w.out = append(appendUvarint(w.out, uint64(len(text))), text...)
		return nil
	case kBinary, kProto:
		start := len(w.out)
		if w.out, err = appendOpaque(w.out, s, v, path); err == nil {
			w.out = prefix(w.out, start)
		}
		return err
	case kTime:
		text, _ := v.(string)
		t, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return s.wants(v, path)
		}
		w.out = appendTime(w.out, t)
		return nil
	case kBigInt:
		n, _ := v.(json.Number)
		x, ok := new(big.Int).SetString(n.String(), 10)
		if !ok {
			return s.wants(v, path)
		}
		w.out = appendBigInt(w.out, x)
		return nil
	case kBigRat:
		text, _ := v.(string)
		x, ok := new(big.Rat), len(text) <= maxRatBits && !strings.ContainsAny(text, "eEpP")
		if ok {
			_, ok = x.SetString(text)
		}
		if !ok {
			return s.wants(v, path)
		}
		w.out, err = appendBigRat(w.out, x)
		return err
	case kRaw, kArray:
		list, ok := v.([]any)
		if !ok || len(list) != s.len {
			return s.wants(v, path)
		}
		return w.list(s.elem, list, path, depth)
	case kStruct:
		return w.object(s, v, path, depth)
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		if v == nil {
			w.out = append(w.out, 0)
			return nil
		}
		if s.elem.kind == kOption {
			list, ok := v.([]any)
			if !ok || len(list) != 1 {
				return s.wants(v, path)
			}
			v = list[0]
		}
		w.out = append(w.out, 1)
		return w.value(s.elem, v, path, depth)
	case kSlice, kBytes:
		if text, ok := v.(string); ok && s.kind == kBytes && s.elem.kind == kU8 {
			raw, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return fieldError(path, "is to be Base64: %w", err)
			}
			w.out = append(appendUvarint(w.out, uint64(len(raw))), raw...)
			return nil
		}
		list, ok := v.([]any)
		if !ok && v != nil {
			return s.wants(v, path)
		}
		w.out = appendUvarint(w.out, uint64(len(list)))
		return w.list(s.elem, list, path, depth)
	case kMap:
		return w.mapping(s, v, path, depth)
	case kUnion:
		object, _ := v.(map[string]any)
		for tag, payload := range object {
			n, err := strconv.ParseUint(tag, 10, 32)
			c := s.caseOf(uint32(n))
			if len(object) != 1 || err != nil || c == nil {
				break
			}
			w.out = appendUvarint(w.out, n)
			return w.value(c.payload, payload, join(path, "("+tag+")"), depth)
		}
		var tags []string
		for _, c := range s.cases {
			tags = append(tags, strconv.Quote(strconv.FormatUint(uint64(c.tag), 10)))
		}
		return fieldError(path, "is to be an object with one of the keys %s, not %s", some(tags), brief(v))
	default:
		return fmt.Errorf("kind %d has no JSON", s.kind)
	}
}

func (w *fromJSON) list(elem *shape, list []any, path string, depth int) error {
	for i, v := range list {
		if err := w.value(elem, v, fmt.Sprintf("%s[%d]", path, i), depth); err != nil {
			return err
		}
	}
	return nil
}

func (w *fromJSON) object(s *shape, v any, path string, depth int) error {
	object, ok := v.(map[string]any)
	if !ok {
		return s.wants(v, path)
	}
	found := 0
	for _, f := range s.fields {
		at := join(path, f.name)
		part, there := object[f.name]
		if !there {
			if err := w.zero(f.shape, at); err != nil {
				return err
			}
			continue
		}
		found++
		if err := w.value(f.shape, part, at, depth); err != nil {
			return err
		}
	}
	if found == len(object) {
		return nil
	}
	for _, f := range s.fields {
		delete(object, f.name)
	}
	for name := range object {
		return &FieldError{join(path, name), fmt.Errorf("there is no field %.40q in %s; it has %s", name, subject(path), s.fieldNames())}
	}
	return nil
}

func (w *fromJSON) mapping(s *shape, v any, path string, depth int) error {
	var entries []mapEntry
	pairs, isList := v.([]any)
	object, isObject := v.(map[string]any)
	if v != nil && !(isList && !s.key.isText() || isObject && s.key.isText()) {
		return s.wants(v, path)
	}
	for text, value := range object {
		key := any(text)
		if s.key.isInteger() {
			key = json.Number(text)
		}
		pairs = append(pairs, []any{key, value})
	}
	w.out = appendUvarint(w.out, uint64(len(pairs)))
	for _, p := range pairs {
		pair, _ := p.([]any)
		if len(pair) != 2 {
			return fieldError(path, "is to be a list of pairs, not of %s", brief(p))
		}
		e, outer := mapEntry{key: len(w.out)}, w.key
		w.key = true
		err := w.value(s.key, pair[0], path+"[key]", depth)
		if w.key = outer; err != nil {
			return err
		}
		e.value = len(w.out)
		if err := w.value(s.elem, pair[1], fmt.Sprintf("%s[%v]", path, pair[0]), depth); err != nil {
			return err
		}
		e.end = len(w.out)
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil
	}
	m := mapScratch{entries: entries}
	if _, err := m.sort(w.out); err != nil {
		return &FieldError{path, fmt.Errorf("%s: %w", subject(path), err)}
	}
	return nil
}

func (w *fromJSON) integer(s *shape, v any, path string) error {
	text, ok := v.(json.Number)
	if !ok {
		return s.wants(v, path)
	}
	var n number
	if i, err := strconv.ParseInt(text.String(), 10, 64); err == nil {
		n = number{uint64(i), i < 0}
	} else if n.bits, err = strconv.ParseUint(text.String(), 10, 64); err != nil {
		return s.wants(v, path)
	}
	if !n.in(s.kind) {
		return s.wants(v, path)
	}
	w.out = appendNumber(w.out, s.kind, n)
	return nil
}

func (w *fromJSON) float(s *shape, v any, path string) error {
	var f float64
	switch v := v.(type) {
	case string:
		var ok bool
		if f, ok = jsonFloats[v]; !ok {
			return s.wants(v, path)
		}
	case json.Number:
		var err error
		if f, err = strconv.ParseFloat(v.String(), s.min*8); err != nil {
			return s.wants(v, path)
		}
	default:
		return s.wants(v, path)
	}
	if w.key {
		var err error
		w.out, err = appendFloatKey(w.out, f, s.min)
		return err
	}
	w.out = appendFloat(w.out, f, s.min)
	return nil
}

// zero appends the zero value of a field that is not in the text.
func (w *fromJSON) zero(s *shape, path string) error {
	switch s.kind {
	case kStruct:
		for _, f := range s.fields {
			if err := w.zero(f.shape, join(path, f.name)); err != nil {
				return err
			}
		}
	case kArray:
		for range s.len {
			if err := w.zero(s.elem, path); err != nil || s.elem.min == 0 {
				return err
			}
		}
	case kUnion:
		return fieldError(path, "is missing")
	case kBinary:
		v := standardText(s)
		if v == nil {
			return fieldError(path, "is missing")
		}
		start := len(w.out)
		var err error
		w.out, err = appendOwn(w.out, v)
		w.out = prefix(w.out, start)
		return err
	case kTime:
		w.out = appendTime(w.out, time.Time{})
	case kBigRat:
		w.out, _ = appendBigRat(w.out, new(big.Rat))
	default:
		w.out = append(w.out, make([]byte, s.min)...)
	}
	return nil
}

// appendOpaque appends the bytes that a type's own methods would write.
func appendOpaque(dst []byte, s *shape, v any, path string) ([]byte, error) {
	text, ok := v.(string)
	if !ok {
		return dst, s.wants(v, path)
	}
	raw, err := base64.StdEncoding.DecodeString(text)
	if standardText(s) == nil {
		if err != nil {
			return dst, fieldError(path, "is to be Base64: %w", err)
		}
		return append(dst, raw...), nil
	}
	fromText, errText := fromText(s, text)
	switch {
	case errText == nil:
		return append(dst, fromText...), nil
	case err == nil && standardText(s).UnmarshalBinary(raw) == nil: // a value without a text, such as an invalid address with a port
		return append(dst, raw...), nil
	default:
		return dst, fieldError(path, "is to be %s: %w", s.name, errText)
	}
}

// fromText returns the bytes of a value of a standard type, given its text.
func fromText(s *shape, text string) ([]byte, error) {
	x := standardText(s)
	read := x.UnmarshalBinary // of a URL that is its text
	if t, ok := x.(encoding.TextUnmarshaler); ok {
		read = t.UnmarshalText
	}
	if err := read([]byte(text)); err != nil {
		return nil, err
	}
	return appendOwn(nil, x)
}

// appendCBOR encodes a JSON value with the closest types.
func appendCBOR(dst []byte, v any) ([]byte, error) {
	var b bytes.Buffer
	err := marshalCBORTo(&b, numbers(v))
	return append(dst, b.Bytes()...), err
}

// numbers replaces numbers in digits by integers, where they are some, or floats.
func numbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if i, err := strconv.ParseInt(v.String(), 10, 64); err == nil {
			return i
		}
		if u, err := strconv.ParseUint(v.String(), 10, 64); err == nil {
			return u
		}
		f, _ := v.Float64()
		return f
	case map[string]any:
		for name := range v {
			v[name] = numbers(v[name])
		}
	case []any:
		for i := range v {
			v[i] = numbers(v[i])
		}
	}
	return v
}

// wants says what a value is to be and what it is.
func (s *shape) wants(v any, path string) error {
	want := s.words()
	if s.kind == kStruct && len(s.fields) > 0 {
		want = "an object with " + s.fieldNames()
	}
	return fieldError(path, "is to be %s, not %s", want, brief(v))
}

// brief returns the beginning of a JSON value.
func brief(v any) string {
	switch v := v.(type) {
	case map[string]any:
		return "an object"
	case []any:
		return "a list of " + strconv.Itoa(len(v))
	case string:
		return fmt.Sprintf("%.40q", v)
	case nil:
		return "null"
	default:
		return fmt.Sprintf("%.40v", v)
	}
}

func (s *shape) fieldNames() string {
	names := make([]string, len(s.fields))
	for i, f := range s.fields {
		names[i] = f.name
	}
	return some(names)
}

// some lists the first of many names.
func some(names []string) string {
	const most = 12
	if len(names) > most {
		names = append(slices.Clone(names[:most]), "…")
	}
	return strings.Join(names, ", ")
}
