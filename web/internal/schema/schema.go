// Package schema derives JSON Schemas from Go types for the OpenAPI document. It supports only the types that API
// responses use.
package schema

import (
	"encoding"
	"encoding/json"
	"path"
	"reflect"
	"strings"
	"time"
)

// Set collects the schemas of struct types, which can refer to each other by name.
type Set struct {
	refPrefix string // prepended to a schema's name in $ref
	schemas   map[string]any
	types     map[string]reflect.Type
}

// New returns an empty set. refPrefix is the location of its schemas in the document, such as "#/components/schemas/".
func New(refPrefix string) *Set {
	return &Set{refPrefix: refPrefix, schemas: make(map[string]any), types: make(map[string]reflect.Type)}
}

// All returns the schemas of all structs, by name.
func (s *Set) All() map[string]any { return s.schemas }

// Of returns the schema of v's type. If v is nil, the schema accepts any value.
func (s *Set) Of(v any) map[string]any {
	if v == nil {
		return object{}
	}
	return s.typeSchema(reflect.TypeOf(v))
}

type object = map[string]any

var (
	rawType  = reflect.TypeFor[json.RawMessage]()
	timeType = reflect.TypeFor[time.Time]()
	textType = reflect.TypeFor[encoding.TextMarshaler]()
)

func (s *Set) typeSchema(t reflect.Type) object {
	switch {
	case t == rawType:
		return object{}
	case t == timeType:
		return object{"type": "string", "format": "date-time"}
	case t.Implements(textType):
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return object{"type": "integer", "minimum": 0}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return object{"type": "integer"}
	case reflect.Pointer:
		return s.typeSchema(t.Elem())
	case reflect.Slice:
		return object{"type": "array", "items": s.typeSchema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": s.typeSchema(t.Elem())}
	case reflect.Struct:
		return s.structRef(t)
	default:
		return object{}
	}
}

// structRef adds the schema of a struct type to the set and returns a reference to it.
func (s *Set) structRef(t reflect.Type) object {
	name := strings.ToUpper(t.Name()[:1]) + t.Name()[1:]
	if taken := s.types[name]; taken != nil && taken != t {
		// Code generators drop punctuation and case, so the package name distinguishes the types.
		pkg := path.Base(t.PkgPath())
		name = strings.ToUpper(pkg[:1]) + pkg[1:] + name
	}
	if s.types[name] == nil {
		s.types[name] = t
		properties, required := object{}, []string{}
		for _, f := range reflect.VisibleFields(t) { // includes promoted fields
			tag, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous || !f.IsExported() || tag == "" || tag == "-" || properties[tag] != nil && len(f.Index) > 1 {
				continue
			}
			isAlwaysWritten := !strings.Contains(options, "omit")
			if properties[tag] == nil && isAlwaysWritten {
				required = append(required, tag)
			}
			properties[tag] = s.typeSchema(f.Type)
			if isAlwaysWritten && f.Type.Kind() == reflect.Pointer {
				properties[tag] = object{"anyOf": []any{properties[tag], object{"type": "null"}}}
			}
		}
		s.schemas[name] = object{"type": "object", "properties": properties, "required": required}
	}
	return object{"$ref": s.refPrefix + name}
}
