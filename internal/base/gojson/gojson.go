// Package gojson converts between JSON and Go values as encoding/json does, with these differences:
//
//   - A mosaik tag names or excludes a field, and takes precedence over the name in its json tag.
//   - A struct that has binary methods, but neither JSON nor text methods, is the Base64 of their output.
//   - An integer field accepts a whole number with an exponent, which is how JavaScript programs send one beyond 2^53.
//   - An integer beyond 2^53 in an interface is a json.Number, because a float64 could round it.
//   - It returns an error where encoding/json would silently lose data: for an unexported field that no tag excludes, for two
//     fields with one name, for fields beside an embedded type with JSON methods, for invalid UTF-8, for an array of another
//     length, and for a top-level object that has none of the fields of a struct that always writes one.
//   - A value in an interface is written without regard to mosaik tags and binary methods. Its unexported fields must be zero or
//     excluded, and a struct with only such fields is rejected, as most errors are.
//   - The methods of a pointer also convert a value that is not addressable.
//   - A map key may also have the name that its JSON or text methods give it. It is written with that name if the name of
//     encoding/json would not be read back as the same key.
package gojson

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// standard selects the behavior of encoding/json, except where that loses data. The legacy rules skip the methods of a
// value that is not addressable, such as a big.Int in a map.
var standard = json.JoinOptions(jsonv1.DefaultOptionsV1(),
	jsonv1.CallMethodsWithLegacySemantics(false), jsonv1.UnmarshalArrayFromAnyLength(false), jsontext.AllowInvalidUTF8(false))

// Converter converts the values of one type. It is safe for concurrent use.
type Converter struct {
	// Plain is set if the members of the JSON have the names that package codec gives to the fields, apart from their case, and if
	// no part of the type has a JSON form of its own.
	Plain bool
	// HasMethods is set if a part of the type other than time.Time converts itself, so that it may reject its own output.
	HasMethods bool
	// Omittable lists the members, at any depth, that have the option omitempty or omitzero.
	Omittable []string

	// standIn is the type that package json receives; see standIns.
	standIn reflect.Type
	options json.Options
	// object is the struct that the type is or points to, or nil if an object need not have any of its fields.
	object reflect.Type
	// hasAmbiguousKeys is set if hasTwoNames holds for the keys of a map in the type.
	hasAmbiguousKeys bool
}

var converters sync.Map // reflect.Type -> *Converter

// For returns the converter for the type t. Its error names the field that JSON cannot represent, and a remedy.
func For(t reflect.Type) (*Converter, error) {
	if c, ok := converters.Load(t); ok {
		return c.(*Converter), nil
	}
	s := survey{seen: map[reflect.Type]bool{}}
	if err := s.visit(t, t.String()); err != nil {
		return nil, err
	}
	c := &Converter{Plain: !s.differs && !s.hasMethods, HasMethods: s.hasMethods, Omittable: s.omittable, options: standard,
		hasAmbiguousKeys: s.hasAmbiguousKeys}
	if s.hasInterface {
		c.options = withWriter(c.options, json.JoinMarshalers(json.MarshalToFunc(writePlain), json.MarshalToFunc(rejectLoss)))
		c.options = withReader(c.options, json.UnmarshalFromFunc(readNumber))
	}
	if s.hasInterface || s.hasAmbiguousKeys {
		c.options = withWriter(c.options, json.MarshalToFunc(writeKey))
	}
	if s.hasAmbiguousKeys {
		c.options = withReader(c.options, json.UnmarshalFromFunc(readKey))
	}
	b := standIns{built: map[reflect.Type]reflect.Type{}, hooked: map[reflect.Type]reflect.Type{}}
	c.standIn = b.of(t)
	if len(b.hooked) > 0 {
		c.options = b.withHooks(c.options)
	}
	if object := pointee(t); object.Kind() == reflect.Struct && !ConvertsItself(object) && !isBinary(object) {
		c.object = object
		if mayBeEmpty(object) { // an update can then leave only unknown members
			c.object, c.Plain = nil, false
		}
	}
	converters.Store(t, c)
	return c, nil
}

// withWriter adds a hook to options, which runs before their other hooks.
func withWriter(options json.Options, hook *json.Marshalers) json.Options {
	others, _ := json.GetOption(options, json.WithMarshalers)
	return json.JoinOptions(options, json.WithMarshalers(json.JoinMarshalers(hook, others)))
}

