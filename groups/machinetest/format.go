package machinetest

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// format returns a text that is the same for two values if they are equal as [Check] defines it. Unlike the value, the
// text cannot be modified by later commands. It takes a pointer to the value, which preserves an interface type.
func format(pointer any) string { return formatValue(reflect.ValueOf(pointer).Elem(), nil) }

func formatEach[T any](values []T) (texts []string) {
	for _, v := range values {
		texts = append(texts, format(&v))
	}
	return texts
}

// formatValue formats v. path holds the pointers, maps and slices that lead to v, in order to detect cycles.
func formatValue(v reflect.Value, path []reflect.Value) string {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		for _, p := range path {
			if p.Type() == v.Type() && p.Pointer() == v.Pointer() && (kind != reflect.Slice || p.Len() == v.Len()) {
				return "<cycle>"
			}
		}
		path = append(path, v)
	}
	var items []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return "nil"
		}
		if err, ok := v.Interface().(error); ok {
			return fmt.Sprintf("error(%q)", err)
		}
		if v.Kind() == reflect.Pointer {
			return "&" + formatValue(v.Elem(), path)
		}
		return v.Elem().Type().String() + "(" + formatValue(v.Elem(), path) + ")"
	case reflect.Struct:
		return formatStruct(v, path)
	case reflect.Map:
		for key, value := range v.Seq2() {
			items = append(items, formatValue(key, path)+":"+formatValue(value, path))
		}
		slices.Sort(items)
		return "map[" + strings.Join(items, " ") + "]"
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 {
			return strconv.Quote(string(v.Bytes()))
		}
		for i := range v.Len() {
			items = append(items, formatValue(v.Index(i), path))
		}
		return "[" + strings.Join(items, " ") + "]"
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return v.Type().String()
	}
	if v.CanUint() {
		return strconv.FormatUint(v.Uint(), 10)
	}
	return fmt.Sprintf("%#v", v) // ignores String methods, which may omit details
}

func formatStruct(v reflect.Value, path []reflect.Value) string {
	t := v.Type()
	if t.PkgPath() == "sync" || t == reflect.TypeFor[groups.Parts]() || t == reflect.TypeFor[groups.Part]() {
		return t.String()
	}
	if !v.CanAddr() {
		addressable := reflect.New(t).Elem()
		addressable.Set(v)
		v = addressable
	}
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		return p.UTC().Format(time.RFC3339Nano)
	case *time.Location:
		return p.String()
	case encoding.TextMarshaler:
		// The method of an embedded field would omit the other fields.
		if !slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.Anonymous }) {
			if text, err := p.MarshalText(); err == nil {
				return strconv.Quote(string(text))
			}
		}
	}
	_, isProto := v.Addr().Interface().(interface{ ProtoMessage() })
	var fields []string
	for i := range t.NumField() {
		field := t.Field(i)
		if isProto && (field.Name == "state" || field.Name == "sizeCache") {
			continue // caches of the protobuf runtime
		}
		value := reflect.NewAt(field.Type, v.Field(i).Addr().UnsafePointer()).Elem() // usable even if it is unexported
		fields = append(fields, field.Name+":"+formatValue(value, path))
	}
	return "{" + strings.Join(fields, " ") + "}"
}
