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

	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// fromJSON encodes a parsed JSON value as postcard, according to a shape.
type fromJSON struct {
	out []byte
	// key is true while a map key is encoded.
	key bool
	// lenient selects the rules of LenientJSON.
	lenient bool
}

// value appends the encoding of v. path is the location of v, for error messages.
func (fj *fromJSON) value(s *shape, v any, path string, depth int) (err error) {
	if v == nil && fj.lenient {
		return fj.appendZero(s, path)
	}
	switch s.kind {
	case kBool:
		b, ok := v.(bool)
		if !ok {
			return s.mismatchError(v, path)
		}
		fj.out = append(fj.out, 0)
		if b {
			fj.out[len(fj.out)-1] = 1
		}
		return nil
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		return fj.appendInteger(s, v, path)
	case kF32, kF32Key, kF64, kF64Key:
		return fj.appendFloat(s, v, path)
	case kString:
		text, ok := v.(string)
		if !ok {
			return s.mismatchError(v, path)
		}
		fj.out = append(appendUvarint(fj.out, uint64(len(text))), text...)
		return nil
	case kBinary, kProto:
		start := len(fj.out)
		if fj.out, err = appendOpaque(fj.out, s, v, path); err == nil {
			fj.out = insertLength(fj.out, start)
		}
		return err
	case kTime:
		text, _ := v.(string)
		t, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return s.mismatchError(v, path)
		}
		fj.out = appendTime(fj.out, t)
		return nil
	case kBigInt:
		n, _ := v.(json.Number)
		x, ok := new(big.Int).SetString(n.String(), 10)
		if !ok {
			return s.mismatchError(v, path)
		}
		fj.out = appendBigInt(fj.out, x)
		return nil
	case kBigRat:
		text, _ := v.(string)
		x, ok := new(big.Rat), len(text) <= maxRatBits && !strings.ContainsAny(text, "eEpP")
		if ok {
			_, ok = x.SetString(text)
		}
		if !ok {
			return s.mismatchError(v, path)
		}
		fj.out, err = appendBigRat(fj.out, x)
		return err
	case kRaw, kArray:
		list, ok := v.([]any)
		if !ok || len(list) != s.len {
			return s.mismatchError(v, path)
		}
		return fj.appendElems(s.elem, list, path, depth)
	case kStruct:
		return fj.appendStruct(s, v, path, depth)
	}
	if depth == 0 {
		return errDepth
	}
	depth--
	switch s.kind {
	case kOption:
		if v == nil {
			fj.out = append(fj.out, 0)
			return nil
		}
		if s.elem.kind == kOption {
			list, ok := v.([]any)
			if !ok || len(list) != 1 {
				return s.mismatchError(v, path)
			}
			v = list[0]
		}
		fj.out = append(fj.out, 1)
		return fj.value(s.elem, v, path, depth)
	case kSlice, kBytes:
		if text, ok := v.(string); ok && s.kind == kBytes && s.elem.kind == kU8 {
			raw, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return fieldError(path, "must be Base64: %w", err)
			}
			fj.out = append(appendUvarint(fj.out, uint64(len(raw))), raw...)
			return nil
		}
		list, ok := v.([]any)
		if !ok && v != nil {
			return s.mismatchError(v, path)
		}
		fj.out = appendUvarint(fj.out, uint64(len(list)))
		return fj.appendElems(s.elem, list, path, depth)
	case kMap:
		return fj.appendMap(s, v, path, depth)
	case kUnion:
		object, _ := v.(map[string]any)
		for tag, payload := range object {
			n, err := strconv.ParseUint(tag, 10, 32)
			c := s.caseOf(uint32(n))
			if len(object) != 1 || err != nil || c == nil {
				break
			}
			fj.out = appendUvarint(fj.out, n)
			return fj.value(c.payload, payload, joinPath(path, "("+tag+")"), depth)
		}
		var tags []string
		for _, c := range s.cases {
			tags = append(tags, strconv.Quote(strconv.FormatUint(uint64(c.tag), 10)))
		}
		return fieldError(path, "must be an object with one of the keys %s, not %s", joinNames(tags), summarize(v))
	default:
		return fmt.Errorf("kind %d has no JSON form", s.kind)
	}
}

