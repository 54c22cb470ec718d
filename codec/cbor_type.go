package codec

import (
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// The CBOR library silently drops fields that it cannot encode, and gives some distinct values the same encoding. This
// file therefore validates each type before its first value is encoded. If the type alone does not guarantee a round
// trip, it also validates each value.

var (
	marshalCBOR = method{"MarshalCBOR", reflect.TypeFor[cbor.Marshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("MarshalCBOR") }}
	unmarshalCBOR = method{"UnmarshalCBOR", reflect.TypeFor[cbor.Unmarshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("UnmarshalCBOR") }}

	errZeroTime = errors.New("a pointer to the zero time would decode as nil")
)

// isCBORBuiltin reports whether the CBOR library has built-in support for t.
func isCBORBuiltin(t reflect.Type) bool {
	switch t {
	case timeType, reflect.TypeFor[big.Int](), reflect.TypeFor[cbor.RawTag](), reflect.TypeFor[cbor.RawMessage](),
		reflect.TypeFor[cbor.ByteString](), reflect.TypeFor[cbor.SimpleValue]():
		return true
	}
	return false
}

// cborChecker validates a type and holds the information needed to validate its values. It is read-only once checkCBOR
// has returned.
type cborChecker struct {
	// done is the set of types that have been visited.
	done map[shapeKey]bool
	// active is the set of types whose check is in progress.
	active map[reflect.Type]bool
	// opaque is the set of types that encode themselves or are built into the library.
	opaque map[reflect.Type]bool
	// fields holds the indices of the encoded fields of each struct type.
	fields map[reflect.Type][]int
	// checkValues is true if some values of the type do not survive a round trip.
	checkValues bool
}

// checkCBOR returns a checker for t, or an error if values of t would not survive a round trip.
func checkCBOR(t reflect.Type) (*cborChecker, error) {
	c := &cborChecker{done: map[shapeKey]bool{}, active: map[reflect.Type]bool{},
		opaque: map[reflect.Type]bool{}, fields: map[reflect.Type][]int{}}
	if err := c.check(t, false, ""); err != nil {
		return nil, fmt.Errorf("%w %v: %w", ErrType, t, err)
	}
	return c, nil
}

func (c *cborChecker) check(t reflect.Type, key bool, path string) error {
	if c.active[t] {
		c.checkValues = true // Values of a recursive type can be nested without limit.
	}
	if c.done[shapeKey{t, key}] {
		return nil
	}
	c.done[shapeKey{t, key}], c.active[t] = true, true
	defer delete(c.active, t)
	switch hasMethods, err := hasCBORMethods(t); {
	case err != nil:
		return pathError(path, "%w", err)
	case key && (t == timeType || t == urlType || t.Kind() == reflect.Pointer):
		return invalidKeyError(path, t)
	case hasMethods || isCBORBuiltin(t):
		c.opaque[t] = true
		c.checkValues = c.checkValues || t == urlType
		return nil
	}
	switch t.Kind() {
	case reflect.Struct:
		return c.checkStruct(t, key, path, map[string]string{})
	case reflect.Map:
		if err := c.check(t.Key(), true, path+"[key]"); err != nil {
			return err
		}
		return c.check(t.Elem(), false, path+"[]")
	case reflect.Slice, reflect.Array:
		return c.check(t.Elem(), key, path+"[]")
	case reflect.Pointer:
		return c.checkPointer(t.Elem(), path)
	case reflect.Interface:
		if t.NumMethod() > 0 {
			return pathError(path, "interface %v cannot be decoded; use For with WithUnion", t)
		}
		return pathError(path, "a value in %v decodes as a different type (an int as a uint64, a struct as a map); "+
			"use For with WithUnion, or cbor.RawMessage", t)
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer, reflect.Uintptr:
		return pathError(path, "%v has no encoding", t)
	default:
		return nil
	}
}

func (c *cborChecker) checkPointer(elem reflect.Type, path string) error {
	if err := c.check(elem, false, path); err != nil {
		return err
	}
	switch elem.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if !c.opaque[elem] || isCBORBuiltin(elem) {
			return pathError(path, "a pointer to a nil %v would decode as nil; use %v", elem, elem)
		}
	}
	c.checkValues = c.checkValues || elem == timeType
	return nil
}

// checkStruct checks the fields of t. The fields of embedded structs are encoded as if t declared them.
func (c *cborChecker) checkStruct(t reflect.Type, key bool, path string, names map[string]string) error {
	c.fields[t] = nil
	for f := range t.Fields() {
		at := joinPath(path, f.Name)
		tag, err := readCBORTag(f)
		if err != nil {
			return pathError(at, "%w", err)
		}
		if tag.skip {
			if key && f.Name != "_" {
				return pathError(at, "an excluded field makes different map keys equal")
			}
			continue
		}
		c.fields[t] = append(c.fields[t], f.Index[0])
		if f.Anonymous && !tag.named && f.Type.Kind() == reflect.Struct && !isCBORBuiltin(f.Type) {
			if hasMethods, _ := hasCBORMethods(f.Type); !hasMethods {
				if err := c.checkStruct(f.Type, key, at, names); err != nil {
					return err
				}
				continue
			}
		}
		switch elem := f.Type; {
		case !f.IsExported():
			return pathError(at, "is not exported; export it, exclude it with the tag `cbor:\"-\"`, "+
				"or give %v the methods MarshalBinary and UnmarshalBinary", t)
		case f.Anonymous && !tag.named && (elem.Kind() == reflect.Struct || elem.Kind() == reflect.Pointer && elem.Elem().Kind() == reflect.Struct):
			return pathError(at, "%v is embedded, and its value would be lost; give it the tag `cbor:%q`", elem, f.Name)
		}
		if other, ok := names[tag.name]; ok {
			return pathError(at, "has the same name %q as %s, and both would be dropped", tag.name, other)
		}
		names[tag.name] = at
		if err := c.check(f.Type, key, at); err != nil {
			return err
		}
	}
	return nil
}

