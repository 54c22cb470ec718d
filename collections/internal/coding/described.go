package coding

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/gojson"
)

// In a collection that does not record the rule of encoding/json, stored values have the JSON of codec.JSON: the names of the
// description, and Base64 for bytes and opaque types. That cannot be told from other JSON, so the conversion must not change.

// describedCoder returns the coder that converts through the description of the Go type.
func (t *Types) describedCoder() (c convertingCoder, err error) {
	const context = "the collection's JSON values were created with v0.14, beside it or from a typed export, so they ignore json tags and JSON methods"
	if t.ownErr != nil {
		return c, fmt.Errorf("%s: %w", context, t.ownErr)
	}
	own := t.own
	format, description := own.description()
	if err := checkDescribed(t.valueType(), "value", description, make(map[reflect.Type]bool)); err != nil {
		return c, fmt.Errorf("%s: %w", context, err)
	}
	exact, err := codec.BareJSON(format, description)
	if err != nil {
		return c, err
	}
	optional := codec.Optional(description) // stored JSON may lack fields with binary methods
	lenient, err := codec.LenientJSON(format, optional)
	if err != nil {
		return c, err
	}
	decodeOptional, err := own.resolve(optional)
	toJSON := func(v any) (text []byte, err error) {
		encoded, err := own.Append(nil, v)
		if err == nil {
			err = exact.Decode(encoded, (*json.RawMessage)(&text))
		}
		return text, err
	}
	fromJSON := func(text []byte, v any) error {
		encoded, err := lenient.Append(nil, (*json.RawMessage)(&text))
		if err != nil {
			return err
		}
		return decodeOptional(encoded, v)
	}
	return convertingCoder{coder: own, toJSON: toJSON, fromJSON: fromJSON, goType: replica.TypeString(format, optional)}, err
}

// checkDescribed returns an error for a part of the type t that would read zero or garbage from the JSON that encoding/json writes.
func checkDescribed(t reflect.Type, path, description string, seen map[reflect.Type]bool) error {
	isOpaque := strings.Contains(description, "binary("+t.String()+")") || strings.Contains(description, "binary("+t.String()+" as ") ||
		reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
	if seen[t] || isOpaque {
		return nil
	}
	seen[t] = true
	switch k := t.Kind(); {
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && gojson.ConvertsItself(t):
		return fmt.Errorf("%s would read text as Base64; declare it as []byte to keep that, or as a string", path)
	case k == reflect.Pointer || k == reflect.Slice || k == reflect.Array || k == reflect.Map:
		return checkDescribed(t.Elem(), path, description, seen)
	case k != reflect.Struct:
		return nil
	}
	for f := range t.Fields() {
		at := cmp.Or(t.Name(), path) + "." + f.Name
		switch m := gojson.MemberOf(f); {
		case !f.IsExported() || (m.Name == "" && !m.Promotes):
		case m.Promotes:
			return fmt.Errorf("the fields of %s are not promoted; declare them in the outer struct, or add the tag `mosaik:%q` to keep one member", at, f.Name)
		case m.Differs:
			return fmt.Errorf("%s would not read the member %q; %s, or `mosaik:%q` to keep what Go programs have written", at, m.Name, tagAdvice(m.Name), f.Name)
		default:
			if err := checkDescribed(f.Type, at, description, seen); err != nil {
				return err
			}
		}
	}
	return nil
}

// tagAdvice returns the change that lets a field read and write a member.
func tagAdvice(member string) string {
	if member == "-" || strings.ContainsFunc(member, isInvalidInTag) {
		return "use the value type any, because no mosaik tag can have that name"
	}
	return fmt.Sprintf("add the tag `mosaik:%q`", member)
}

// isInvalidInTag reports whether codec.For rejects a mosaik tag with the character.
func isInvalidInTag(r rune) bool {
	return r != '_' && r != '-' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
}
