package codec

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unicode"
)

// kind specifies how a value is encoded.
type kind uint8

const (
	kBool kind = iota
	kU8
	kU16
	kU32
	kU64
	kUint
	kI8
	kI16
	kI32
	kI64
	kInt
	kF32
	kF64
	kF32Key // floats in map keys
	kF64Key
	kString
	kBytes // slice of u8 or i8
	kRaw   // array of u8 or i8
	kTime
	kBigInt
	kBigRat
	kOption
	kSlice
	kArray
	kStruct
	kMap
	kUnion
	kBinary
	kProto

	// The following kinds occur only in shapes that a resolver builds.
	kCast   // number that was written as another kind
	kSome   // pointer to a value that was written without a pointer
	kOrZero // value that was written as a pointer; nil is read as zero
	kSkip   // fields that the reader does not have
)

// shape describes how a type is encoded. The shapes of a type form a graph, which is cyclic if the type is recursive. A
// shape is immutable once its program is compiled.
type shape struct {
	kind kind
	// typ is the Go type. It is nil for a shape that was parsed from a description.
	typ reflect.Type
	// fields holds the fields of a kStruct or kSkip.
	fields []field
	// key is the key of a kMap.
	key *shape
	// elem is the element of a kOption, kSlice, kArray, kMap, kBytes, kRaw, kSome or kOrZero. For a kCast it is the
	// number as it was written.
	elem *shape
	// len is the number of elements of a kArray or kRaw.
	len int
	// cases holds the members of a kUnion, sorted by tag.
	cases []branch
	// union describes the interface of a kUnion that has a Go type.
	union *union
	// name is the type name of a kBinary or kProto. For a kSkip it is the path of the enclosing struct.
	name string
	// to is the kind of the destination variable of a kCast.
	to kind
	// opaque encodes a kBinary that has a Go type.
	opaque *opaque

	// strict is true for an opaque part that is written by a codec from Strict.
	strict bool
	// bare is true for the root of a strict type that has no length prefix.
	bare bool
	// message holds the fields that a kProto may have. It is nil if they are unknown, or need no check. written holds the
	// writer's fields in a shape that a resolver builds, and may be nil too.
	message, written *message

	// rawJSON is true for a kBytes that is a marked json.RawMessage. applyMarkers sets it.
	rawJSON bool

	// min is the minimum encoded size in bytes. It is zero only if every value has an empty encoding.
	min int
	// steps encodes and decodes a value, given its address.
	steps []step
	// scratch is a pool of *mapScratch for a kMap.
	scratch sync.Pool
}

type field struct {
	name   string
	offset uintptr
	shape  *shape
}

// branch is a union member and the shape of its payload. payload is nil if the reader does not have the member.
type branch struct {
	*member
	payload *shape
}

// shapeBuilder builds the shape graph of a Go type. Map keys get separate shapes, because floats are encoded
// differently in keys.
type shapeBuilder struct {
	cfg  config
	done map[shapeKey]*shape
}

type shapeKey struct {
	typ reflect.Type
	key bool
}

var scalars = map[reflect.Kind]kind{
	reflect.Bool: kBool, reflect.String: kString, reflect.Float32: kF32, reflect.Float64: kF64,
	reflect.Uint8: kU8, reflect.Uint16: kU16, reflect.Uint32: kU32, reflect.Uint64: kU64, reflect.Uint: kUint,
	reflect.Int8: kI8, reflect.Int16: kI16, reflect.Int32: kI32, reflect.Int64: kI64, reflect.Int: kInt,
}

// build returns the shape of t. path is the location of t, for error messages.
func (b *shapeBuilder) build(t reflect.Type, key bool, path string) (*shape, error) {
	if s, ok := b.done[shapeKey{t, key}]; ok {
		return s, nil
	}
	s := &shape{typ: t}
	b.done[shapeKey{t, key}] = s
	if err := b.fill(s, key, path); err != nil {
		return nil, err
	}
	return s, nil
}

func (b *shapeBuilder) fill(s *shape, key bool, path string) error {
	t := s.typ
	if r := b.cfg.registrationOf(t); r != nil {
		opaqueShape(s, r)
		return nil
	}
	switch name, ok, err := messageName(reflect.PointerTo(t)); {
	case err != nil:
		return pathError(path, "%w", err)
	case ok:
		s.kind, s.name = kProto, name
		return nil
	}
	switch hasMethods, err := hasBinaryMethods(t); {
	case err != nil:
		return pathError(path, "%w", err)
	case key && t == urlType:
		return invalidKeyError(path, t)
	case hasMethods:
		opaqueShape(s, nil)
		return nil
	}
	if k, ok := standardKind(t); ok {
		if key {
			return invalidKeyError(path, t)
		}
		s.kind = k
		return nil
	}
	if k, ok := scalars[t.Kind()]; ok {
		if key && k == kF32 {
			k = kF32Key
		}
		if key && k == kF64 {
			k = kF64Key
		}
		s.kind = k
		return nil
	}
	switch t.Kind() {
	case reflect.Struct:
		s.kind = kStruct
		return b.fillStruct(s, key, path)
	case reflect.Array:
		return b.fillArray(s, key, path)
	case reflect.Slice:
		return b.fillSlice(s, path)
	case reflect.Map:
		return b.fillMap(s, path)
	case reflect.Pointer:
		if key {
			return invalidKeyError(path, t)
		}
		s.kind = kOption
		return b.fillElem(s, key, path)
	case reflect.Interface:
		return b.fillUnion(s, key, path)
	default:
		return pathError(path, "%v has no encoding", t)
	}
}

