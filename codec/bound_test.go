package codec

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"net/netip"
	"testing"

	"pgregory.net/rapid"
)

// boundKey is a key with a string in every position where a key can have one.
type boundKey struct {
	N     int32
	Names [2]string
	In    struct{ Zone string }
	F     float32
}

// Bounds sort correctly even if their strings are not valid UTF-8. The bound of a valid key is its ordered form.
func TestAppendBound(t *testing.T) {
	t.Parallel()
	c := Must(Key[boundKey]())
	o, err := OrderingOf(c.Name(), Description(c))
	if err != nil {
		t.Fatal(err)
	}
	texts := rapid.SampledFrom([]string{"", "a", "a\x00", "a\xff", "ab", "\xc3", "é", "\xff\xff", "\U0010ffff"})
	rapid.Check(t, func(t *rapid.T) {
		var v [2]boundKey
		var forms [2][]byte
		for i := range v {
			v[i] = boundKey{N: rapid.Int32Range(-1, 1).Draw(t, "n"), Names: [2]string{texts.Draw(t, "first"), texts.Draw(t, "second")}, F: rapid.Float32Range(-1, 1).Draw(t, "f")}
			v[i].In.Zone = texts.Draw(t, "zone")
			var err error
			if forms[i], err = AppendBound([]byte{'x'}, c, o, &v[i]); err != nil {
				t.Fatal(err)
			}
			if encoded, err := c.Append(nil, &v[i]); err == nil {
				if form, err := o.Append([]byte{'x'}, encoded); err != nil || !bytes.Equal(form, forms[i]) {
					t.Fatalf("%+v has the bound %x and the form %x, %v", v[i], forms[i], form, err)
				}
			}
		}
		a, b := &v[0], &v[1]
		want := cmp.Or(cmp.Compare(a.N, b.N), cmp.Compare(a.Names[0], b.Names[0]), cmp.Compare(a.Names[1], b.Names[1]), cmp.Compare(a.In.Zone, b.In.Zone), cmp.Compare(a.F, b.F))
		if got := bytes.Compare(forms[0], forms[1]); got != want {
			t.Fatalf("%+v and %+v compare as %d, want %d", a, b, got, want)
		}
	})
}

// For a type with binary methods, the bound is the ordered form of the key. NaN is not a valid bound.
func TestAppendBoundOfBinaryAndNaNKeys(t *testing.T) {
	t.Parallel()
	addr := netip.MustParseAddr("10.0.0.1")
	o, encoded := keyOf(t, addr)
	want, _ := o.Append(nil, encoded)
	if got, err := AppendBound(nil, Must(Key[netip.Addr]()), o, &addr); err != nil || !bytes.Equal(got, want) {
		t.Errorf("an address has the bound %x, want %x, %v", got, want, err)
	}
	nan := math.NaN()
	o, _ = keyOf(t, 1.5)
	if got, err := AppendBound([]byte{1}, Must(Key[float64]()), o, &nan); !errors.Is(err, ErrValue) || len(got) != 1 {
		t.Errorf("NaN has the bound %x, %v", got, err)
	}
}
