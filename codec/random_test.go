package codec

import (
	"bytes"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/fxamacker/cbor/v2"
	"pgregory.net/rapid"
)

// The tests in this file generate random types as well as random values, so that every kind is nested in every other
// kind.

var scalarTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[string](), reflect.TypeFor[[]byte](), timeType,
	reflect.TypeFor[uint8](), reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](), reflect.TypeFor[uint](),
	reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](), reflect.TypeFor[int64](), reflect.TypeFor[int](),
	reflect.TypeFor[float32](), reflect.TypeFor[float64](), reflect.TypeFor[struct{}](),
	reflect.TypeFor[big.Int](), reflect.TypeFor[big.Rat](), urlType,
	reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.AddrPort](), reflect.TypeFor[netip.Prefix](),
}

func isKeyType(t reflect.Type) bool { return t.Comparable() && t != timeType && t != urlType }

// drawType draws a type that is nested at most levels deep.
func drawType(t *rapid.T, levels int, key bool) reflect.Type {
	kinds := []reflect.Kind{reflect.Bool, reflect.Struct, reflect.Array}
	if !key {
		kinds = append(kinds, reflect.Slice, reflect.Map, reflect.Pointer)
	}
	kind := reflect.Bool
	if levels > 0 {
		kind = rapid.SampledFrom(kinds).Draw(t, "kind")
	}
	switch kind {
	case reflect.Struct:
		fields := make([]reflect.StructField, rapid.IntRange(0, 4).Draw(t, "fields"))
		for i := range fields {
			fields[i] = reflect.StructField{Name: fmt.Sprintf("F%d", i), Type: drawType(t, levels-1, key)}
		}
		return reflect.StructOf(fields)
	case reflect.Array:
		return reflect.ArrayOf(rapid.IntRange(0, 3).Draw(t, "length"), drawType(t, levels-1, key))
	case reflect.Slice:
		return reflect.SliceOf(drawType(t, levels-1, false))
	case reflect.Map:
		return reflect.MapOf(drawType(t, min(1, levels-1), true), drawType(t, levels-1, false))
	case reflect.Pointer:
		return reflect.PointerTo(drawType(t, levels-1, false))
	default:
		return rapid.SampledFrom(scalarTypes).Filter(func(t reflect.Type) bool { return !key || isKeyType(t) }).Draw(t, "scalar")
	}
}

// drawValue sets v to a random value. It draws neither empty slices, which decode as nil, nor NaN, which is not equal
// to itself.
func drawValue(t *rapid.T, v reflect.Value) {
	if draw := standardValues[v.Type()]; draw != nil {
		v.Set(reflect.ValueOf(draw(t)))
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "bool"))
	case reflect.String:
		v.SetString(rapid.String().Draw(t, "string"))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uint:
		v.SetUint(rapid.Uint64Max(1<<v.Type().Bits()-1).Draw(t, "uint"))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Int:
		limit := int64(1) << (v.Type().Bits() - 1)
		v.SetInt(rapid.Int64Range(-limit, limit-1).Draw(t, "int"))
	case reflect.Float32:
		v.SetFloat(float64(rapid.Float32().Filter(func(f float32) bool { return f == f }).Draw(t, "float")))
	case reflect.Float64:
		v.SetFloat(rapid.Float64().Filter(func(f float64) bool { return f == f }).Draw(t, "float"))
	case reflect.Pointer:
		if rapid.Bool().Draw(t, "present") {
			v.Set(reflect.New(v.Type().Elem()))
			drawValue(t, v.Elem())
		}
	case reflect.Slice:
		if n := rapid.IntRange(0, 4).Draw(t, "elements"); n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				drawValue(t, v.Index(i))
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			drawValue(t, v.Index(i))
		}
	case reflect.Map:
		if n := rapid.IntRange(0, 4).Draw(t, "entries"); n > 0 {
			v.Set(reflect.MakeMap(v.Type()))
			for range n {
				key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
				drawValue(t, key)
				drawValue(t, value)
				v.SetMapIndex(key, value)
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Tag.Get("mosaik") != "-" && f.Tag.Get("cbor") != "-" {
				drawValue(t, v.Field(i))
			}
		}
	default:
		t.Fatalf("no values for %v", v.Type())
	}
}

