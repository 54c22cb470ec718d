package coding

import (
	"reflect"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// A type is opaque if a part of it has binary methods or a registered codec, or is a protobuf message. Its description then tells
// neither whether a program can decode a value, nor whether equal values have equal encodings.

// isOpaque reports whether a description or a type string belongs to an opaque type.
func isOpaque(typ string) bool {
	return typ != jsonvalue.Description && (strings.Contains(typ, "binary(") || strings.Contains(typ, "proto("))
}

// OpaqueRows reports whether only the handle can tell that it decodes a row. That holds if the keys, priorities or values are opaque,
// or are converted as encoding/json does.
func (t *Types) OpaqueRows() bool {
	c := t.Current.Load()
	return c != nil && (c.opaqueRows || (c.converter != nil && c.converter.standard))
}

// MayRejectRows reports whether the handle is likely to reject a row that the replicas take for decodable.
func (t *Types) MayRejectRows() bool {
	c := t.converter()
	return t.mayRejectRows || (c != nil && c.goType == "")
}

// HasOpaque reports whether one of the type strings belongs to an opaque type.
func HasOpaque(types ...string) bool {
	return slices.ContainsFunc(types, func(typ string) bool { return typ != jsonvalue.Type && isOpaque(typ) })
}

// HasPrefixes reports whether the JSON of one of the type strings can have Base64 with the prefix of codec.JSON.
func HasPrefixes(types ...string) bool {
	return HasOpaque(types...) || slices.ContainsFunc(types, hasMarkers)
}

// mayReject reports whether the type t with a description has opaque parts other than stable ones; see [isStable].
func mayReject(t reflect.Type, description string) bool {
	if !isOpaque(description) {
		return false
	}
	parts := make(map[reflect.Type]bool)
	addParts(t, parts)
	for part := range parts {
		if isStable(part) {
			description = strings.ReplaceAll(description, "binary("+part.String()+")", "")
		}
	}
	return isOpaque(description)
}

// addParts adds t and the types that it contains to parts.
func addParts(t reflect.Type, parts map[reflect.Type]bool) {
	if parts[t] {
		return
	}
	parts[t] = true
	switch t.Kind() {
	case reflect.Map:
		addParts(t.Key(), parts)
		addParts(t.Elem(), parts)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		addParts(t.Elem(), parts)
	case reflect.Struct:
		for f := range t.Fields() {
			addParts(f.Type, parts)
		}
	}
}

// isStable reports whether the binary methods of t are unlikely to differ between programs. That holds for arrays of numbers, such
// as a UUID, and for addresses and URLs. A single number may be an enumeration that rejects the values of later releases.
func isStable(t reflect.Type) bool {
	isNumbers := t.Kind() == reflect.Array && reflect.Int <= t.Elem().Kind() && t.Elem().Kind() <= reflect.Float64
	return isNumbers || t.PkgPath() == "net/netip" || t.PkgPath() == "net/url"
}

// CheckValueDecodes returns the error of [Types.DecodeValue].
func (t *Types) CheckValueDecodes(typ, data string) error {
	return t.DecodeValue(typ, data, t.Value.NewValue())
}

// CheckKeyDecodes returns the error of [Types.DecodeKey].
func (t *Types) CheckKeyDecodes(key string) error { return t.DecodeKey(key, t.key.NewValue()) }

// decodesTo reports whether the handle reads a stored value as the value that it has encoded.
func (t *Types) decodesTo(typ, data, encoded string) (equal bool) {
	_ = errorOrPanic(func() error { // a value that cannot be decoded equals no other value
		stored, expected := t.Value.NewValue(), t.Value.NewValue()
		if err := t.DecodeValue(typ, data, stored); err != nil {
			return err
		}
		again, err := t.EncodeValue(stored)
		equal = err == nil && again == encoded
		if equal || !isPermutation(again, encoded) {
			return err
		}
		// An encoder may write the entries of a map in any order. DeepEqual alone would not do, because a decoder may be a stub.
		err = t.DecodeValue(t.Pin().Row.Value, encoded, expected)
		equal = err == nil && reflect.DeepEqual(stored, expected)
		return err
	})
	return equal
}

// isPermutation reports whether two strings have the same bytes in any order.
func isPermutation(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	var excess [256]int
	for i := range len(a) {
		excess[a[i]]++
		excess[b[i]]--
	}
	return !slices.ContainsFunc(excess[:], func(n int) bool { return n != 0 })
}
