package codec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// compareGoKeys is the reference order. It compares scalars like the < operator, and composites by their first
// difference.
func compareGoKeys(a, b reflect.Value) int {
	if hasMethods, _ := hasBinaryMethods(a.Type()); hasMethods {
		x, _ := appendWithMethod(nil, a.Addr().Interface())
		y, _ := appendWithMethod(nil, b.Addr().Interface())
		return bytes.Compare(x, y)
	}
	parts := 0
	part := reflect.Value.Index
	switch a.Kind() {
	case reflect.Bool:
		if a.Bool() == b.Bool() {
			return 0
		} else if b.Bool() {
			return -1
		}
		return 1
	case reflect.String:
		return strings.Compare(a.String(), b.String())
	case reflect.Float32, reflect.Float64:
		return cmp.Compare(a.Float(), b.Float())
	case reflect.Struct:
		parts, part = a.NumField(), reflect.Value.Field
	case reflect.Array:
		parts = a.Len()
	default:
		if a.CanInt() {
			return cmp.Compare(a.Int(), b.Int())
		}
		return cmp.Compare(a.Uint(), b.Uint())
	}
	for i := range parts {
		if c := compareGoKeys(part(a, i), part(b, i)); c != 0 {
			return c
		}
	}
	return 0
}

// mutateKey redraws one part of a key, so that keys often share a prefix.
func mutateKey(t *rapid.T, v reflect.Value) {
	hasMethods, _ := hasBinaryMethods(v.Type())
	switch {
	case !hasMethods && v.Kind() == reflect.Struct && v.NumField() > 0:
		mutateKey(t, v.Field(rapid.IntRange(0, v.NumField()-1).Draw(t, "field")))
	case v.Kind() == reflect.Array && v.Len() > 0:
		mutateKey(t, v.Index(rapid.IntRange(0, v.Len()-1).Draw(t, "index")))
	case v.Kind() == reflect.String:
		few := rapid.SampledFrom([]string{"", "\x00", "\x01", "\x02", "a", "\x7f", "é"})
		v.SetString(v.String()[:0] + few.Draw(t, "first") + few.Draw(t, "second") + few.Draw(t, "third"))
	default:
		drawValue(t, v)
	}
}

// orderingProperty checks that ordered forms compare like their keys, and that Restore recovers the encoded keys.
func orderingProperty(t *rapid.T) {
	p, err := compile(drawType(t, 3, true), config{key: true})
	if err != nil {
		t.Fatal(err)
	}
	o, err := OrderingOf("postcard/1", p.description)
	if err != nil {
		t.Fatal(err)
	}
	a, b := reflect.New(p.typ), reflect.New(p.typ)
	drawValue(t, a.Elem())
	b.Elem().Set(a.Elem())
	mutateKey(t, b.Elem())
	var forms [2][]byte
	for i, v := range []reflect.Value{a, b} {
		raw, err := p.append(nil, v.UnsafePointer())
		if err != nil {
			t.Fatal(err)
		}
		form, err := o.Append([]byte("x"), raw)
		if err != nil {
			t.Fatalf("%v: %x: %v", p.typ, raw, err)
		}
		forms[i] = form[1:]
		back, err := o.Restore([]byte("y"), form[1:])
		if err != nil || !bytes.Equal(back[1:], raw) {
			t.Fatalf("%v: %x has the ordered form %x, which restores to %x, %v", p.typ, raw, form[1:], back, err)
		}
	}
	want := compareGoKeys(a.Elem(), b.Elem())
	if got := bytes.Compare(forms[0], forms[1]); got != want {
		t.Fatalf("%v: %+v and %+v compare as %d, their forms %x and %x as %d", p.typ, a.Elem(), b.Elem(), want, forms[0], forms[1], got)
	}
	if want != 0 && (bytes.HasPrefix(forms[0], forms[1]) || bytes.HasPrefix(forms[1], forms[0])) {
		t.Fatalf("%v: one of %x and %x is a prefix of the other", p.typ, forms[0], forms[1])
	}
}

func TestOrdering(t *testing.T) {
	t.Parallel()
	rapid.Check(t, orderingProperty)
}

func FuzzOrdering(f *testing.F) { f.Fuzz(rapid.MakeFuzz(orderingProperty)) }

func keyOf[K comparable](t testing.TB, v K) (*Ordering, []byte) {
	t.Helper()
	c := Must(Key[K]())
	o, err := OrderingOf(c.Name(), Description(c))
	if err != nil {
		t.Fatal(err)
	}
	raw, err := c.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	return o, raw
}

