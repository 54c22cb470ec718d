package gojson

import (
	"encoding"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// survey walks a type.
type survey struct {
	seen map[reflect.Type]bool
	// ignoresBinary is set if binary methods have no effect, as in encoding/json.
	ignoresBinary bool
	// For builds the Converter from these results.
	differs, hasMethods, hasInterface, hasAmbiguousKeys bool
	omittable                                           []string
}

// visit examines the type t, which occurs at path.
func (s *survey) visit(t reflect.Type, path string) error {
	if s.seen[t] || t == reflect.TypeFor[time.Time]() {
		return nil
	}
	s.seen[t] = true
	switch k := t.Kind(); {
	case ConvertsItself(t):
		s.hasMethods = true
		return s.visitMethods(t, path)
	case isBinary(t) && !s.ignoresBinary:
		s.hasMethods = true
	case k == reflect.Struct:
		return s.visitStruct(t, path)
	case k == reflect.Map:
		s.differs = s.differs || t.Key().Kind() != reflect.String
		s.hasAmbiguousKeys = s.hasAmbiguousKeys || hasTwoNames(t.Key())
		return s.visit(t.Elem(), path)
	case k == reflect.Pointer || k == reflect.Slice || k == reflect.Array:
		s.differs = s.differs || k == reflect.Array || t.Elem().Kind() == reflect.Int8 || (k == reflect.Pointer && t.Elem().Kind() == k)
		return s.visit(t.Elem(), path)
	case k == reflect.Interface && t.NumMethod() == 0:
		s.differs, s.hasInterface = true, true
	case slices.Contains([]reflect.Kind{reflect.Interface, reflect.Func, reflect.Chan, reflect.Complex64, reflect.Complex128}, k):
		return fmt.Errorf("%s: %v has no JSON form; exclude the field with the tag `mosaik:\"-\"`", path, t)
	default:
		s.differs = s.differs || implements[encoding.BinaryUnmarshaler](t)
	}
	return nil
}

// visitMethods examines a type that converts itself.
func (s *survey) visitMethods(t reflect.Type, path string) error {
	if err := checkTagsAgree(t, path, map[reflect.Type]bool{}); err != nil || t.Kind() != reflect.Struct {
		return err
	}
	if err := checkPromotedMethods(t, path); err != nil || marshalsItself(t) {
		return err
	}
	return s.visitStruct(t, path)
}

// checkPromotedMethods returns an error if the struct t has the methods of an embedded field, which omit its other fields.
func checkPromotedMethods(t reflect.Type, path string) error {
	for f := range t.Fields() {
		// Package reflect does not tell a promoted method from one that the struct declares, which would write the other fields too.
		mayOmitOthers := f.Anonymous && hasOtherMembers(t, f) && ConvertsItself(pointee(f.Type))
		if mayOmitOthers && (!marshalsItself(t) || zeroJSON(t) == zeroJSON(pointee(f.Type))) {
			return fmt.Errorf("%s has the JSON methods of its embedded %v, which omit the other fields; give that field a name", path, f.Type)
		}
	}
	return nil
}

// zeroJSON returns the JSON of a value of type t that is zero, except that its embedded pointers are not nil. It returns the
// message of a panic in the methods of t, and an empty string if they fail.
func zeroJSON(t reflect.Type) string {
	v := reflect.New(t)
	if t.Kind() == reflect.Struct {
		for f, field := range v.Elem().Fields() {
			if f.Anonymous && f.Type.Kind() == reflect.Pointer { // it may be unexported
				reflect.NewAt(f.Type, field.Addr().UnsafePointer()).Elem().Set(reflect.New(f.Type.Elem()))
			}
		}
	}
	var text []byte
	if p := panics.Catch(func() { text, _ = json.Marshal(v.Interface(), standard) }); p != nil {
		return p.Error()
	}
	return string(text)
}

// hasOtherMembers reports whether the struct t has an exported field other than f that no tag excludes.
func hasOtherMembers(t reflect.Type, f reflect.StructField) bool {
	return slices.ContainsFunc(slices.Collect(t.Fields()), func(other reflect.StructField) bool {
		return other.Name != f.Name && (other.IsExported() || isEmbeddedStruct(other)) && !MemberOf(other).isExcluded()
	})
}

// checkTagsAgree returns an error for a mosaik tag in t that its json tag contradicts. The methods of a type see only the latter.
func checkTagsAgree(t reflect.Type, path string, seen map[reflect.Type]bool) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return checkTagsAgree(t.Elem(), path, seen)
	case reflect.Struct:
		for f := range t.Fields() {
			own, m := f.Tag.Get("mosaik"), MemberOf(f)
			f.Tag = reflect.StructTag(fmt.Sprintf("json:%q", f.Tag.Get("json")))
			switch seenByMethods := MemberOf(f); {
			case !f.IsExported() && !f.Anonymous:
			case m.Name != seenByMethods.Name || m.Promotes != seenByMethods.Promotes:
				return fmt.Errorf("%s.%s is converted by JSON methods, which ignore its mosaik tag; add the tag `json:%q`", path, f.Name, own)
			case !m.isExcluded():
				if err := checkTagsAgree(f.Type, path+"."+f.Name, seen); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkNames returns an error if two fields at one depth of embedding have the same member, because encoding/json omits one or both.
func checkNames(t reflect.Type, path string) error {
	seen := map[reflect.Type]bool{}
	for level := []reflect.Type{t}; len(level) > 0; {
		var next []reflect.Type
		names := map[string]bool{}
		for _, t := range level {
			seen[t] = true
		}
		for _, t := range level {
			for f := range t.Fields() {
				switch m := MemberOf(f); {
				case m.Promotes && !seen[pointee(f.Type)]:
					next = append(next, pointee(f.Type))
				case names[m.Name]:
					return fmt.Errorf("%s has two fields for the member %q; rename one with a tag", path, m.Name)
				case m.Name != "":
					names[m.Name] = true
				}
			}
		}
		level = next
	}
	return nil
}

func (s *survey) visitStruct(t reflect.Type, path string) error {
	if err := checkNames(t, path); err != nil {
		return err
	}
	for f := range t.Fields() {
		m, at := MemberOf(f), path+"."+f.Name
		_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		keepsForm := options == "" || options == "omitempty" || options == "omitzero"
		s.differs = s.differs || m.Differs || !keepsForm
		if strings.Contains(options, "omit") {
			s.omittable = append(s.omittable, m.Name)
		}
		switch {
		case m.isExcluded():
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
