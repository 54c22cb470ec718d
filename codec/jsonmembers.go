package codec

import (
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/gojson"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// This file decides which member of an object each field reads in a decoder from JSONDecoder.

// jsonField is a field of a struct, or a field that encoding/json promotes from an embedded struct.
type jsonField struct {
	shape *shape
	// index locates the field, as in reflect.Value.FieldByIndex.
	index []int
	// name is the name in the description. tag is the name in encoding/json, and is empty if the field has none.
	name, tag string
	// isTagged is set if a tag has given the name, and isQuoted if the json tag has the option "string".
	isTagged, isQuoted bool
	// promotes is set for an embedded struct whose fields are in the list too.
	promotes bool
}

func (f *jsonField) isPromoted() bool { return len(f.index) > 1 }

// hides reports whether encoding/json withholds a name that both fields have from other.
func (f *jsonField) hides(other *jsonField) bool {
	winsTie := f.isTagged || !other.isTagged
	return len(f.index) < len(other.index) || (len(f.index) == len(other.index) && winsTie)
}

// jsonFields lists the fields of a struct in the order of their depth.
type jsonFields []*jsonField

func jsonFieldsOf(s *shape) (visible jsonFields) {
	all := appendJSONFields(nil, s, nil, nil)
	slices.SortStableFunc(all, func(a, b *jsonField) int { return len(a.index) - len(b.index) })
	for _, f := range all {
		isHidden := f.tag == "" || slices.ContainsFunc(all, func(g *jsonField) bool { return g != f && g.tag == f.tag && g.hides(f) })
		switch {
		case !isHidden:
			visible = append(visible, f)
		case !f.isPromoted():
			untagged := *f
			untagged.tag = ""
			visible = append(visible, &untagged)
		}
	}
	return visible
}

// appendJSONFields appends the fields of the struct s, which the structs in outer embed at index.
func appendJSONFields(list jsonFields, s *shape, index []int, outer []*shape) jsonFields {
	outer, rest := append(outer, s), s.fields
	for goField := range s.typ.Fields() {
		if _, skip, _ := fieldName(goField); skip {
			continue
		}
		own, member := rest[0], gojson.MemberOf(goField)
		rest = rest[1:]
		f := &jsonField{shape: own.shape, index: slices.Concat(index, goField.Index), name: own.name, tag: member.Name}
		tag, options, _ := strings.Cut(goField.Tag.Get("json"), ",")
		if tag != "" && tag != "-" { // name has the mosaik tag
			f.tag = tag
		}
		f.isTagged = tag != "" || goField.Tag.Get("mosaik") != ""
		f.isQuoted = slices.Contains(strings.Split(options, ","), "string")
		embedded := pointee(own.shape)
		f.promotes = member.Promotes && embedded.kind == kStruct
		list = append(list, f)
		if f.promotes && !slices.Contains(outer, embedded) {
			list = appendJSONFields(list, embedded, f.index, outer)
		}
	}
	return list
}

func (fields jsonFields) hasTag(name string) bool {
	return slices.ContainsFunc(fields, func(f *jsonField) bool { return f.tag == name })
}

// match returns the name of the member that each field reads. An object has the names of the description, unless it has a member
// that only encoding/json would read. That keeps its meaning if the tag of one field is the name of another.
func (fields jsonFields) match(s *shape, object map[string]jsonvalue.Raw) map[*jsonField]string {
	m := memberMatch{make(map[*jsonField]string, len(fields)), maps.Clone(object)}
	for _, f := range fields {
		if !f.isPromoted() {
			m.take(f, f.name, s.hasField)
		}
	}
	if !fields.readAny(m.rest) {
		return m.taken
	}
	m = memberMatch{make(map[*jsonField]string, len(fields)), maps.Clone(object)}
	exactly, anyCase := func(string) bool { return true }, func(string) bool { return false }
	for _, f := range fields {
		isUncontested := f.promotes || !fields.hasTag(f.name)
		if !f.isPromoted() && isUncontested {
			m.take(f, f.name, exactly)
		}
	}
	for _, isReserved := range []func(string) bool{exactly, anyCase} {
		for _, f := range fields {
			m.take(f, f.tag, isReserved)
		}
	}
	for _, f := range fields {
		m.take(f, f.name, anyCase)
	}
	return m.taken
}

// readAny reports whether one of the members has the tag of a field, or the name of a promoted field.
func (fields jsonFields) readAny(members map[string]jsonvalue.Raw) bool {
	for name := range members {
		for _, f := range fields {
			if strings.EqualFold(name, f.tag) || (f.isPromoted() && strings.EqualFold(name, f.name)) {
				return true
			}
		}
	}
	return false
}

// memberMatch assigns each member to at most one field.
type memberMatch struct {
	taken map[*jsonField]string
	rest  map[string]jsonvalue.Raw
}

// take gives a field that has no member yet the one with a name. A member in another case will do, unless it is reserved.
func (m memberMatch) take(f *jsonField, name string, isReserved func(string) bool) {
	if _, done := m.taken[f]; done || name == "" {
		return
	}
	name, ok := jsonvalue.FindMember(m.rest, name, isReserved)
	// An embedded struct may promote a field that has the struct's own name.
	if !ok || (f.promotes && !m.rest[name].IsObject() && !m.rest[name].IsNull()) {
		return
	}
	m.taken[f] = name
	delete(m.rest, name)
}
