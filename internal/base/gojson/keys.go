package gojson

import (
	"bytes"
	"encoding"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"
)

// encoding/json ignores the JSON methods of a map key, and some of its text methods. The options in standard call them, as for a
// value, and stored JSON has such names. A key is therefore written by the first rule if it can be read back, and read by both.

// keyRule converts keys as encoding/json does.
var keyRule = json.JoinOptions(standard, jsonv1.CallMethodsWithLegacySemantics(true))

// hasTwoNames reports whether keyRule and standard may give different names to a key of the type t.
func hasTwoNames(t reflect.Type) bool {
	own := pointee(t)
	if own.PkgPath() == "" || own == reflect.TypeFor[time.Time]() {
		return false
	}
	writesText := implements[encoding.TextMarshaler](own) || implements[encoding.TextAppender](own)
	ignoresText := t.Kind() == reflect.String || !t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	return hasJSONMethods(own) || (writesText && ignoresText)
}

// isAmbiguousKey reports whether v points to a map key that has two names. The arguments before it are the result of StackIndex for
// the innermost level.
func isAmbiguousKey(kind jsontext.Kind, tokens int64, v any) bool {
	isName := kind == jsontext.KindBeginObject && tokens%2 == 0
	return isName && hasTwoNames(reflect.TypeOf(v).Elem())
}

// writeKey is the hook that writes a key with two names.
func writeKey(e *jsontext.Encoder, v any) error {
	if kind, tokens := e.StackIndex(e.StackDepth()); !isAmbiguousKey(kind, tokens, v) {
		return errors.ErrUnsupported // selects the default
	}
	name, err := nameOf(reflect.ValueOf(v).Elem())
	if err != nil {
		return err
	}
	return e.WriteValue(name)
}

// readKey is the hook that reads a key with two names.
func readKey(d *jsontext.Decoder, v any) error {
	if kind, tokens := d.StackIndex(d.StackDepth()); !isAmbiguousKey(kind, tokens, v) {
		return errors.ErrUnsupported
	}
	name, err := d.ReadValue()
	if err != nil {
		return err
	}
	target := reflect.ValueOf(v).Elem()
	key, err := keyOf(name, target.Type())
	if err == nil {
		target.Set(key)
	}
	return err
}

// nameOf returns the name that encoding/json gives to a key. It returns the output of the key's methods instead if only that is read
// back as the key, or if encoding/json rejects the key.
func nameOf(key reflect.Value) (jsontext.Value, error) {
	isReadBack := func(name jsontext.Value) bool {
		read, err := keyOf(name, key.Type())
		return err == nil && read.Equal(key)
	}
	name, err := marshalKey(key, keyRule)
	if err == nil && isReadBack(name) {
		return name, nil
	}
	if own, ownErr := marshalKey(key, standard); ownErr == nil && (err != nil || isReadBack(own)) {
		return own, nil
	}
	return name, err
}

// keyOf returns the key that has a name. A name that the key's methods write takes precedence, because encoding/json would accept it
// for any string type, and return another key.
func keyOf(name jsontext.Value, t reflect.Type) (reflect.Value, error) {
	own, ownErr := unmarshalKey(name, t, standard)
	if ownErr == nil {
		if again, err := marshalKey(own, standard); err == nil && isSameName(again, name) {
			return own, nil
		}
	}
	if key, err := unmarshalKey(name, t, keyRule); err == nil {
		return key, nil
	}
	return own, ownErr
}

func isSameName(a, b jsontext.Value) bool {
	a, errA := jsontext.AppendUnquote(nil, a)
	b, errB := jsontext.AppendUnquote(nil, b)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// afterName ends an object with one member. Package json applies the rules for keys only to a whole map.
const afterName = ":false}"

func marshalKey(key reflect.Value, rule json.Options) (jsontext.Value, error) {
	m := reflect.MakeMap(reflect.MapOf(key.Type(), reflect.TypeFor[bool]()))
	m.SetMapIndex(key, reflect.ValueOf(false))
	text, err := json.Marshal(m.Interface(), rule)
	if err != nil {
		return nil, err
	}
	return text[1 : len(text)-len(afterName)], nil
}

func unmarshalKey(name jsontext.Value, t reflect.Type, rule json.Options) (reflect.Value, error) {
	m := reflect.New(reflect.MapOf(t, reflect.TypeFor[bool]()))
	if err := json.Unmarshal(slices.Concat([]byte("{"), name, []byte(afterName)), m.Interface(), rule); err != nil {
		return reflect.Value{}, err
	}
	return m.Elem().MapKeys()[0], nil
}

// RenameKeys returns text with the names that Marshal gives to the keys of its maps, and leaves the rest unchanged. Unmarshal must
// accept text. Without this step, a merge would take a key under its other name for a member that the type lacks, and preserve it.
func (c *Converter) RenameKeys(text string) string {
	if !c.hasAmbiguousKeys {
		return text
	}
	var renamed strings.Builder
	copied := 0
	rename := func(d *jsontext.Decoder, v any) error {
		previousEnd := int(d.InputOffset())
		if err := readKey(d, v); err != nil {
			return err
		}
		name, err := nameOf(reflect.ValueOf(v).Elem())
		if err == nil {
			renamed.WriteString(text[copied : previousEnd+strings.IndexByte(text[previousEnd:], '"')])
			renamed.Write(name)
			copied = int(d.InputOffset())
		}
		return err
	}
	// The decoder continues after an integer with an exponent, which is the only error that Unmarshal tolerates.
	_ = json.Unmarshal([]byte(text), reflect.New(c.standIn).Interface(), withReader(c.options, json.UnmarshalFromFunc(rename)))
	return withoutDuplicates(renamed.String() + text[copied:])
}

// withoutDuplicates keeps the last of the members with one name, as Unmarshal does for a key that occurs under both of its names.
func withoutDuplicates(text string) string {
	if jsontext.Value(text).IsValid() {
		return text
	}
	d := jsonv1.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var v any
	_ = d.Decode(&v) // the text is valid apart from its duplicates
	unique, _ := jsonv1.Marshal(v)
	return string(unique)
}
