package codec

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// JSONSchema returns a JSON Schema (draft 2020-12) for the documents that the codec from [JSON] produces for the given
// name and description.
//
// The schema contains no references. A recursive type is described once, and its nested occurrences have the empty
// schema {}, which matches any value. The empty schema is also used for everything after the first 5000 subschemas.
func JSONSchema(name, description string) (json.RawMessage, error) {
	c, err := JSON(name, description)
	if err != nil {
		return nil, err
	}
	s := schemaWriter{active: make(map[*shape]bool), budget: maxSubschemas}
	var out any = map[string]any{}
	if c, ok := c.(jsonCodec); ok && c.root != nil {
		out = s.schemaOf(c.root)
	}
	text, err := json.Marshal(out)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrType, err)
	}
	return text, nil
}

const maxSubschemas = 5000

type schemaWriter struct {
	// active is the set of shapes that enclose the current position.
	active map[*shape]bool
	// budget is the number of subschemas that may still be written.
	budget int
}

// object is a JSON object.
type object = map[string]any

func (w *schemaWriter) schemaOf(s *shape) object {
	w.budget--
	if w.budget < 0 || w.active[s] {
		return object{}
	}
	w.active[s] = true
	defer delete(w.active, s)
	switch s.kind {
	case kBool:
		return object{"type": "boolean"}
	case kU8, kU16, kU32, kU64, kUint, kI8, kI16, kI32, kI64, kInt:
		return integerSchema(s.kind)
	case kF32, kF64, kF32Key, kF64Key:
		return object{"anyOf": []object{{"type": "number"}, {"enum": []string{"NaN", "+Inf", "-Inf"}}}}
	case kString:
		return object{"type": "string"}
	case kTime:
		return object{"type": "string", "format": "date-time"}
	case kBigInt:
		return object{"type": "integer"}
	case kBigRat:
		return object{"type": "string", "description": "a fraction such as 1/3"}
	case kBinary, kProto:
		return opaqueSchema(s)
	case kOption:
		inner := w.schemaOf(s.elem)
		if s.elem.kind == kOption {
			inner = object{"type": "array", "items": inner, "minItems": 1, "maxItems": 1}
		}
		return object{"anyOf": []object{inner, {"type": "null"}}}
	case kSlice, kBytes:
		if s.elem.kind == kU8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": w.schemaOf(s.elem)}
	case kArray, kRaw:
		return object{"type": "array", "items": w.schemaOf(s.elem), "minItems": s.len, "maxItems": s.len}
	case kMap:
		return w.mapSchema(s)
	case kStruct:
		fields := object{}
		for _, f := range s.fields {
			fields[f.name] = w.schemaOf(f.shape)
		}
		return object{"type": "object", "properties": fields, "additionalProperties": false}
	case kUnion:
		members := []object{}
		for _, c := range s.cases {
			tag := strconv.FormatUint(uint64(c.tag), 10)
			members = append(members, object{"type": "object", "properties": object{tag: w.schemaOf(c.payload)}, "required": []string{tag}, "additionalProperties": false})
		}
		return object{"oneOf": members}
	default:
		return object{}
	}
}

func (w *schemaWriter) mapSchema(s *shape) object {
	switch {
	case s.key.isInteger():
		return object{"type": "object", "propertyNames": object{"pattern": "^-?[0-9]+$"}, "additionalProperties": w.schemaOf(s.elem)}
	case s.key.isObjectKey():
		return object{"type": "object", "additionalProperties": w.schemaOf(s.elem)}
	}
	pair := object{"type": "array", "prefixItems": []object{w.schemaOf(s.key), w.schemaOf(s.elem)}, "minItems": 2, "maxItems": 2}
	return object{"type": "array", "items": pair}
}

func integerSchema(k kind) object {
	bits := k.encodedBits()
	if integers[k].signed {
		return object{"type": "integer", "minimum": int64(math.MinInt64) >> (64 - bits), "maximum": int64(math.MaxInt64) >> (64 - bits)}
	}
	return object{"type": "integer", "minimum": 0, "maximum": uint64(math.MaxUint64) >> (64 - bits)}
}

// opaqueSchema returns the schema for a protobuf message or a type with binary methods.
func opaqueSchema(s *shape) object {
	switch {
	case s.kind == kBinary && s.name == "url.URL":
		return object{"type": "string", "format": "uri-reference"}
	case newStandardValue(s) != nil:
		return object{"type": "string", "description": s.name}
	case s.name == "":
		return object{"type": "string", "contentEncoding": "base64"}
	default:
		return object{"type": "string", "pattern": "^" + jsonvalue.OpaquePrefix, "description": s.name}
	}
}
