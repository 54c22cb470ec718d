package codec

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// JSONDecoder returns a decoder that reads JSON into a type that [For] accepts. It accepts what [LenientJSON] does, leaves missing
// fields zero, and also reads these forms:
//
//   - A member may have the name in its field's json tag, and be quoted if that tag has the option "string".
//   - The fields of an embedded struct may be members of the enclosing object, as in encoding/json.
//   - A value that does not fit otherwise is passed to the UnmarshalJSON or UnmarshalText method of its type.
//   - The Base64 of an opaque value may start with "base64:", as in [JSON].
//
// Decode fails rather than guess if a string without that prefix is valid both as text and as Base64, with different results. For a
// json.RawMessage, that is a string with the Base64 of valid JSON.
func JSONDecoder[T any]() (Decoder[T], error) {
	c, err := For[T]()
	if err != nil {
		return nil, err
	}
	return (*jsonDecoder[T])(newJSONType(reflect.TypeFor[T](), programOf(c).root)), nil
}

type jsonDecoder[T any] jsonType

// Decode implements [Decoder].
func (d *jsonDecoder[T]) Decode(src []byte, v *T) error {
	return (*jsonType)(d).decode(src, reflect.ValueOf(v).Elem())
}

// jsonType is a Go type that is prepared for reading JSON.
type jsonType struct {
	root    *shape
	structs map[*shape]jsonFields
	// isExternal is set if the whole type is opaque. Its format has no null, so that a program never receives a nil message.
	isExternal bool
}

func newJSONType(t reflect.Type, root *shape) *jsonType {
	jt := &jsonType{root: root, structs: map[*shape]jsonFields{}, isExternal: root.kind == kBinary || root.kind == kProto}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		if s.kind == kStruct {
			jt.structs[s] = jsonFieldsOf(s)
		}
	}
	if root.typ != t { // the format of a protobuf message describes the struct that t points to
		jt.root = &shape{kind: kOption, typ: t, elem: root}
	}
	return jt
}

