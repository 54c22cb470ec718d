package codec

import (
	"encoding/base64"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// A json.RawMessage has the description of a []byte, and stored descriptions carry the difference in a marker field. It is an empty
// struct, so the encoding is unchanged, and the marked type is a compatible version of the unmarked one.

// rawJSONSuffix turns the name of a field into the name of its marker. No Go field and no tag can have a colon in its name.
const rawJSONSuffix = ":json"

var rawMessageType = reflect.TypeFor[json.RawMessage]()

// MarkRawJSON makes the description identify the struct fields that hold a [json.RawMessage], directly or through pointers, slices,
// arrays and maps. [JSON] then rejects text for such a field instead of decoding it as Base64. The option changes the fingerprint of a
// type that has such a field, but not its encoding, and the type remains compatible with the unmarked one.
func MarkRawJSON() Option {
	return func(c *config) error {
		c.marksRawJSON = true
		return nil
	}
}

// innermost returns the shape that s holds through pointers, slices, arrays and maps. Such shapes can form a cycle.
func (s *shape) innermost() *shape {
	for i := 0; i < MaxDepth && s.elem != nil && s.kind != kBytes; i++ {
		s = s.elem
	}
	return s
}

// markedName returns the name of the field that f marks, and whether f is a marker.
func (f field) markedName() (string, bool) {
	name, ok := strings.CutSuffix(f.name, rawJSONSuffix)
	return name, ok && f.shape.kind == kStruct && len(f.shape.fields) == 0
}

// applyMarkers sets rawJSON in the marked parts of a parsed description, and removes the markers from the fields.
func applyMarkers(root *shape) {
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		var markers []string
		for _, f := range s.fields {
			name, ok := f.markedName()
			if !ok {
				continue
			}
			if i := slices.IndexFunc(s.fields, func(g field) bool { return g.name == name }); i >= 0 {
				part := s.fields[i].shape.innermost()
				part.rawJSON = part.kind == kBytes && part.elem.kind == kU8
				markers = append(markers, f.name)
			}
		}
		s.fields = slices.DeleteFunc(s.fields, func(f field) bool { return slices.Contains(markers, f.name) })
	}
}

// isMarkerMember reports whether a member is the marker of a field of s, as in an export of v0.14. s itself need not have that marker, because
// the value may have been read from another version of the type.
func (s *shape) isMarkerMember(name string, member jsonvalue.Raw) bool {
	marked, ok := strings.CutSuffix(name, rawJSONSuffix)
	return ok && s.hasField(marked) && member.IsObject() && member.Len() == 0
}

// isRawJSON reports whether raw is a valid content of a json.RawMessage.
func isRawJSON(raw []byte) bool { return len(raw) == 0 || json.Valid(raw) }

// appendRawJSON appends a marked json.RawMessage. Values of unmarked versions of the type are read as plain Base64, so that form
// stays valid if it holds JSON.
func (fj *fromJSON) appendRawJSON(v jsonvalue.Raw) error {
	data, hasPrefix := strings.CutPrefix(v.Text(), jsonvalue.OpaquePrefix)
	raw, err := base64.StdEncoding.DecodeString(data)
	if !v.IsString() || err != nil || !hasPrefix && !isRawJSON(raw) {
		return &FieldError{string(fj.path), &jsonvalue.OpaqueError{Type: "json.RawMessage", Form: "the Base64 of a JSON text", Got: summarize(v)}}
	}
	fj.out = append(appendUvarint(fj.out, uint64(len(raw))), raw...)
	return nil
}
