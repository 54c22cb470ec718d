package gojson

import (
	"cmp"
	"encoding"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
)

// Member describes the JSON of a field.
type Member struct {
	// Name is empty if the field is excluded, or if Promotes is set.
	Name string
	// Promotes is set for an embedded struct whose fields are members of the enclosing object.
	Promotes bool
	// Differs is set unless package codec would match the same member with the field.
	Differs bool
}

func (m Member) isExcluded() bool { return m.Name == "" && !m.Promotes }

// MemberOf returns the member for a field.
func MemberOf(f reflect.StructField) Member {
	own, standard := f.Tag.Get("mosaik"), f.Tag.Get("json")
	name, _, _ := strings.Cut(standard, ",")
	switch {
	case own == "-" || f.Name == "_":
		return Member{}
	case own != "":
		return Member{Name: own}
	case standard == "-":
		return Member{Differs: true}
	case name == "" && isEmbeddedStruct(f):
		return Member{Promotes: true, Differs: true}
	default:
		name = cmp.Or(name, f.Name)
		return Member{Name: name, Differs: !strings.EqualFold(name, f.Name)}
	}
}

func isEmbeddedStruct(f reflect.StructField) bool {
	return f.Anonymous && pointee(f.Type).Kind() == reflect.Struct
}

// pointee returns the type that a pointer type points to, and any other type unchanged.
func pointee(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// ConvertsItself reports whether t has JSON methods or text methods.
func ConvertsItself(t reflect.Type) bool {
	return marshalsItself(t) || hasJSONMethods(t) || implements[encoding.TextUnmarshaler](t)
}

func hasJSONMethods(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[json.MarshalerTo](t) || implements[json.Unmarshaler](t) || implements[json.UnmarshalerFrom](t)
}

func marshalsItself(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[json.MarshalerTo](t) ||
		implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t)
}

// isBinary reports whether t is a struct with binary methods, unless it may inherit them from one of several fields.
func isBinary(t reflect.Type) bool {
	encodes := implements[encoding.BinaryMarshaler](t) || implements[encoding.BinaryAppender](t)
	mayOmitOthers := func(f reflect.StructField) bool {
		return f.Anonymous && implements[encoding.BinaryUnmarshaler](pointee(f.Type)) && hasOtherMembers(t, f)
	}
	return t.Kind() == reflect.Struct && encodes && implements[encoding.BinaryUnmarshaler](t) &&
		!slices.ContainsFunc(slices.Collect(t.Fields()), mayOmitOthers)
}

// mayBeEmpty reports whether the JSON of the struct t can lack all of its fields.
func mayBeEmpty(t reflect.Type) bool {
	for f := range t.Fields() {
		m := MemberOf(f)
		isWritten := m.Name != "" && !strings.Contains(f.Tag.Get("json"), ",omit")
		if isWritten || (m.Promotes && f.Type.Kind() == reflect.Struct && !mayBeEmpty(f.Type)) {
			return false
		}
	}
	return true
}

// implements reports whether a pointer to t implements the interface I.
func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}
