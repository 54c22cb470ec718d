package codec

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The reference model of Resolve converts a value to generic maps keyed by field name, and fills a value of the other
// type from these maps.

type (
	modelStruct  map[string]any
	modelPair    struct{ key, value any }
	modelMap     []modelPair
	modelPointer struct{ to any } // nil for the nil pointer
)

var errModel = errors.New("value out of range")

// toModel converts v to maps keyed by field name, slices, and numbers of the widest types.
func toModel(v reflect.Value) any {
	if standardValues[v.Type()] != nil {
		return v.Interface()
	}
	switch v.Kind() {
	case reflect.Struct:
		m := modelStruct{}
		for i := range v.NumField() {
			m[v.Type().Field(i).Name] = toModel(v.Field(i))
		}
		return m
	case reflect.Pointer:
		if v.IsNil() {
			return modelPointer{}
		}
		return modelPointer{toModel(v.Elem())}
	case reflect.Slice, reflect.Array:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = toModel(v.Index(i))
		}
		return list
	case reflect.Map:
		var m modelMap
		for it := v.MapRange(); it.Next(); {
			m = append(m, modelPair{toModel(it.Key()), toModel(it.Value())})
		}
		return m
	case reflect.Float32, reflect.Float64:
		return v.Float()
	case reflect.Bool, reflect.String:
		return v.Interface()
	default:
		if v.CanInt() {
			if v.Int() < 0 {
				return v.Int()
			}
			return uint64(v.Int())
		}
		return v.Uint()
	}
}

// fromModel sets v from the result of toModel for a value of another type.
func fromModel(v reflect.Value, from any) error {
	if p, ok := from.(modelPointer); ok {
		if p.to == nil {
			return nil
		}
		from = p.to
	}
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		return fromModel(v.Elem(), from)
	}
	switch from := from.(type) {
	case modelStruct:
		for name, part := range from {
			if f := v.FieldByName(name); f.IsValid() {
				if err := fromModel(f, part); err != nil {
					return err
				}
			}
		}
	case []any:
		if len(from) == 0 {
			return nil
		}
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), len(from), len(from)))
		}
		for i, part := range from {
			if err := fromModel(v.Index(i), part); err != nil {
				return err
			}
		}
	case modelMap:
		if len(from) == 0 {
			return nil
		}
		v.Set(reflect.MakeMap(v.Type()))
		for _, part := range from {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			if err := errors.Join(fromModel(key, part.key), fromModel(value, part.value)); err != nil {
				return err
			}
			v.SetMapIndex(key, value)
		}
	case int64:
		if !v.CanInt() || v.OverflowInt(from) {
			return errModel
		}
		v.SetInt(from)
	case uint64:
		if v.CanInt() && (from > math.MaxInt64 || v.OverflowInt(int64(from))) || v.CanUint() && v.OverflowUint(from) {
			return errModel
		}
		if v.CanInt() {
			v.SetInt(int64(from))
		} else {
			v.SetUint(from)
		}
	case float64:
		v.SetFloat(from)
	default:
		v.Set(reflect.ValueOf(from))
	}
	return nil
}

// readable reports whether values of type from can be read as type to, by the rules in the documentation of Resolve.
func readable(from, to reflect.Type, key bool) bool {
	if standardValues[from] != nil || standardValues[to] != nil {
		if from.Kind() != reflect.Pointer && to.Kind() != reflect.Pointer {
			return from == to
		}
	}
	isInt := func(t reflect.Type) bool { return t.Kind() >= reflect.Int && t.Kind() <= reflect.Uint64 }
	switch {
	case isInt(from) && isInt(to):
		return true
	case from.Kind() == reflect.Float32 && to.Kind() == reflect.Float64:
		return true
	case to.Kind() == reflect.Pointer && from.Kind() != reflect.Pointer:
		return to.Elem().Kind() != reflect.Pointer && !hasEmptyEncoding(from) && readable(from, to.Elem(), false)
	case from.Kind() == reflect.Pointer && to.Kind() != reflect.Pointer:
		return from.Elem().Kind() != reflect.Pointer && readable(from.Elem(), to, false)
	case from.Kind() != to.Kind():
		return false
	}
	switch from.Kind() {
	case reflect.Map:
		return readable(from.Key(), to.Key(), true) && readable(from.Elem(), to.Elem(), false)
	case reflect.Array:
		return from.Len() == to.Len() && readable(from.Elem(), to.Elem(), key)
	case reflect.Slice, reflect.Pointer:
		return readable(from.Elem(), to.Elem(), key)
	case reflect.Struct:
		common := from.NumField() == 0 || to.NumField() == 0
		for f := range from.Fields() {
			g, ok := to.FieldByName(f.Name)
			if ok && !readable(f.Type, g.Type, key) || !ok && key {
				return false
			}
			common = common || ok
		}
		return common
	default:
		return true
	}
}