// cborTag is the parsed tag of a struct field.
type cborTag struct {
	// name is the key under which the field is encoded.
	name string
	// named is true if the tag sets the name.
	named bool
	// skip is true if the field is not encoded.
	skip bool
}

// readCBORTag parses the tags of a field as the library does: it uses the json tag if there is no cbor tag, and ignores
// the mosaik tag. It returns an error if CBOR and For would disagree on whether the field is encoded, or if CBOR would
// ignore a name that the mosaik tag sets.
func readCBORTag(f reflect.StructField) (cborTag, error) {
	tag, hasMethods := f.Tag.Get("cbor"), f.Tag.Get("mosaik")
	if f.Name == "_" || tag == "-" {
		return cborTag{skip: true}, nil
	}
	if tag == "" {
		tag = f.Tag.Get("json")
	}
	visible := f.IsExported() || f.Anonymous
	switch {
	case hasMethods == "-" && visible && tag != "-":
		return cborTag{}, errors.New("is excluded by the tag `mosaik:\"-\"`, which CBOR ignores; add the tag `cbor:\"-\"`")
	case hasMethods == "-":
		return cborTag{skip: true}, nil
	case tag == "-" && visible:
		return cborTag{}, fmt.Errorf("would be excluded by the tag `json:\"-\"`; "+
			"add the tag `cbor:%q` to encode it, or `cbor:\"-\"`", f.Name)
	}
	name, options, _ := strings.Cut(tag, ",")
	named := name != ""
	if !named {
		name = f.Name
	}
	if hasMethods != "" && hasMethods != name {
		return cborTag{}, fmt.Errorf("is renamed to %q by the mosaik tag, which CBOR ignores; add the tag `cbor:%q`", hasMethods, hasMethods)
	}
	if strings.Contains(","+options+",", ",keyasint,") {
		n, err := strconv.Atoi(name)
		if err != nil {
			return cborTag{}, fmt.Errorf("has the option keyasint, but %q is not a number", name)
		}
		name = strconv.Itoa(n) + ",keyasint" // An integer key differs from a string key with the same digits.
	}
	return cborTag{name: name, named: named}, nil
}

// hasCBORMethods reports whether t has methods that encode and decode it.
func hasCBORMethods(t reflect.Type) (bool, error) {
	if isCBORBuiltin(t) || t.Kind() == reflect.Interface {
		return false, nil
	}
	for _, pair := range [][2]method{{marshalCBOR, unmarshalCBOR}, {marshalBinary, unmarshalBinary}} {
		encodes, decodes := pair[0].has(t), pair[1].has(t)
		if !encodes && !decodes {
			continue
		}
		if encodes && decodes {
			return true, checkNotPromoted(t, pair[:]...)
		}
		if encodes {
			return true, fmt.Errorf("%v has %s but not %s", t, pair[0].name, pair[1].name)
		}
		return true, fmt.Errorf("%v has %s but not %s", t, pair[1].name, pair[0].name)
	}
	return false, nil
}

// checkValue returns an error if v would not survive a round trip. That is the case if v is cyclic, is nested too
// deeply to be decoded, or contains a URL or a time pointer that would decode to a different value. levels is the
// number of enclosing arrays, maps and structs.
func (c *cborChecker) checkValue(v reflect.Value, levels int) error {
	if levels > MaxDepth {
		return errDepth
	}
	if v.Kind() <= reflect.Complex128 || v.Kind() == reflect.String {
		return nil
	}
	if t := v.Type(); c.opaque[t] {
		if t != urlType {
			return nil
		}
		u := v.Interface().(url.URL)
		return checkURL(&u)
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		if t, ok := v.Interface().(*time.Time); ok && t.IsZero() {
			return errZeroTime
		}
		return c.checkValue(v.Elem(), levels)
	case reflect.Struct:
		for _, i := range c.fields[v.Type()] {
			if err := c.checkValue(v.Field(i), levels+1); err != nil {
				return err
			}
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() <= reflect.Complex128 {
			return nil
		}
		for i := range v.Len() {
			if err := c.checkValue(v.Index(i), levels+1); err != nil {
				return err
			}
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			if err := c.checkValue(it.Key(), levels+1); err != nil {
				return err
			}
			if err := c.checkValue(it.Value(), levels+1); err != nil {
				return err
			}
		}
	}
	return nil
}