// standardValues draws values of types with unexported fields.
var standardValues = map[reflect.Type]func(*rapid.T) any{
	timeType: func(t *rapid.T) any {
		const year0, year9999 = -62167219200, 253402300799 // the range of RFC 3339
		seconds, nanos := rapid.Int64Range(year0, year9999).Draw(t, "seconds"), rapid.Int64Range(0, 999999999).Draw(t, "nanoseconds")
		return time.Unix(seconds, nanos).UTC()
	},
	reflect.TypeFor[big.Int](): func(t *rapid.T) any { return *drawInt(t) },
	reflect.TypeFor[amount]():  func(t *rapid.T) any { return amount(*drawInt(t)) },
	reflect.TypeFor[stamp]():   func(t *rapid.T) any { return stamp(time.Unix(rapid.Int64().Draw(t, "seconds"), 0).UTC()) },
	reflect.TypeFor[big.Rat](): func(t *rapid.T) any {
		denominator := new(big.Int).Abs(drawInt(t))
		return *new(big.Rat).SetFrac(drawInt(t), denominator.Add(denominator, big.NewInt(1)))
	},
	reflect.TypeFor[netip.Addr](): func(t *rapid.T) any { return drawAddr(t) },
	reflect.TypeFor[netip.AddrPort](): func(t *rapid.T) any {
		return netip.AddrPortFrom(drawAddr(t), rapid.Uint16().Draw(t, "port"))
	},
	reflect.TypeFor[netip.Prefix](): func(t *rapid.T) any {
		return netip.PrefixFrom(drawAddr(t), rapid.IntRange(-1, 129).Draw(t, "bits"))
	},
	reflect.TypeFor[url.URL](): func(t *rapid.T) any {
		return *rapid.Custom(func(t *rapid.T) *url.URL {
			u, _ := url.Parse(strings.Join([]string{
				rapid.SampledFrom([]string{"", "https://", "HTTP://u:p%3A@", "//", "file:///", "mailto:", "x:"}).Draw(t, "scheme"),
				rapid.SampledFrom([]string{"", "example.com", "[::1]:80", "[fe80::1%25eth0]"}).Draw(t, "host"),
				rapid.StringMatching(`(/[a-z%:/ ü]{0,5}(%2[0-9F])?)?`).Draw(t, "path"),
				rapid.StringMatching(`(\?[a-z=&%/?]{0,5})?`).Draw(t, "query"),
				rapid.StringMatching(`(#[a-z%/ü]{0,5}(%2F)?)?`).Draw(t, "fragment"),
			}, ""))
			return u
		}).Filter(func(u *url.URL) bool { return u != nil }).Draw(t, "url")
	},
	reflect.TypeFor[cbor.RawMessage](): func(*rapid.T) any { return cbor.RawMessage{0} },
}

func drawInt(t *rapid.T) *big.Int {
	n := new(big.Int).SetBytes(rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "magnitude"))
	if rapid.Bool().Draw(t, "negative") {
		n.Neg(n)
	}
	return n
}

func drawAddr(t *rapid.T) netip.Addr {
	a, _ := netip.AddrFromSlice(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "address"))
	switch rapid.IntRange(0, 4).Draw(t, "family") {
	case 0:
		return netip.Addr{}
	case 1:
		return netip.AddrFrom4([4]byte(a.AsSlice()))
	case 2:
		return netip.AddrFrom16(netip.AddrFrom4([4]byte(a.AsSlice())).As16())
	case 3:
		return a.WithZone(rapid.String().Draw(t, "zone"))
	default:
		return a
	}
}

