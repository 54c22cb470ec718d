package codec

import (
	"bytes"
	"errors"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// convertProperty checks that converting a value gives the same bytes as decoding it as the target type and encoding
// the result. If decoding fails, conversion must fail for the same reason.
func convertProperty(t *rapid.T) {
	w := drawProgram(t)
	r := must(compile(evolve(t, w.typ, false), config{}))
	v := reflect.New(w.typ)
	drawValue(t, v.Elem())
	raw := must(w.append(nil, v.UnsafePointer()))
	// The converter does not validate the output of binary methods.
	opaque := strings.Contains(w.description, "binary(")
	if rapid.IntRange(0, 3).Draw(t, "malformed") == 0 && len(raw) > 0 && !opaque {
		raw[rapid.IntRange(0, len(raw)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
	}
	if w.description == r.description {
		return
	}
	p, errResolve := r.resolve(w.description)
	c, err := Convert("postcard/1", w.description, r.description)
	if errResolve != nil {
		if !errors.Is(err, ErrIncompatible) && !strings.Contains(errResolve.Error(), "bytes of memory") {
			t.Fatalf("%v cannot be read as %v: %v, but Convert succeeds", w.typ, r.typ, errResolve)
		}
		return
	}
	if err != nil {
		t.Fatalf("%v is not converted to %v: %v", w.typ, r.typ, err)
	}
	got, err := c.Append([]byte("x"), raw)
	decoded, errDecode := p.decodeNew(raw)
	if strconv.IntSize == 32 && errors.Is(errDecode, ErrLoss) && !errors.Is(err, ErrLoss) {
		return // The converter knows only the description, in which an int has 64 bits.
	}
	if errDecode != nil {
		if errors.Is(err, ErrLoss) != errors.Is(errDecode, ErrLoss) || string(got) != "x" {
			t.Fatalf("%v %x as %v: converted to %x, %v; decoded: %v", w.typ, raw, r.typ, got, err, errDecode)
		}
		return
	}
	want := must(r.append([]byte("x"), decoded.UnsafePointer()))
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%v %+v is converted to %v as\n%x, want\n%x: %v", w.typ, v.Elem(), r.typ, got, want, err)
	}
}

func TestConvert(t *testing.T) {
	t.Parallel()
	rapid.Check(t, convertProperty)
}

func FuzzConvert(f *testing.F) { f.Fuzz(rapid.MakeFuzz(convertProperty)) }

func checkConverted[W, R any](t *testing.T, v W, want R, opts ...Option) {
	t.Helper()
	w, r := Must(For[W](opts...)), Must(For[R](opts...))
	c, err := Convert(w.Name(), Description(w), Description(r))
	if err != nil {
		t.Error(err)
		return
	}
	got, err := c.Append(nil, must(w.Append(nil, &v)))
	if raw := must(r.Append(nil, &want)); err != nil || !bytes.Equal(got, raw) {
		t.Errorf("%+v is converted to %x, %v; want %x", v, got, err, raw)
	}
}

func TestConvertUnionsAndZeros(t *testing.T) {
	t.Parallel()
	type small struct{ A uint8 }
	type large struct {
		B string
		A int64
	}
	union := WithUnion(Member[any, small](1), Member[any, large](3))
	checkConverted[any, any](t, small{7}, small{7}, union)
	checkConverted(t, struct{ V []any }{[]any{small{7}, large{"x", -1}}}, struct {
		N int
		V []any
	}{0, []any{small{7}, large{"x", -1}}}, union)
	checkConverted(t, map[int8]string{-1: "a", 1: "b", 100: "c"}, map[int64]string{-1: "a", 1: "b", 100: "c"})
	checkConverted(t, map[float32]uint8{-1: 1, 2.5: 2}, map[float64]int{-1: 1, 2.5: 2})
	checkConverted(t, small{7}, struct {
		A int
		E struct {
			At netip.AddrPort
			In netip.Prefix
			T  time.Time
			L  []large
		}
	}{A: 7})

	fails := func(name, from, to string, raw string, kind error) {
		t.Helper()
		c, err := Convert(name, from, to)
		if err == nil {
			var out []byte
			out, err = c.Append([]byte("x"), []byte(raw))
			if string(out) != "x" {
				t.Errorf("%s to %s: %x", from, to, out)
			}
		}
		if !errors.Is(err, kind) {
			t.Errorf("%s to %s: %v, want %v", from, to, err, kind)
		}
	}
	fails("postcard/1", "{a u8}", "{a u8, b <0 u8>}", "\x01", ErrValue)
	fails("postcard/1", "{a u8}", "{a u8, b binary(x.Y)}", "\x01", ErrValue)
	fails("postcard/1", "<0 u8, 1 u8>", "<0 u8>", "\x01\x01", ErrLoss)
	fails("postcard/1", "u16", "u8", "\x80\x02", ErrLoss)
	fails("postcard/1", "u16", "u8", "\x80", ErrMalformed)
	fails("postcard/1", "u16", "u8", "\x01\x01", ErrMalformed)
	fails("postcard/1", "u16", "string", "", ErrIncompatible)
	fails("postcard/1", "u16", "", "", ErrIncompatible)
	fails("cbor/1", "u16", "u8", "", ErrIncompatible)
	fails("binary/1", "binary(a.A)", "binary(b.B)", "", ErrIncompatible)
	fails("postcard/1", "{a u8}", "{a u8, b [65537]u8}", "", ErrIncompatible)
	// output too large
	fails("postcard/1", "[]{a u8}", "[]{a u8, b [60000]u8}", "\x64"+strings.Repeat("\x00", 100), ErrMalformed)
	fails("postcard/1", "[]{}", "[]{a u8}", "\xff\xff\xff\xff\x07", ErrMalformed)
	fails("postcard/1", "map[f32]u8", "map[f64]u8", "\x01\x00\x00\x00\x80\x00", ErrMalformed)  // -0
	fails("postcard/1", "map[f32]u8", "map[f32]u16", "\x01\x00\x00\xc0\x7f\x00", ErrMalformed) // NaN

	same, err := Convert("cbor/1", "", "")
	if out, errAppend := same.Append([]byte("x"), []byte("y")); err != nil || errAppend != nil || string(out) != "xy" {
		t.Errorf("equal types: %q, %v, %v", out, err, errAppend)
	}
}

func BenchmarkConvert(b *testing.B) {
	c, err := Convert("postcard/1", "{Gone string, ID u32, Value f64}", "{ID u64, Value f64, Name string}")
	if err != nil {
		b.Fatal(err)
	}
	raw, buf := append([]byte("\x08temp-001\x95\x9a\xef\x3a"), make([]byte, 8)...), make([]byte, 0, 64)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.Append(buf, raw); err != nil {
			b.Fatal(err)
		}
	}
}
