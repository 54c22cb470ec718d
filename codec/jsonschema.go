package codec

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
)

// JSONSchema returns a JSON Schema, draft 2020-12, of the texts that the codec from [JSON] with this name and description
// writes. It has no references. A type that contains itself is described once, and may be anything within that. So may all
// that follows after some thousand parts. What is {} may be any JSON value.
func JSONSchema(name, description string) (json.RawMessage, error) {
	c, err := JSON(name, description)
	if err != nil {
		return nil, err
	}
	s := schemaWriter{within: make(map[*shape]bool), left: schemaParts}
	var out any = map[string]any{}
	if c, ok := c.(jsonCodec); ok && c.root != nil {
		out = s.of(c.root)
	}
	text, err := json.Marshal(out)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrType, err)
	}
	return text, nil
}

const schemaParts = 5000

type schemaWriter struct {
	within map[*shape]bool // structs and unions that this place is in
	left   int             // parts that may follow
}

// object is a JSON object.
type object = map[string]any

func (w *schemaWriter) of(s *shape) object {
	if w.left--; w.left < 0 || w.within[s] {
		return object{}
	}
	w.within[s] = true
	defer delete(w.within, s)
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
		inner := w.of(s.elem)
		if s.elem.kind == kOption {
			inner = object{"type": "array", "items": inner, "minItems": 1, "maxItems": 1}
		}
		return object{"anyOf": []object{inner, {"type": "null"}}}
	case kSlice, kBytes:
		if s.elem.kind == kU8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": w.of(s.elem)}
	case kArray, kRaw:
		return object{"type": "array", "items": w.of(s.elem), "minItems": s.len, "maxItems": s.len}
	case kMap:
		return w.mapping(s)
	case kStruct:
		fields := object{}
		for _, f := range s.fields {
			fields[f.name] = w.of(f.shape)
		}
		return object{"type": "object", "properties": fields, "additionalProperties": false}
	case kUnion:
		members := []object{}
		for _, c := range s.cases {
			tag := strconv.FormatUint(uint64(c.tag), 10)
			members = append(members, object{"type": "object", "properties": object{tag: w.of(c.payload)}, "required": []string{tag}, "additionalProperties": false})
		}
		return object{"oneOf": members}
	default:
		return object{}
	}
}

func (w *schemaWriter) mapping(s *shape) object {
	switch {
	case s.key.isInteger():
		return object{"type": "object", "propertyNames": object{"pattern": "^-?[0-9]+$"}, "additionalProperties": w.of(s.elem)}
	case s.key.isText():
		return object{"type": "object", "additionalProperties": w.of(s.elem)}
	}
	pair := object{"type": "array", "prefixItems": []object{w.of(s.key), w.of(s.elem)}, "minItems": 2, "maxItems": 2}
	return object{"type": "array", "items": pair}
}

func integerSchema(k kind) object {
	bits := k.encodedBits()
	if integers[k].signed {
		return object{"type": "integer", "minimum": int64(math.MinInt64) >> (64 - bits), "maximum": int64(math.MaxInt64) >> (64 - bits)}
	}
	return object{"type": "integer", "minimum": 0, "maximum": uint64(math.MaxUint64) >> (64 - bits)}
}

// opaqueSchema describes what a type's own methods write.
func opaqueSchema(s *shape) object {
	switch {
	case s.kind == kBinary && s.name == "url.URL":
		return object{"type": "string", "format": "uri-reference"}
	case standardText(s) != nil:
		return object{"type": "string", "description": s.name}
	case s.name == "":
		return object{"type": "string", "contentEncoding": "base64"}
	default:
		return object{"type": "string", "contentEncoding": "base64", "description": s.name}
	}
}
