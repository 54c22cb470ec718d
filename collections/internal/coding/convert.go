package coding

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/gojson"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// A handle with a Go type converts JSON values as encoding/json does if the collection records that rule; see
// replica.Schema.StandardJSON. Otherwise it converts them through the description of its type; see described.go.

// convertingCoder stores the values of a Go type as JSON.
type convertingCoder struct {
	coder    // creates values
	toJSON   func(v any) ([]byte, error)
	fromJSON func(text []byte, v any) error
	// renameKeys gives the map keys of a stored value the names that toJSON writes. It is nil unless standard is set.
	renameKeys func(stored string) string
	// standard is set for the conversion of encoding/json, and hasMethods if that calls methods of the type.
	standard, hasMethods bool
	// omittable lists the members that toJSON omits if they are zero.
	omittable []string
	// goType is the type string with which replicas check that the Go type can hold a value. It is empty if they cannot.
	goType string
	// rejection is set if the Go type cannot be used with the collection. Both functions then return it.
	rejection error
}

// standardCoder returns the coder that converts as encoding/json does.
func (t *Types) standardCoder() (convertingCoder, error) {
	c, err := gojson.For(t.valueType())
	if err != nil {
		return convertingCoder{}, err
	}
	standard := convertingCoder{coder: t.own, toJSON: c.Marshal, fromJSON: c.Unmarshal, renameKeys: c.RenameKeys,
		standard: true, hasMethods: c.HasMethods, omittable: c.Omittable}
	if c.Plain && t.ownErr == nil {
		standard.goType = replica.TypeString(t.own.description())
	}
	return standard, nil
}

func (t *Types) valueType() reflect.Type { return reflect.TypeOf(t.own.NewValue()).Elem() }

// jsonValueCoder returns the coder for JSON values, which rejects every value if the rule does not suit the Go type.
func (t *Types) jsonValueCoder(standard bool) coder {
	if _, raw := t.own.(coderOf[json.RawMessage]); raw {
		return coderOf[json.RawMessage]{newCanonicalJSON()}
	}
	if _, untyped := t.own.(AnyCoder); untyped {
		return t.own
	}
	newCoder := t.describedCoder
	if standard {
		newCoder = t.standardCoder
	}
	c, err := newCoder()
	if err == nil {
		return c
	}
	err = fmt.Errorf("%w: %w", fault.ErrTypeMismatch, err)
	return convertingCoder{coder: t.own, standard: standard, rejection: err,
		toJSON: func(any) ([]byte, error) { return nil, err }, fromJSON: func([]byte, any) error { return err }}
}

// adoptJSONValues makes a handle with Go types convert its values to JSON by the collection's rule, unless its types are pinned.
func (t *Types) adoptJSONValues(s *replica.Schema) {
	if t.Current.Load().followsRule(s) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.Current.Load(); !t.Pinned.Load() && !c.followsRule(s) {
		_ = t.setCodecs(c.Key, t.jsonValueCoder(s.StandardJSON()), c.Row.Priority) // it has accepted this key before
	}
}

// followsRule reports whether the codecs have JSON values, and convert them by the rule of a schema.
func (c *Codecs) followsRule(s *replica.Schema) bool {
	return c.Row.Value == jsonvalue.Type && (c.converter == nil || c.converter.standard == s.StandardJSON())
}

// checkConversion returns an error if the codecs cannot convert the JSON values of a schema.
func (c *Codecs) checkConversion(s *replica.Schema) error {
	switch {
	case c.converter == nil || !HasJSONValues(s):
		return nil
	case !c.followsRule(s):
		return fmt.Errorf("%w: the collection now converts JSON values by another rule; open it again", fault.ErrTypeMismatch)
	default:
		return c.converter.rejection
	}
}

func (convertingCoder) description() (name, text string) {
	return jsonvalue.Codec, jsonvalue.Description
}

func (c convertingCoder) Append(dst []byte, v any) ([]byte, error) {
	text, err := c.toJSON(v)
	if err != nil {
		return dst, fmt.Errorf("%w: %w", codec.ErrValue, err)
	}
	return appendCanonical(dst, text)
}

func (c convertingCoder) decode(src []byte, v any) error { return cannotHold(c.fromJSON(src, v)) }

func (convertingCoder) resolve(string) (func([]byte, any) error, error) {
	return nil, codec.ErrIncompatible
}

func (c convertingCoder) former(string) coder { return c }

// converter returns nil unless the handle converts JSON values to a Go type.
func (t *Types) converter() *convertingCoder {
	if c := t.Current.Load(); c != nil {
		return c.converter
	}
	return nil
}

// Converts reports whether the collection has JSON values and the handle's value type cannot hold all of them.
func (t *Types) Converts() bool { return t.converter() != nil }

// CheckImport returns an error if Go types could misread the values of an export whose type is typ, because the schema converts JSON by
// another rule.
func (t *Types) CheckImport(s *replica.Schema, typ string) error {
	if !s.StandardJSON() || typ == "" || strings.HasSuffix(typ, jsonvalue.Description) { // an export of v0.14 has the mark as its first type
		return nil
	}
	if c := t.converter(); (c == nil && !jsonvalue.DependsOnRule(typ)) || (c != nil && c.goType != "") {
		return nil
	}
	return fmt.Errorf("%w: the export has the names of Go fields and Base64, but this collection follows json tags and JSON methods; "+
		"read the entries with a Go type and write them to this collection, or remove the first and last line to import the JSON unchanged",
		fault.ErrTypeMismatch)
}

// GoType returns the type string with which replicas check that the handle can hold a JSON value. It is empty if the handle does not
// convert values, or must check them itself; see [Types.OpaqueRows].
func (t *Types) GoType() replica.Text {
	if c := t.converter(); c != nil {
		return replica.Text(c.goType)
	}
	return ""
}
