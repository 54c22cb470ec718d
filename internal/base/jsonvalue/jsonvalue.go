// Package jsonvalue implements the values of collections that hold any JSON: their canonical form, equality, addition
// and merging.
//
// The canonical form does not depend on the library that wrote the text:
//
//   - There is no white space, and the members of an object are sorted by the bytes of their names.
//   - A string escapes only quotes, backslashes and control characters.
//   - An integer literal keeps all its digits. Any other number keeps its exact decimal value. It becomes an integer
//     literal if it is an integer below 2^53, and has an exponent if it is a larger integer. Zero has no sign.
//
// The replicas store the canonical form and compute sums in it, so it must not change.
package jsonvalue

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// The codec name, the description and the type string of JSON values. Streams use the same type for untyped JSON.
const (
	Codec       = "binary/1"
	Description = "binary(stream.document)"
	Type        = Codec + " " + Description
)

// Limits of a value. They stay below the defaults of common JSON libraries, so that every client can read every value.
const (
	MaxDepth  = 100  // nesting of arrays and objects
	MaxDigits = 1000 // digits of a number
)

// equal compares two results of Parse.
func equal(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, equal)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equal)
	case json.Number:
		b, ok := b.(json.Number)
		return ok && (a == b || decimalOf(string(a)) == decimalOf(string(b)))
	default:
		return a == b
	}
}

// Append appends the canonical form of a result of [Parse], in which a canonical Raw may replace any value.
func Append(dst []byte, v any) []byte {
	switch v := v.(type) {
	case map[string]any:
		dst = append(dst, '{')
		for i, name := range slices.Sorted(maps.Keys(v)) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = Append(append(AppendString(dst, name), ':'), v[name])
		}
		return append(dst, '}')
	case []any:
		dst = append(dst, '[')
		for i, x := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = Append(dst, x)
		}
		return append(dst, ']')
	case string:
		return AppendString(dst, v)
	case json.Number:
		return append(dst, v...)
	case Raw:
		return append(dst, v...)
	case bool:
		return fmt.Append(dst, v)
	default:
		return append(dst, "null"...)
	}
}

// AppendString appends the canonical form of a string, which must be valid UTF-8.
func AppendString(dst []byte, s string) []byte {
	dst = append(slices.Grow(dst, len(s)+len(`""`)), '"')
	copied := 0
	for i := range len(s) {
		b := s[i]
		if b >= ' ' && b != '"' && b != '\\' && b != 0x7f {
			continue
		}
		dst, copied = append(dst, s[copied:i]...), i+1
		switch b {
		case '"', '\\':
			dst = append(dst, '\\', b)
		case '\n':
			dst = append(dst, '\\', 'n')
		default:
			dst = fmt.Appendf(dst, `\u%04x`, b)
		}
	}
	return append(append(dst, s[copied:]...), '"')
}