func checkOrderedForm[K comparable](t *testing.T, v K, want string) {
	t.Helper()
	o, raw := keyOf(t, v)
	form, err := o.Append(nil, raw)
	if got := fmt.Sprintf("%x", form); got != want || err != nil {
		t.Errorf("%T %v has the ordered form %s, %v; want %s", v, v, got, err, want)
	}
	if back, err := o.Restore(nil, form); !bytes.Equal(back, raw) || err != nil {
		t.Errorf("%T %v was restored as %x, %v; want %x", v, v, back, err, raw)
	}
}

// Ordered forms are stored on disk and in logs, so they must not change. A number has the same form in every type.
func TestOrderedForms(t *testing.T) {
	t.Parallel()
	checkOrderedForm(t, false, "00")
	checkOrderedForm(t, true, "01")
	checkOrderedForm(t, uint8(0), "14")
	checkOrderedForm(t, 0, "14")
	checkOrderedForm(t, uint8(255), "15ff")
	checkOrderedForm(t, int16(255), "15ff")
	checkOrderedForm(t, uint64(255), "15ff")
	checkOrderedForm(t, int32(256), "160100")
	checkOrderedForm(t, uint64(math.MaxUint64), "1cffffffffffffffff")
	checkOrderedForm(t, int8(-1), "13fe")
	checkOrderedForm(t, -1, "13fe")
	checkOrderedForm(t, -255, "1300")
	checkOrderedForm(t, -256, "12feff")
	checkOrderedForm(t, int64(-5551212), "11ab4b93") // the example from the FoundationDB documentation
	checkOrderedForm(t, int64(math.MinInt64), "0c7fffffffffffffff")
	checkOrderedForm(t, 1.5, "bff8000000000000")
	checkOrderedForm(t, float32(1.5), "bff8000000000000")
	checkOrderedForm(t, -1.5, "4007ffffffffffff")
	checkOrderedForm(t, math.Copysign(0, -1), "8000000000000000")
	checkOrderedForm(t, math.Inf(1), "fff0000000000000")
	checkOrderedForm(t, "", "00")
	checkOrderedForm(t, "ab", "616200")
	checkOrderedForm(t, "a\x00b\x01c\x02", "6101016201026302"+"00")
	checkOrderedForm(t, [3]uint8{0, 1, 2}, "000102")
	checkOrderedForm(t, [3]int8{-128, -1, 0}, "007f80")
	checkOrderedForm(t, struct {
		A string
		_ int
		B struct{}
		C [2]int
	}{"x", 0, struct{}{}, [2]int{1, -1}}, "7800"+"1501"+"13fe")
	checkOrderedForm(t, netip.MustParseAddr("10.0.0.1"), "0a010101010102"+"00")
	checkOrderedForm(t, [1]netip.Addr{netip.MustParseAddr("10.0.0.1")}, "0a010101010102"+"00")
}

func TestOrderingOfRejectsNonKeyTypes(t *testing.T) {
	t.Parallel()
	for name, descriptions := range map[string][]string{
		"postcard/1": {"", "[]u8", "[]{}", "time", "bigint", "bigrat", "?u8", "map[u8]u8", "{a u8, b {c time}}", "<0 u8>", "proto(x.Y)", "{a #0}", "u8 "},
		"cbor/1":     {"", "u8"},
		"raw/1":      {""},
		"proto/1":    {"proto(x.Y)"},
	} {
		for _, d := range descriptions {
			if o, err := OrderingOf(name, d); o != nil || !errors.Is(err, ErrType) {
				t.Errorf("%s %q: %v, %v", name, d, o, err)
			}
		}
	}
}

func checkInvalidKey[K comparable](t *testing.T, want string) {
	t.Helper()
	if c, err := Key[K](); c != nil || !errors.Is(err, ErrType) || !strings.Contains(err.Error(), want) {
		t.Errorf("Key[%v]: %v, %v; want an error with %q", reflect.TypeFor[K](), c, err, want)
	}
}