// drawProgram draws a type and compiles it.
func drawProgram(t *rapid.T) *program {
	p, err := compile(drawType(t, 4, false), config{})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// decodeNew decodes src into a new variable.
func (prog *program) decodeNew(src []byte) (reflect.Value, error) {
	v := reflect.New(prog.typ)
	return v, prog.decode(src, v.UnsafePointer())
}

// roundTripProperty checks that a value survives a round trip, that its encoding does not depend on map iteration
// order, and that truncated or extended input is rejected.
func roundTripProperty(t *rapid.T) {
	p := drawProgram(t)
	v := reflect.New(p.typ)
	drawValue(t, v.Elem())
	raw, err := p.append(nil, v.UnsafePointer())
	if err != nil {
		t.Fatalf("encode %v: %v", p.typ, err)
	}
	back, err := p.decodeNew(raw)
	if err != nil || !equivalent(back.Elem(), v.Elem()) {
		t.Fatalf("%v: %+v decoded as %+v, %v", p.typ, v.Elem(), back.Elem(), err)
	}
	lent := reflect.New(p.typ)
	if err := p.read(&reader{buf: raw, anyOrder: p.cfg.anyOrder, alias: true}, lent.UnsafePointer()); err != nil || !equivalent(lent.Elem(), v.Elem()) {
		t.Fatalf("%v: with aliasing, %+v decoded as %+v, %v", p.typ, v.Elem(), lent.Elem(), err)
	}
	if again, err := p.append([]byte("x"), back.UnsafePointer()); err != nil || !bytes.Equal(again[1:], raw) {
		t.Fatalf("%v: encoded as %x, but after a round trip as %x, %v", p.typ, raw, again, err)
	}
	if len(raw) > 0 {
		if _, err := p.decodeNew(raw[:rapid.IntRange(0, len(raw)-1).Draw(t, "cut")]); err == nil {
			t.Fatalf("%v: a prefix of %x is accepted", p.typ, raw)
		}
	}
	if _, err := p.decodeNew(append(raw, 0)); err == nil {
		t.Fatalf("%v: %x is accepted with a trailing byte", p.typ, raw)
	}
}

// canonicalProperty checks that any accepted input is the encoding of the value that it decodes to.
func canonicalProperty(t *rapid.T) {
	p := drawProgram(t)
	v := reflect.New(p.typ)
	drawValue(t, v.Elem())
	raw, err := p.append(nil, v.UnsafePointer())
	if err != nil {
		t.Fatalf("encode %v: %v", p.typ, err)
	}
	for range rapid.IntRange(1, 3).Draw(t, "changes") {
		at := rapid.IntRange(0, len(raw)).Draw(t, "at")
		switch rest := bytes.Clone(raw[at:]); rapid.IntRange(0, 2).Draw(t, "change") {
		case 0: // insert
			raw = append(append(raw[:at:at], rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "bytes")...), rest...)
		case 1: // remove
			raw = append(raw[:at:at], rest[min(len(rest), rapid.IntRange(0, 4).Draw(t, "removed")):]...)
		case 2: // replace
			if at < len(raw) {
				raw[at] = rapid.Byte().Draw(t, "byte")
			}
		}
	}
	back, err := p.decodeNew(raw)
	if err != nil {
		return
	}
	if again, err := p.append(nil, back.UnsafePointer()); err != nil || !bytes.Equal(again, raw) {
		t.Fatalf("%v: %x is accepted as %+v, which is encoded as %x, %v", p.typ, raw, back.Elem(), again, err)
	}
}

func TestRandomRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, roundTripProperty)
}

func TestRandomCanonical(t *testing.T) {
	t.Parallel()
	rapid.Check(t, canonicalProperty)
}

func FuzzRandomRoundTrip(f *testing.F) { f.Fuzz(rapid.MakeFuzz(roundTripProperty)) }

func FuzzRandomCanonical(f *testing.F) { f.Fuzz(rapid.MakeFuzz(canonicalProperty)) }

// The package depends on the memory layout of slices, maps and interface values, which this test verifies.
func TestLayout(t *testing.T) {
	t.Parallel()
	s := make([]uint64, 3, 5)
	h := (*sliceHeader)(unsafe.Pointer(&s))
	if h.data != unsafe.Pointer(&s[0]) || h.len != 3 || h.cap != 5 || unsafe.Sizeof(*h) != unsafe.Sizeof(s) {
		t.Errorf("a slice is laid out as %+v", *h)
	}
	m := map[int]int{1: 2}
	if *(*unsafe.Pointer)(unsafe.Pointer(&m)) != reflect.ValueOf(m).UnsafePointer() || unsafe.Sizeof(m) != unsafe.Sizeof(h) {
		t.Error("a map is not a pointer")
	}
	type inner struct{ V *int }
	var i any = &inner{new(7)}
	p := Member[any, *inner](0).borrow(unsafe.Pointer(&i))
	if (*inner)(p).V != i.(*inner).V {
		t.Error("borrow did not return the pointer stored in the interface")
	}
}