func (fj *fromJSON) appendElems(elem *shape, list []any, path string, depth int) error {
	for i, v := range list {
		if err := fj.value(elem, v, fmt.Sprintf("%s[%d]", path, i), depth); err != nil {
			return err
		}
	}
	return nil
}

func (fj *fromJSON) appendStruct(s *shape, v any, path string, depth int) error {
	object, ok := v.(map[string]any)
	if !ok {
		return s.mismatchError(v, path)
	}
	found := 0
	for _, f := range s.fields {
		at := joinPath(path, f.name)
		name := f.name
		if fj.lenient {
			name, _ = jsonvalue.FindMember(object, f.name, s.hasField)
		}
		part, present := object[name]
		if !present {
			if err := fj.appendZero(f.shape, at); err != nil {
				return err
			}
			continue
		}
		found++
		if err := fj.value(f.shape, part, at, depth); err != nil {
			return err
		}
	}
	if found == len(object) || fj.lenient && (found > 0 || path != "" || len(s.fields) == 0) {
		return nil
	}
	for _, f := range s.fields {
		delete(object, f.name)
	}
	for name := range object {
		return &FieldError{joinPath(path, name), fmt.Errorf("unknown field %.40q in %s; valid fields are %s", name, subject(path), s.fieldNames())}
	}
	return nil
}

func (fj *fromJSON) appendMap(s *shape, v any, path string, depth int) error {
	var entries []mapEntry
	pairs, isList := v.([]any)
	object, isObject := v.(map[string]any)
	if v != nil && !(isList && !s.key.isObjectKey() || isObject && s.key.isObjectKey()) {
		return s.mismatchError(v, path)
	}
	for text, value := range object {
		key := any(text)
		if s.key.isInteger() {
			key = json.Number(text)
		}
		pairs = append(pairs, []any{key, value})
	}
	fj.out = appendUvarint(fj.out, uint64(len(pairs)))
	for _, p := range pairs {
		pair, _ := p.([]any)
		if len(pair) != 2 {
			return fieldError(path, "must be a list of pairs, but contains %s", summarize(p))
		}
		e, outer := mapEntry{key: len(fj.out)}, fj.key
		fj.key = true
		err := fj.value(s.key, pair[0], path+"[key]", depth)
		if fj.key = outer; err != nil {
			return err
		}
		e.value = len(fj.out)
		if err := fj.value(s.elem, pair[1], fmt.Sprintf("%s[%v]", path, pair[0]), depth); err != nil {
			return err
		}
		e.end = len(fj.out)
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil
	}
	m := mapScratch{entries: entries}
	if _, err := m.sort(fj.out); err != nil {
		return &FieldError{path, fmt.Errorf("%s: %w", subject(path), err)}
	}
	return nil
}

func (fj *fromJSON) appendInteger(s *shape, v any, path string) error {
	text, ok := v.(json.Number)
	if !ok {
		return s.mismatchError(v, path)
	}
	var n number
	if i, err := strconv.ParseInt(text.String(), 10, 64); err == nil {
		n = number{uint64(i), i < 0}
	} else if n.bits, err = strconv.ParseUint(text.String(), 10, 64); err != nil {
		return s.mismatchError(v, path)
	}
	if !n.fits(s.kind) {
		return s.mismatchError(v, path)
	}
	fj.out = appendNumber(fj.out, s.kind, n)
	return nil
}

func (fj *fromJSON) appendFloat(s *shape, v any, path string) error {
	var f float64
	switch v := v.(type) {
	case string:
		var ok bool
		if f, ok = jsonFloats[v]; !ok {
			return s.mismatchError(v, path)
		}
	case json.Number:
		var err error
		if f, err = strconv.ParseFloat(v.String(), s.min*8); err != nil {
			return s.mismatchError(v, path)
		}
	default:
		return s.mismatchError(v, path)
	}
	if fj.key {
		var err error
		fj.out, err = appendFloatKey(fj.out, f, s.min)
		return err
	}
	fj.out = appendFloat(fj.out, f, s.min)
	return nil
}