func TestKey(t *testing.T) {
	t.Parallel()
	checkInvalidKey[time.Time](t, "time.Time is not a valid map key")
	checkInvalidKey[struct{ At time.Time }](t, "At: time.Time is not a valid map key")
	checkInvalidKey[*int](t, "*int is not a valid map key")
	checkInvalidKey[any](t, "interface {} is not a valid map key")
	checkInvalidKey[chan int](t, "chan int has no encoding")
	checkInvalidKey[struct {
		A int
		B int `mosaik:"-"`
	}](t, "B: an excluded field makes different map keys equal")

	c, nan, zero := Must(Key[[1]float64]()), [1]float64{math.NaN()}, [1]float64{math.Copysign(0, -1)}
	if _, err := c.Append(nil, &nan); !errors.Is(err, ErrValue) {
		t.Errorf("NaN is a key: %v", err)
	}
	if raw, err := c.Append(nil, &zero); !bytes.Equal(raw, make([]byte, 8)) || err != nil {
		t.Errorf("-0 is encoded as %x, %v", raw, err)
	}
	plain := Must(For[[1]float64]())
	if c.Fingerprint() != plain.Fingerprint() {
		t.Error("keys and values of a type have different fingerprints")
	}
	raw, err := plain.Append(nil, &nan)
	if err != nil {
		t.Errorf("For returned the codec for keys: %v", err)
	}
	o, _ := keyOf(t, [1]float64{})
	if out, err := o.Append([]byte("x"), raw); string(out) != "x" || !errors.Is(err, ErrMalformed) {
		t.Errorf("NaN has the ordered form %x, %v", out, err)
	}
}

// Append and Restore are inverses for every input that they accept.
func FuzzOrderingHostile(f *testing.F) {
	descriptions := []string{"bool", "u8", "i8", "u16", "i32", "u64", "i64", "f32", "f64", "string", "[3]u8", "[3]i8", "binary(a.B)",
		"{a string, b {c i16, d [2]{e f32, f {}}}, g bool, h binary(netip.Addr)}", "[1000000000]{}", "[2][2]string"}
	for i := range descriptions {
		f.Add(byte(i), "postcard/1", []byte("\x01a\x02\x00\x00\x80\x3f\x00\x00\x80\x3f\x01\x01x"))
		f.Add(byte(i), "postcard/1", []byte("\x0c\x7f\xff\xff\xff\xff\xff\xff\xff"))
		f.Add(byte(i), "binary/1", []byte("a\x01\x02\x00"))
		f.Add(byte(i), "postcard/1", []byte("\x80\x00\x00\x00\x00\x00\x00\x00"))
	}
	f.Fuzz(func(t *testing.T, which byte, name string, src []byte) {
		d := descriptions[int(which)%len(descriptions)]
		o, err := OrderingOf(name, d)
		if err != nil {
			return
		}
		if raw, err := o.Restore(nil, src); err == nil {
			if form, err := o.Append(nil, raw); err != nil || !bytes.Equal(form, src) {
				t.Errorf("%s: %x is the form of %x, which has the form %x, %v", d, src, raw, form, err)
			}
		} else if !errors.Is(err, ErrMalformed) || raw != nil {
			t.Errorf("%s: %x: %x, %v", d, src, raw, err)
		}
		form, err := o.Append(nil, src)
		if err != nil {
			return
		}
		back, err := o.Restore(nil, form)
		if err != nil {
			t.Fatalf("%s: %x has the form %x, which is rejected: %v", d, src, form, err)
		}
		if again, err := o.Append(nil, back); err != nil || !bytes.Equal(again, form) { // -0 is restored as +0.
			t.Errorf("%s: %x has the form %x, which restores to %x", d, src, form, back)
		}
	})
}

func BenchmarkOrdering(b *testing.B) {
	type pair struct {
		Name string
		ID   uint64
	}
	benchmarkOrdering(b, "uint64", uint64(123456789))
	benchmarkOrdering(b, "int", -5)
	benchmarkOrdering(b, "float64", 2.5)
	benchmarkOrdering(b, "string8", "temp-001")
	benchmarkOrdering(b, "string16", "0123456789abcdef")
	benchmarkOrdering(b, "bytes32", [32]byte{1})
	benchmarkOrdering(b, "struct", pair{"0123456789abcdef", 123456789})
}

func benchmarkOrdering[K comparable](b *testing.B, name string, v K) {
	o, raw := keyOf(b, v)
	form, err := o.Append(nil, raw)
	if err != nil {
		b.Fatal(err)
	}
	buf := make([]byte, 0, 64)
	for _, way := range []struct {
		name string
		from []byte
		do   func(dst, src []byte) ([]byte, error)
	}{{"append", raw, o.Append}, {"restore", form, o.Restore}} {
		b.Run(name+"/"+way.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := way.do(buf, way.from); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