// hasEmptyEncoding reports whether values of t encode to zero bytes.
func hasEmptyEncoding(t reflect.Type) bool { return must(compile(t, config{})).root.min == 0 }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// evolve draws a later version of a type.
func evolve(t *rapid.T, typ reflect.Type, key bool) reflect.Type {
	change := rapid.IntRange(0, 15).Draw(t, "change")
	switch {
	case change == 0:
		return drawType(t, 1, key)
	case change == 1 && !key:
		return reflect.PointerTo(typ)
	case change == 2 && typ.Kind() == reflect.Pointer:
		return typ.Elem()
	case change < 9 && typ.Kind() >= reflect.Int && typ.Kind() <= reflect.Uint64:
		return scalarTypes[rapid.IntRange(4, 13).Draw(t, "integer")]
	case change < 9 && typ.Kind() == reflect.Float32:
		return reflect.TypeFor[float64]()
	case standardValues[typ] != nil:
		return typ
	}
	switch typ.Kind() {
	case reflect.Struct:
		var fields []reflect.StructField
		for f := range typ.Fields() {
			if rapid.IntRange(0, 5).Draw(t, "keep") > 0 {
				fields = append(fields, reflect.StructField{Name: f.Name, Type: evolve(t, f.Type, key)})
			}
		}
		for range rapid.IntRange(0, 2).Draw(t, "more") {
			fields = append(fields, reflect.StructField{Name: fmt.Sprintf("New%d", len(fields)), Type: drawType(t, 1, key)})
		}
		return reflect.StructOf(rapid.Permutation(fields).Draw(t, "order"))
	case reflect.Pointer:
		return reflect.PointerTo(evolve(t, typ.Elem(), false))
	case reflect.Slice:
		return reflect.SliceOf(evolve(t, typ.Elem(), false))
	case reflect.Array:
		return reflect.ArrayOf(typ.Len(), evolve(t, typ.Elem(), key))
	case reflect.Map:
		return reflect.MapOf(evolve(t, typ.Key(), true), evolve(t, typ.Elem(), false))
	default:
		return typ
	}
}

// resolveProperty checks that Resolve decodes another version of a type like the model does, and that it reports values
// that the reader cannot represent.
func resolveProperty(t *rapid.T) {
	w := drawProgram(t)
	r := must(compile(evolve(t, w.typ, false), config{}))
	p, err := r.resolve(w.description)
	c, errCompare := Compare(w.description, r.description)
	if err != nil {
		if !errors.Is(err, ErrIncompatible) {
			t.Fatal(err)
		}
		if readable(w.typ, r.typ, false) && !strings.Contains(err.Error(), "bytes of memory") {
			t.Fatalf("%v cannot be read as %v: %v", w.typ, r.typ, err)
		}
		return
	}
	if errCompare != nil || !readable(w.typ, r.typ, false) {
		t.Fatalf("%v is read as %v: %v", w.typ, r.typ, errCompare)
	}
	v := reflect.New(w.typ)
	drawValue(t, v.Elem())
	raw, err := w.append(nil, v.UnsafePointer())
	if err != nil {
		t.Fatal(err)
	}
	want := reflect.New(r.typ)
	errWant := fromModel(want.Elem(), toModel(v.Elem()))
	got, err := p.decodeNew(raw)
	switch {
	case errWant != nil:
		if !errors.Is(err, ErrLoss) || !errors.Is(c.Loss(), ErrLoss) || !errors.Is(c.Check(raw), ErrLoss) {
			t.Fatalf("%v %+v is read as %v: %v, loss: %v, %v", w.typ, v.Elem(), r.typ, err, c.Loss(), c.Check(raw))
		}
		return
	case err != nil || !equivalent(got.Elem(), want.Elem()):
		t.Fatalf("%v %+v is read as\n%v %+v, want\n%+v: %v", w.typ, v.Elem(), r.typ, got.Elem(), want.Elem(), err)
	}
	// If Check reports no loss, converting back to the writer's type must restore the value.
	back := reflect.New(w.typ)
	if err := fromModel(back.Elem(), toModel(got.Elem())); c.Check(raw) == nil && (err != nil || !equivalent(back.Elem(), v.Elem())) {
		t.Fatalf("Check reports no loss for %v %+v as %v, but it converts back to %+v: %v", w.typ, v.Elem(), r.typ, back.Elem(), err)
	}
	if cut := rapid.IntRange(0, max(0, len(raw)-1)).Draw(t, "cut"); cut < len(raw) {
		if _, err := p.decodeNew(raw[:cut]); !errors.Is(err, ErrMalformed) {
			t.Fatalf("a prefix of %x is accepted: %v", raw, err)
		}
	}
}

func TestRandomResolve(t *testing.T) {
	t.Parallel()
	rapid.Check(t, resolveProperty)
}

func FuzzRandomResolve(f *testing.F) { f.Fuzz(rapid.MakeFuzz(resolveProperty)) }