// appendZero appends the zero value of a field that is missing from the JSON input.
func (fj *fromJSON) appendZero(s *shape, path string) error {
	switch s.kind {
	case kStruct:
		for _, f := range s.fields {
			if err := fj.appendZero(f.shape, joinPath(path, f.name)); err != nil {
				return err
			}
		}
	case kArray:
		for range s.len {
			if err := fj.appendZero(s.elem, path); err != nil || s.elem.min == 0 {
				return err
			}
		}
	case kUnion:
		return fieldError(path, "is missing")
	case kBinary:
		v := newStandardValue(s)
		if v == nil {
			return fieldError(path, "is missing")
		}
		start := len(fj.out)
		var err error
		fj.out, err = appendWithMethod(fj.out, v)
		fj.out = insertLength(fj.out, start)
		return err
	case kTime:
		fj.out = appendTime(fj.out, time.Time{})
	case kBigRat:
		fj.out, _ = appendBigRat(fj.out, new(big.Rat))
	default:
		fj.out = append(fj.out, make([]byte, s.min)...)
	}
	return nil
}

// appendOpaque appends the bytes that the binary methods of the type would write for v.
func appendOpaque(dst []byte, s *shape, v any, path string) ([]byte, error) {
	text, ok := v.(string)
	if !ok {
		return dst, s.mismatchError(v, path)
	}
	raw, err := base64.StdEncoding.DecodeString(text)
	if newStandardValue(s) == nil {
		if err != nil {
			return dst, fieldError(path, "must be Base64: %w", err)
		}
		return append(dst, raw...), nil
	}
	binary, errText := binaryFromText(s, text)
	switch {
	case errText == nil:
		return append(dst, binary...), nil
	// The value has no text form, like an invalid address with a port.
	case err == nil && newStandardValue(s).UnmarshalBinary(raw) == nil:
		return append(dst, raw...), nil
	default:
		return dst, fieldError(path, "must be %s: %w", s.name, errText)
	}
}

// binaryFromText converts the text form of a standard library value to its binary form.
func binaryFromText(s *shape, text string) ([]byte, error) {
	x := newStandardValue(s)
	read := x.UnmarshalBinary // The binary form of a URL is its text form.
	if t, ok := x.(encoding.TextUnmarshaler); ok {
		read = t.UnmarshalText
	}
	if err := read([]byte(text)); err != nil {
		return nil, err
	}
	return appendWithMethod(nil, x)
}

// appendCBOR encodes a parsed JSON value as the closest CBOR types.
func appendCBOR(dst []byte, v any) ([]byte, error) {
	var b bytes.Buffer
	err := marshalCBORTo(&b, convertNumbers(v))
	return append(dst, b.Bytes()...), err
}

// convertNumbers replaces each json.Number in v with an integer if possible, and with a float otherwise.
func convertNumbers(v any) any {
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
			v[name] = convertNumbers(v[name])
		}
	case []any:
		for i := range v {
			v[i] = convertNumbers(v[i])
		}
	}
	return v
}

// mismatchError returns the error for a JSON value v that does not match s.
func (s *shape) mismatchError(v any, path string) error {
	want := s.goSyntax()
	if s.kind == kStruct && len(s.fields) > 0 {
		want = "an object with the fields " + s.fieldNames()
	}
	return fieldError(path, "must be %s, not %s", want, summarize(v))
}

// summarize returns a short description of a JSON value, for error messages.
func summarize(v any) string {
	switch v := v.(type) {
	case map[string]any:
		return "an object"
	case []any:
		return "a list of length " + strconv.Itoa(len(v))
	case string:
		return fmt.Sprintf("%.40q", v)
	case nil:
		return "null"
	default:
		return fmt.Sprintf("%.40v", v)
	}
}

func (s *shape) hasField(name string) bool {
	return slices.ContainsFunc(s.fields, func(f field) bool { return f.name == name })
}

func (s *shape) fieldNames() string {
	names := make([]string, len(s.fields))
	for i, f := range s.fields {
		names[i] = f.name
	}
	return joinNames(names)
}

// joinNames joins names with commas, and truncates a long list.
func joinNames(names []string) string {
	const maxNames = 12
	if len(names) > maxNames {
		names = append(slices.Clone(names[:maxNames]), "…")
	}
	return strings.Join(names, ", ")
}