func (jt *jsonType) decode(src []byte, dst reflect.Value) error {
	text, err := jsonvalue.Canonical(nil, src) // It limits the depth, and an integer field accepts 1, but not 1.0.
	r := jsonReader{lenient: true, bare: true, structs: jt.structs}
	switch {
	case err != nil:
	case jt.isExternal && string(text) == "null":
		err = r.mismatchError(pointee(jt.root), text)
	default:
		err = r.read(jt.root, text, dst)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

// jsonReader reads one JSON value into a Go value. It converts the parts that have no children through their encoding.
type jsonReader struct {
	fromJSON
	structs map[*shape]jsonFields
	// allocated is the sum of the minimum encoded sizes of the parts that the reader has allocated.
	allocated int
}

// read stores v in dst, which is zero and addressable.
func (r *jsonReader) read(s *shape, v jsonvalue.Raw, dst reflect.Value) error {
	if v.IsNull() {
		return nil
	}
	if s.typ == rawMessageType && !v.IsString() { // an array of numbers would also fit a byte slice
		dst.SetBytes(slices.Clone(v))
		return nil
	}
	mayBeBase64 := v.IsString() && (s.isOpaque() || s.kind == kBytes)
	if mayBeBase64 {
		if data, ok := strings.CutPrefix(v.Text(), jsonvalue.OpaquePrefix); ok {
			if err := r.readLeaf(s, jsonvalue.AppendString(nil, data), dst); err == nil || s.typ != rawMessageType {
				return err
			}
		}
	}
	depth := len(r.path)
	err := r.readByKind(s, v, dst)
	isSettled := err == nil && (!mayBeBase64 || v.Text() == "")
	if isSettled || !unmarshalsItself(s.typ) {
		return err
	}
	r.path = r.path[:depth]
	own := reflect.New(s.typ)
	switch ownErr := json.Unmarshal(v, own.Interface()); {
	case ownErr != nil && err != nil && v.IsString():
		return r.errorf("must be %v, not %s: %w", s.typ, summarize(v), ownErr)
	case ownErr != nil:
		return err
	case err != nil, s.typ == rawMessageType && !json.Valid(dst.Bytes()):
		dst.Set(own.Elem())
	case !reflect.DeepEqual(own.Interface(), dst.Addr().Interface()):
		return r.errorf("is ambiguous, because %s is both the text of a %v and the Base64 of another; "+
			"start Base64 with %q, or declare the field as a string", summarize(v), s.typ, jsonvalue.OpaquePrefix)
	}
	return nil
}

// unmarshalsItself reports whether encoding/json decodes t with one of its methods.
func unmarshalsItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[jsonv2.Unmarshaler]()) || p.Implements(reflect.TypeFor[jsonv2.UnmarshalerFrom]()) ||
		p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func (r *jsonReader) readByKind(s *shape, v jsonvalue.Raw, dst reflect.Value) error {
	switch {
	case s.kind == kStruct && v.IsObject():
		return r.readStruct(s, v, dst)
	case s.kind == kOption:
		return r.readPointer(s, v, dst)
	case s.kind == kArray && v.IsArray() && v.Len() == s.len:
		return r.readElems(s.elem, v, dst)
	case s.kind == kSlice && v.IsArray():
		n := v.Len()
		if err := r.reserve(s.elem, n); err != nil || n == 0 {
			return err
		}
		dst.Set(reflect.MakeSlice(s.typ, n, n))
		return r.readElems(s.elem, v, dst)
	case s.kind == kMap && v.IsObject():
		return r.readMembers(s, v, dst)
	case s.kind == kMap && v.IsArray() && !s.key.isObjectKey():
		return r.readPairs(s, v, dst)
	default:
		return r.readLeaf(s, v, dst) // it also rejects the JSON that does not fit the kinds above
	}
}

func (r *jsonReader) readLeaf(s *shape, v jsonvalue.Raw, dst reflect.Value) (err error) {
	r.out, r.key = r.out[:0], s.kind == kF32Key || s.kind == kF64Key
	if s.kind == kBinary || s.kind == kProto { // a top-level one has no steps
		err = r.appendOpaque(s, v)
	} else {
		err = r.value(s, v, MaxDepth)
	}
	if err != nil {
		return err
	}
	switch s.kind {
	case kBinary:
		var decoded reflect.Value
		decoded, err = s.opaque.decodeNew(r.out) // the bytes may stem from text, which the type's decoder does not expect
		dst.Set(decoded.Elem())
	case kProto:
		err = unmarshalProto.Unmarshal(r.out, dst.Addr().Interface().(proto.Message))
	default:
		encoded := reader{buf: r.out}
		err = encoded.readSteps(s.steps, dst.Addr().UnsafePointer(), MaxDepth)
	}
	if err != nil {
		return r.errorf("must be %v, not %s: %w", s.typ, summarize(v), err)
	}
	return nil
}

// reserve accounts for n new values. Without a limit, a list of empty objects could take any amount of memory.
func (r *jsonReader) reserve(s *shape, n int) error {
	size := max(1, s.min)
	if n > (maxMissingBytes-r.allocated)/size {
		return r.errorf("makes the value larger than %d MiB", maxMissingBytes>>20)
	}
	r.allocated += n * size
	return nil
}

func (r *jsonReader) readPointer(s *shape, v jsonvalue.Raw, dst reflect.Value) error {
	if s.elem.kind == kOption {
		if !v.IsArray() || v.Len() != 1 {
			return r.mismatchError(s, v)
		}
		for _, inner := range v.Elements() {
			v = inner
		}
	}
	if err := r.reserve(s.elem, 1); err != nil {
		return err
	}
	dst.Set(reflect.New(s.elem.typ))
	return r.read(s.elem, v, dst.Elem())
}

func (r *jsonReader) readElems(elem *shape, list jsonvalue.Raw, dst reflect.Value) error {
	parent := len(r.path)
	for i, v := range list.Elements() {
		r.path = append(strconv.AppendInt(append(r.path[:parent], '['), int64(i), 10), ']')
		if err := r.read(elem, v, dst.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (r *jsonReader) readMembers(s *shape, object jsonvalue.Raw, dst reflect.Value) error {
	parent := len(r.path)
	for name, v := range object.Members() {
		key := jsonvalue.AppendString(nil, name)
		if s.key.isInteger() {
			if n, ok := parseInteger(s.key.kind, name); ok {
				key = []byte(n.decimal())
			}
		}
		r.path = r.path[:parent]
		if err := r.readEntry(s, key, v, dst); err != nil {
			return err
		}
	}
	return nil
}

func (r *jsonReader) readPairs(s *shape, list jsonvalue.Raw, dst reflect.Value) error {
	parent := len(r.path)
	for _, p := range list.Elements() {
		r.path = r.path[:parent]
		pair, err := r.splitPair(p)
		if err == nil {
			err = r.readEntry(s, pair[0], pair[1], dst)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *jsonReader) readEntry(s *shape, k, v jsonvalue.Raw, dst reflect.Value) error {
	if err := r.reserve(s.elem, 1); err != nil {
		return err
	}
	parent, key, elem := len(r.path), reflect.New(s.key.typ).Elem(), reflect.New(s.elem.typ).Elem()
	r.path = append(r.path, "[key]"...)
	if err := r.read(s.key, k, key); err != nil {
		return err
	}
	r.path = fmt.Appendf(r.path[:parent], "[%s]", strings.Trim(string(k), `"`))
	if dst.IsNil() {
		dst.Set(reflect.MakeMap(s.typ))
	}
	if dst.MapIndex(key).IsValid() {
		return r.errorf("occurs twice")
	}
	err := r.read(s.elem, v, elem)
	dst.SetMapIndex(key, elem)
	return err
}

func (r *jsonReader) readStruct(s *shape, v jsonvalue.Raw, dst reflect.Value) error {
	object, fields, parent := maps.Collect(v.Members()), r.structs[s], len(r.path)
	names := fields.match(s, object)
	isUnrelated := parent == 0 && len(names) == 0 && len(object) > 0 && len(fields) > 0
	if isUnrelated {
		return r.errorf("has none of the fields %s", s.fieldNames())
	}
	if hasOwnForm := len(names) < min(len(object), len(fields)) && unmarshalsItself(s.typ); hasOwnForm { // read then calls the method
		return r.errorf("lacks some of the fields %s", s.fieldNames())
	}
	for _, f := range fields {
		r.enter(parent, f.name)
		var err error
		switch name, ok := names[f]; {
		case ok:
			err = r.readField(f, f.unquote(name, object[name]), dst)
		case f.tag != "" && object[f.tag] != nil && !s.hasField(f.tag):
			err = r.errorf("is ambiguous, because the member %q has its tag and the name of another field; "+
				"send a member for each of the two fields", f.tag)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readField reads a field of the struct dst.
func (r *jsonReader) readField(f *jsonField, v jsonvalue.Raw, dst reflect.Value) error {
	for _, i := range f.index {
		if dst.Kind() == reflect.Pointer { // an embedded one
			if dst.IsNil() {
				dst.Set(reflect.New(dst.Type().Elem()))
			}
			dst = dst.Elem()
		}
		dst = dst.Field(i)
	}
	if !dst.IsZero() { // the member for the whole embedded struct has set it
		return nil
	}
	return r.read(f.shape, v, dst)
}

// unquote returns the JSON of a field, given its member. It removes the quotes of the option "string".
func (f *jsonField) unquote(name string, v jsonvalue.Raw) jsonvalue.Raw {
	if !f.isQuoted {
		return v
	}
	inner, err := jsonvalue.Check([]byte(v.Text()))
	isText := pointee(f.shape).kind == kString
	// Under the name of its field, a string may also be one that has no extra quotes.
	if err != nil || (isText && (!inner.IsString() || name == f.name)) {
		return v
	}
	return inner
}