func (b *shapeBuilder) fillElem(s *shape, key bool, path string) (err error) {
	s.elem, err = b.build(s.typ.Elem(), key, path)
	return err
}

func (b *shapeBuilder) fillStruct(s *shape, key bool, path string) error {
	names := map[string]string{}
	for f := range s.typ.Fields() {
		name, skip, err := fieldName(f)
		at := joinPath(path, f.Name)
		switch {
		case err != nil:
			return pathError(at, "%w", err)
		case !skip && !f.IsExported():
			return pathError(at, "is not exported; export it, exclude it with the tag `mosaik:\"-\"`, "+
				"give %v the methods AppendBinary and UnmarshalBinary, or %s", s.typ, registerAdvice(s.typ))
		case isHiddenFromJSON(f) && len(b.cfg.unregistered) == 0: // data that predates a registered codec has the field
			return b.hiddenFieldError(f, key, at)
		}
		if skip {
			if key && f.Name != "_" {
				return pathError(at, "an excluded field makes different map keys equal")
			}
			continue
		}
		if other, ok := names[name]; ok {
			return pathError(at, "has the same name as field %s", other)
		}
		names[name] = f.Name
		inner, err := b.build(f.Type, key, at)
		if err != nil {
			return withRegisterAdvice(err, s.typ)
		}
		s.fields = append(s.fields, field{name, f.Offset, inner})
		if part := inner.innermost(); b.cfg.marksRawJSON && part.typ == rawMessageType && part.kind == kBytes {
			empty, _ := b.build(reflect.TypeFor[struct{}](), key, at) // it has no field that could fail
			s.fields = append(s.fields, field{name + rawJSONSuffix, f.Offset, empty})
		}
	}
	return nil
}

// fieldName returns the name of a field in the description, and whether the field is excluded.
func fieldName(f reflect.StructField) (name string, skip bool, err error) {
	tag, tagged := f.Tag.Lookup("mosaik")
	switch {
	case tag == "-" || f.Name == "_":
		return "", true, nil
	case !tagged:
		return f.Name, false, nil
	case tag == "" || strings.ContainsFunc(tag, func(r rune) bool { return !isTagRune(r) }):
		return "", false, fmt.Errorf("tag `mosaik:%q`: a name may contain only letters, digits, _ and -", tag)
	default:
		return tag, false, nil
	}
}

// isTagRune accepts all characters of Go identifiers, so that a tag can keep the former name of any field.
func isTagRune(r rune) bool { return isNameRune(r) || unicode.IsLetter(r) || unicode.IsDigit(r) }

func isNameRune(r rune) bool {
	return r == '_' || r == '-' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
}

func (b *shapeBuilder) fillArray(s *shape, key bool, path string) error {
	s.kind, s.len = kArray, s.typ.Len()
	if err := b.fillElem(s, key, path+"[]"); err != nil {
		return err
	}
	if isByte(s.elem) {
		s.kind = kRaw
	}
	return nil
}

func (b *shapeBuilder) fillSlice(s *shape, path string) error {
	s.kind = kSlice
	if err := b.fillElem(s, false, path+"[]"); err != nil {
		return err
	}
	if isByte(s.elem) {
		s.kind = kBytes
	}
	return nil
}

func isByte(s *shape) bool { return s.kind == kU8 || s.kind == kI8 }

func (b *shapeBuilder) fillMap(s *shape, path string) (err error) {
	s.kind = kMap
	if s.key, err = b.build(s.typ.Key(), true, path+"[key]"); err != nil {
		return err
	}
	return b.fillElem(s, false, path+"[]")
}

func (b *shapeBuilder) fillUnion(s *shape, key bool, path string) error {
	if key {
		return pathError(path, "interface %v is not a valid map key", s.typ)
	}
	u, ok := b.cfg.unions[s.typ]
	if !ok {
		return pathError(path, "interface %v has no encoding; list its members with WithUnion if you can pass a codec, "+
			"use a struct with a pointer for each member, or give a collection the option JSONValues", s.typ)
	}
	s.kind, s.union = kUnion, u
	for i := range u.members {
		m := &u.members[i]
		payload, err := b.build(m.payload, false, fmt.Sprintf("%s.(%v)", path, m.typ))
		if err != nil {
			return err
		}
		s.cases = append(s.cases, branch{m, payload})
	}
	return nil
}

func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// invalidKeyError returns the error for a key type that contains a pointer, such as the location of a time.Time. The ==
// operator compares the addresses in such keys.
func invalidKeyError(path string, t reflect.Type) error {
	return pathError(path, "%v is not a valid map key: equal values can differ under ==; use a number, a string, or a type without pointers", t)
}

// pathError returns an error that is prefixed with the path of the offending field.
func pathError(path, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if path == "" {
		return err
	}
	return fmt.Errorf("%s: %w", path, err)
}