// withReader is like withWriter for a hook of Unmarshal.
func withReader(options json.Options, hook *json.Unmarshalers) json.Options {
	others, _ := json.GetOption(options, json.WithUnmarshalers)
	return json.JoinOptions(options, json.WithUnmarshalers(json.JoinUnmarshalers(hook, others)))
}

// MarshalAny returns the JSON that a field of the type any has if it holds v.
func MarshalAny(v any) ([]byte, error) {
	if isPlain(v, maxPlainDepth) {
		return json.Marshal(v, standard)
	}
	c, err := For(reflect.TypeFor[any]())
	if err != nil {
		return nil, err
	}
	return c.Marshal(&v)
}

// CheckStandard returns an error if encoding/json itself would omit an unexported field of the type t.
func CheckStandard(t reflect.Type) error {
	s := survey{seen: map[reflect.Type]bool{}, ignoresBinary: true}
	return s.visit(t, t.String())
}

// Marshal returns the JSON of the value that v points to.
func (c *Converter) Marshal(v any) ([]byte, error) { return json.Marshal(as(c.standIn, v), c.options) }

// Unmarshal stores JSON in the zero value that v points to.
func (c *Converter) Unmarshal(text []byte, v any) error {
	value := reflect.ValueOf(v)
	err := json.Unmarshal(text, as(c.standIn, v), c.options)
	if err != nil && bytes.Contains(text, []byte("e+")) {
		value.Elem().SetZero()
		err = json.Unmarshal(stringOrExponent.ReplaceAllFunc(text, expandExponent), as(c.standIn, v), c.options)
	}
	if err != nil {
		return c.locate(text, err)
	}
	if c.object == nil {
		return nil
	}
	for value.Kind() == reflect.Pointer && !value.IsNil() {
		value = value.Elem()
	}
	if value.IsZero() && c.lacksAllFields(text) {
		return fmt.Errorf("the object has none of the fields of %v", c.object)
	}
	return nil
}

// readNumber reads a number into an interface.
func readNumber(d *jsontext.Decoder, v *any) error {
	if d.PeekKind() != jsontext.KindNumber {
		return errors.ErrUnsupported // selects the default
	}
	text, err := d.ReadValue()
	if err != nil {
		return err
	}
	number := jsonv1.Number(text)
	approximate, err := number.Float64()
	if mayBeRounded := math.Abs(approximate) >= 1<<53 && !bytes.ContainsAny(text, ".eE"); mayBeRounded {
		*v = number
		return nil
	}
	*v = approximate
	return err
}

// locate adds the field to an error of Unmarshal. The errors of encoding/json lack it if they come from a method.
func (c *Converter) locate(text []byte, err error) error {
	again := json.Unmarshal(text, reflect.New(c.standIn).Interface(), c.options, jsonv1.ReportErrorsWithLegacySemantics(false))
	if e, ok := errors.AsType[*json.SemanticError](again); ok && e.JSONPointer != "" {
		return fmt.Errorf("field %s: %w", strings.Join(slices.Collect(e.JSONPointer.Tokens()), "."), err)
	}
	return err
}

// stringOrExponent matches a string, or a number in canonical form whose exponent is small enough for a 64-bit integer.
var stringOrExponent = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\b[\d.]+e\+1\d\b`)

// expandExponent converts a match of stringOrExponent to an integer literal, if it is a whole number.
func expandExponent(match []byte) []byte {
	if n, ok := new(big.Rat).SetString(string(match)); ok && n.IsInt() {
		return n.Num().Append(nil, 10)
	}
	return match
}

// lacksAllFields reports whether text is an object that has members, but none for a field of the struct.
func (c *Converter) lacksAllFields(text []byte) bool {
	var members map[string]jsontext.Value
	if !bytes.Contains(text, []byte(":")) || json.Unmarshal(text, &members, standard) != nil {
		return false
	}
	for name := range members {
		probe, _ := json.Marshal(map[string]any{name: nil}) // the name is valid
		if json.Unmarshal(probe, reflect.New(c.standIn).Interface(), c.options, json.RejectUnknownMembers(true)) == nil {
			return false
		}
	}
	return true
}
