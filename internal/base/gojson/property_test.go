package gojson

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// level is an enumeration whose JSON is a word.
type level int

func (l level) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "level %d", int(l)), nil }

func (l *level) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "level %d", (*int)(l))
	return err
}

// Owned has a field whose name the generated structs may also use.
type Owned struct {
	Tenant string `json:"tenant,omitempty"`
	A      int
}

// leaves lists values of the types that the generated types consist of.
var leaves = [][]any{
	{false, true}, {0, -1, 1 << 30}, {uint8(0), uint8(255)}, {0.0, 1.5, 1e21}, {"", "done", "<é>"}, {[]byte(nil), []byte{}, []byte("a")},
	{[2]byte{}, [2]byte{1, 2}}, {time.Time{}, time.Date(2026, 3, 14, 9, 0, 0, 1, time.FixedZone("", 3600))}, {time.Duration(0), time.Second},
	{json.RawMessage(nil), json.RawMessage(`"done"`), json.RawMessage(`{"a":1}`)}, {json.Number(""), json.Number("12.50")},
	{net.IP(nil), net.IPv4(192, 0, 2, 1)}, {netip.Addr{}, netip.IPv6Loopback()}, {(*big.Int)(nil), big.NewInt(-7)}, {level(0), level(2)},
	{map[level]any(nil), map[level]any{1: 1.5, 2: []any{"x"}}}, {Owned{}, Owned{"acme", 1}},
}

// drawType returns a type and its twin, which names some members with mosaik tags instead of json tags.
func drawType(t *rapid.T, depth int) (standard, twin reflect.Type) {
	shape := rapid.IntRange(0, min(6, 6*depth)).Draw(t, "shape")
	if shape == 0 {
		leaf := reflect.TypeOf(rapid.SampledFrom(leaves).Draw(t, "leaf")[0])
		return leaf, leaf
	}
	if shape <= 3 {
		wrap := []func(reflect.Type) reflect.Type{reflect.PointerTo, reflect.SliceOf,
			func(elem reflect.Type) reflect.Type { return reflect.MapOf(reflect.TypeFor[string](), elem) }}[shape-1]
		standard, twin = drawType(t, depth-1)
		return wrap(standard), wrap(twin)
	}
	var fields, twins []reflect.StructField
	if rapid.Bool().Draw(t, "embeds") {
		fields = []reflect.StructField{{Name: "Owned", Anonymous: true,
			Type: rapid.SampledFrom([]reflect.Type{reflect.TypeFor[Owned](), reflect.TypeFor[*Owned]()}).Draw(t, "embedded")}}
		twins = append(twins, fields...)
	}
	for _, name := range []string{"A", "B", "C"}[:rapid.IntRange(1, 3).Draw(t, "fields")] {
		member := rapid.SampledFrom([]string{"", "-", "x_" + name, map[string]string{"B": "tenant"}[name]}).Draw(t, "member")
		options := rapid.SampledFrom([]string{"", ",omitempty", ",omitzero", ",string"}).Draw(t, "options")
		if member == "-" {
			options = ""
		}
		f := reflect.StructField{Name: name, Tag: reflect.StructTag(fmt.Sprintf("json:%q", member+options))}
		other := f
		if member != "" && rapid.Bool().Draw(t, "mosaik tag") {
			other.Tag = reflect.StructTag(fmt.Sprintf("json:%q mosaik:%q", "ignored"+options, member))
		}
		f.Type, other.Type = drawType(t, depth-1)
		fields, twins = append(fields, f), append(twins, other)
	}
	return reflect.StructOf(fields), reflect.StructOf(twins)
}

// fill sets a value and its twin alike.
func fill(t *rapid.T, v, twin reflect.Value) {
	for _, values := range leaves {
		if reflect.TypeOf(values[0]) == v.Type() {
			v.Set(reflect.ValueOf(rapid.SampledFrom(values).Draw(t, "value")))
			twin.Set(v)
			return
		}
	}
	if v.Kind() == reflect.Struct {
		for i := range v.NumField() {
			fill(t, v.Field(i), twin.Field(i))
		}
		return
	}
	if rapid.IntRange(0, 3).Draw(t, "nil") == 0 {
		return
	}
	elems := []reflect.Value{reflect.New(v.Type().Elem()), reflect.New(twin.Type().Elem())}
	fill(t, elems[0].Elem(), elems[1].Elem())
	for i, x := range []reflect.Value{v, twin} {
		switch x.Kind() {
		case reflect.Pointer:
			x.Set(elems[i])
		case reflect.Slice:
			x.Set(reflect.Append(x, elems[i].Elem()))
		default:
			x.Set(reflect.MakeMap(x.Type()))
			x.SetMapIndex(reflect.ValueOf("k"), elems[i].Elem())
		}
	}
}

func TestAgreesWithStandardLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			standard, twin := drawType(t, 3)
			value, twinValue := reflect.New(standard), reflect.New(twin)
			fill(t, value.Elem(), twinValue.Elem())
			want, err := json.Marshal(value.Interface())
			wantRead := reflect.New(standard)
			if err != nil || json.Unmarshal(want, wantRead.Interface()) != nil {
				continue // such as the option string on a type with methods
			}
			wantAgain, _ := json.Marshal(wantRead.Interface())
			for _, v := range []reflect.Value{value, twinValue} {
				c, err := For(v.Type().Elem())
				if err != nil {
					t.Fatal(err)
				}
				if got, err := c.Marshal(v.Interface()); err != nil || string(got) != string(want) {
					t.Fatalf("%v: wrote %s and %v, want %s", v.Type(), got, err, want)
				}
				read := reflect.New(v.Type().Elem())
				err = c.Unmarshal(want, read.Interface())
				again, _ := c.Marshal(read.Interface())
				if err != nil || string(again) != string(wantAgain) || (v == value && !reflect.DeepEqual(read.Interface(), wantRead.Interface())) {
					t.Fatalf("%v: read %s as %s and %v", v.Type(), want, again, err)
				}
			}
		}
	})
}
