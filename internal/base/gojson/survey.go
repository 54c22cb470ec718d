package gojson

import (
	"cmp"
	"encoding"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
)

// survey walks a type.
type survey struct {
	seen map[reflect.Type]bool
	// ignoresBinary is set if binary methods have no effect, as in encoding/json.
	ignoresBinary bool
	// differs and hasMethods determine the fields of the Converter.
	differs, hasMethods bool
}

// visit examines the type t, which occurs at path.
func (s *survey) visit(t reflect.Type, path string) error {
	if s.seen[t] || t == reflect.TypeFor[time.Time]() {
		return nil
	}
	s.seen[t] = true
	switch k := t.Kind(); {
	case ConvertsItself(t) || (isBinary(t) && !s.ignoresBinary):
		s.hasMethods = true
	case k == reflect.Struct:
		return s.visitStruct(t, path)
	case k == reflect.Map:
		s.differs = s.differs || t.Key().Kind() != reflect.String
		return s.visit(t.Elem(), path)
	case k == reflect.Pointer || k == reflect.Slice || k == reflect.Array:
		s.differs = s.differs || k == reflect.Array || t.Elem().Kind() == reflect.Int8 || (k == reflect.Pointer && t.Elem().Kind() == k)
		return s.visit(t.Elem(), path)
	case k == reflect.Interface && t.NumMethod() == 0:
		s.differs = true
	case slices.Contains([]reflect.Kind{reflect.Interface, reflect.Func, reflect.Chan, reflect.Complex64, reflect.Complex128}, k):
		return fmt.Errorf("%s: %v has no JSON form; exclude the field with the tag `mosaik:\"-\"`", path, t)
	default:
		s.differs = s.differs || implements[encoding.BinaryUnmarshaler](t)
	}
	return nil
}

func (s *survey) visitStruct(t reflect.Type, path string) error {
	for f := range t.Fields() {
		m, at := MemberOf(f), path+"."+f.Name
		_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		keepsForm := options == "" || options == "omitempty" || options == "omitzero"
		s.differs = s.differs || m.Differs || !keepsForm
		switch {
		case m.Name == "" && !m.Promotes:
			continue
		case !f.IsExported() && !isEmbeddedStruct(f):
			return fmt.Errorf("%s is not exported, so JSON would omit it; export it, exclude it with the tag `mosaik:\"-\"`, "+
				"or give %v the methods MarshalJSON and UnmarshalJSON", at, t)
		case strings.ContainsFunc(f.Tag.Get("mosaik"), func(r rune) bool { return !unicode.In(r, unicode.L, unicode.Nd) && r != '_' && r != '-' }):
			return fmt.Errorf("%s: the name in a mosaik tag may contain only letters, digits, _ and -", at)
		}
		if err := s.visit(f.Type, at); err != nil {
			return err
		}
	}
	return nil
}

// Member describes the JSON of a field.
type Member struct {
	// Name is empty if the field is excluded, or if Promotes is set.
	Name string
	// Promotes is set for an embedded struct whose fields are members of the enclosing object.
	Promotes bool
	// Differs is set unless package codec would match the same member with the field.
	Differs bool
}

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
	return implements[json.Marshaler](t) || implements[json.MarshalerTo](t) ||
		implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t)
}

// isBinary reports whether t is a struct with binary methods.
func isBinary(t reflect.Type) bool {
	encodes := implements[encoding.BinaryMarshaler](t) || implements[encoding.BinaryAppender](t)
	return t.Kind() == reflect.Struct && encodes && implements[encoding.BinaryUnmarshaler](t)
}

// implements reports whether a pointer to t implements the interface I.
func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}
