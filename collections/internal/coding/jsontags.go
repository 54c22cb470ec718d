package coding

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/proto"
)

// JSON values use the names that the codec gives to fields, and the codec ignores json tags. Honoring them would rename the members that
// programs have already stored, so a handle only warns.

const jsonTagWarning = "json tags have no effect on JSON values, so a field does not read or write the member that its tag names"

// warnOfJSONTags logs each field of the value type whose json tag names another member than the field uses.
func (t *Types) warnOfJSONTags() {
	_, description := t.Value.description()
	seen := make(map[reflect.Type]bool)
	var visit func(typ reflect.Type, path string)
	visit = func(typ reflect.Type, path string) {
		if seen[typ] || encodesItself(typ, description) {
			return
		}
		seen[typ] = true
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array:
			visit(typ.Elem(), path)
		case reflect.Map:
			visit(typ.Key(), path)
			visit(typ.Elem(), path)
		case reflect.Struct:
			for f := range typ.Fields() {
				if !f.IsExported() || f.Tag.Get("mosaik") == "-" {
					continue
				}
				field := cmp.Or(typ.Name(), path) + "." + f.Name
				if member := missedMember(f); member != "" {
					t.WarnOnce(field+" "+member, jsonTagWarning, "field", field, "member", member, "fix", tagAdvice(member))
				}
				visit(f.Type, field)
			}
		}
	}
	visit(reflect.TypeOf(t.Value.NewValue()).Elem(), "value")
}

// encodesItself reports whether a part of the type with the description is stored as bytes, so that its fields have no names.
func encodesItself(t reflect.Type, description string) bool {
	return strings.Contains(description, "binary("+t.String()+")") || reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
}

// missedMember returns the name in a field's json tag if the field does not read that member, and otherwise an empty string.
func missedMember(f reflect.StructField) string {
	tag := f.Tag.Get("json")
	member, _, _ := strings.Cut(tag, ",")
	_, named := f.Tag.Lookup("mosaik") // the program has chosen the name
	if named || tag == "-" || strings.EqualFold(member, f.Name) {
		return ""
	}
	return member
}

// tagAdvice returns the change that lets a field read and write a member.
func tagAdvice(member string) string {
	if member == "-" || strings.ContainsFunc(member, isInvalidInTag) {
		return "no mosaik tag can have this name; rename the member, or use the value type any"
	}
	return fmt.Sprintf("add the tag `mosaik:%q`", member)
}

// isInvalidInTag reports whether codec.For rejects a mosaik tag with the character.
func isInvalidInTag(r rune) bool {
	return r != '_' && r != '-' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
}
