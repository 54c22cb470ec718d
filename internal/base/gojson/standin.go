package gojson

import (
	"encoding"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// standIns builds stand-ins. The stand-in of a type has the same memory layout, and json tags that express the type's mosaik tags.
type standIns struct {
	// built holds the results of the method of. An entry is nil while it is being built.
	built map[reflect.Type]reflect.Type
	// hooked has an entry for the pointer to each type that its stand-in cannot replace in a field or an element. The entry is the
	// stand-in, or nil if isBinary holds.
	hooked map[reflect.Type]reflect.Type
	// recursive lists the types that contain themselves, which package reflect cannot create.
	recursive []reflect.Type
}

// as converts a pointer to a value into a pointer to its stand-in.
func as(standIn reflect.Type, pointer any) any {
	return reflect.NewAt(standIn, reflect.ValueOf(pointer).UnsafePointer()).Interface()
}

// of returns the stand-in of t, or t if it needs none or is hooked.
func (b *standIns) of(t reflect.Type) reflect.Type {
	switch built, ok := b.built[t]; {
	case built != nil:
		return built
	case ok:
		b.recursive = append(b.recursive, t)
		return t
	case ConvertsItself(t):
		return t
	case isBinary(t):
		b.hooked[reflect.PointerTo(t)] = nil
		return t
	}
	b.built[t] = nil
	standIn := b.build(t)
	hasIsZero := implements[interface{ IsZero() bool }](t) // the option omitzero calls it
	if standIn != t && (hasIsZero || slices.Contains(b.recursive, t)) {
		b.hooked[reflect.PointerTo(t)], standIn = standIn, t
	}
	b.built[t] = standIn
	return standIn
}

func (b *standIns) build(t reflect.Type) reflect.Type {
	switch k := t.Kind(); {
	case k == reflect.Struct:
		return b.buildStruct(t, nil)
	case k != reflect.Pointer && k != reflect.Slice && k != reflect.Array && k != reflect.Map:
		return t
	}
	switch elem := b.of(t.Elem()); {
	case elem == t.Elem():
		return t
	case t.Kind() == reflect.Pointer:
		return reflect.PointerTo(elem)
	case t.Kind() == reflect.Slice:
		return reflect.SliceOf(elem)
	case t.Kind() == reflect.Array:
		return reflect.ArrayOf(t.Len(), elem)
	default:
		return reflect.MapOf(t.Key(), elem)
	}
}

// buildStruct is build for a struct. outer lists the structs that embed it.
func (b *standIns) buildStruct(t reflect.Type, outer []reflect.Type) reflect.Type {
	fields, isNeeded := slices.Collect(t.Fields()), false
	for i, f := range fields {
		m, typ, tag := MemberOf(f), f.Type, f.Tag.Get("json")
		_, isTagged := f.Tag.Lookup("mosaik")
		switch {
		case m.Promotes && !slices.Contains(outer, pointee(f.Type)):
			typ, tag = b.buildStruct(pointee(f.Type), append(outer, t)), ",embed" // reflect.StructOf cannot embed every type
			if f.Type.Kind() == reflect.Pointer {
				typ = reflect.PointerTo(typ)
			}
		case m.Name == "":
			tag = "-"
		case isTagged:
			_, options, _ := strings.Cut(tag, ",")
			typ, tag = b.of(f.Type), strings.TrimSuffix(m.Name+","+options, ",")
		default:
			typ = b.of(f.Type)
		}
		if !f.IsExported() {
			f.Name = fmt.Sprintf("Field%d_%s", i, f.Name)
		}
		fields[i] = reflect.StructField{Name: f.Name, Type: typ, Tag: reflect.StructTag(fmt.Sprintf("json:%q", tag))}
		isNeeded = isNeeded || isTagged || typ != f.Type
	}
	if !isNeeded {
		return t
	}
	return reflect.StructOf(fields)
}

// withHooks adds the hooks that convert the hooked types to options. They slow down the conversion of every value.
func (b *standIns) withHooks(options json.Options) json.Options {
	marshal := func(e *jsontext.Encoder, v any) error {
		switch standIn, ok := b.hooked[reflect.TypeOf(v)]; {
		case !ok:
			return errors.ErrUnsupported // selects the default
		case standIn != nil:
			return json.MarshalEncode(e, as(standIn, v))
		}
		data, err := marshalBinary(v)
		if err != nil {
			return err
		}
		return json.MarshalEncode(e, append([]byte{}, data...)) // nil would be null
	}
	unmarshal := func(d *jsontext.Decoder, v any) error {
		switch standIn, ok := b.hooked[reflect.TypeOf(v)]; {
		case !ok:
			return errors.ErrUnsupported
		case standIn != nil:
			return json.UnmarshalDecode(d, as(standIn, v))
		}
		var data []byte
		if err := json.UnmarshalDecode(d, &data); err != nil || data == nil {
			return err
		}
		return v.(encoding.BinaryUnmarshaler).UnmarshalBinary(data)
	}
	return withReader(withWriter(options, json.MarshalToFunc(marshal)), json.UnmarshalFromFunc(unmarshal))
}

// marshalBinary returns the binary form of a value for which isBinary holds.
func marshalBinary(v any) ([]byte, error) {
	if a, ok := v.(encoding.BinaryAppender); ok {
		return a.AppendBinary(nil)
	}
	return v.(encoding.BinaryMarshaler).MarshalBinary()
}
