package codec_test

import (
	"encoding/hex"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
)

// checkMalformed checks that Decode rejects the hex input raw with an error that contains wantErr.
func checkMalformed[T any](t *testing.T, raw, wantErr string, opts ...codec.Option) {
	t.Helper()
	src, err := hex.DecodeString(raw)
	if err != nil {
		t.Fatal(err)
	}
	c := codec.MustUntyped(codec.UntypedFor[T](opts...))
	err = c.Decode(src, new(T))
	if !errors.Is(err, codec.ErrMalformed) || !strings.Contains(err.Error(), wantErr) {
		t.Errorf("%T from %q: %v, want an error with %q", *new(T), raw, err, wantErr)
	}
}

// Decode rejects invalid and non-canonical encodings.
func TestMalformed(t *testing.T) {
	t.Parallel()
	const (
		short, long, large = "unexpected end of input", "longer than needed", "too large"
	)
	checkMalformed[bool](t, "", short)
	checkMalformed[bool](t, "02", "bool is neither")
	checkMalformed[uint8](t, "", short)
	checkMalformed[uint8](t, "0102", "trailing bytes")
	checkMalformed[uint16](t, "80", short)
	checkMalformed[uint16](t, "8000", long)
	checkMalformed[uint16](t, "808000", long)
	checkMalformed[uint16](t, "808004", large)
	checkMalformed[uint16](t, "80808000", long)
	checkMalformed[int16](t, "ffff04", large)
	checkMalformed[uint32](t, "ffffffff10", large)
	checkMalformed[uint32](t, "ffffffff8f00", long)
	checkMalformed[int32](t, "ffffffff1f", large)
	checkMalformed[uint64](t, "ffffffffffffffffff02", large)
	checkMalformed[uint64](t, "ffffffffffffffffffff01", large)
	checkMalformed[uint64](t, "80808080808080808000", long)
	checkMalformed[uint64](t, strings.Repeat("80", 100), large)
	checkMalformed[int64](t, "ffffffffffffffffff03", large)
	checkMalformed[float32](t, "000000", short)
	checkMalformed[float64](t, "00000000000000", short)

	checkMalformed[string](t, "0261", short)
	checkMalformed[string](t, "8100", long)
	checkMalformed[string](t, "01ff", "not UTF-8")
	checkMalformed[string](t, "03eda080", "not UTF-8") // a surrogate
	checkMalformed[string](t, "02c080", "not UTF-8")   // NUL in two bytes
	checkMalformed[string](t, "21"+strings.Repeat("61", 32)+"80", "not UTF-8")
	checkMalformed[[]byte](t, "0261", short)
	checkMalformed[[3]byte](t, "0102", short)
	checkMalformed[[]uint32](t, "0301", short)
	checkMalformed[[2]uint16](t, "01", short)

	checkMalformed[*uint8](t, "02", "option is neither")
	checkMalformed[*uint8](t, "01", short)
	checkMalformed[time.Time](t, "008094ebdc03", "more than 999999999 nanoseconds")
	checkMalformed[time.Time](t, "00", short)

	checkMalformed[map[uint8]uint8](t, "0202000100", "not in ascending order")
	checkMalformed[map[uint8]uint8](t, "0201000100", "not in ascending order")
	checkMalformed[map[uint8]uint8](t, "0201000100", "duplicate map key", codec.AnyMapOrder())
	checkMalformed[map[struct{}]uint8](t, "020102", "duplicate map key")
	checkMalformed[map[struct{}]struct{}](t, "02", "duplicate map key")
	checkMalformed[map[float64]uint8](t, "01000000000000008000", "-0 is not a valid map key")
	checkMalformed[map[float64]uint8](t, "01010000000000f87f00", "NaN is not a valid map key")
	checkMalformed[map[float32]uint8](t, "010000008000", "-0 is not a valid map key")
	checkMalformed[map[float32]uint8](t, "010000c07f00", "NaN is not a valid map key")
	checkMalformed[map[string]uint8](t, "0101ff00", "not UTF-8")

	checkMalformed[shape](t, "05", "no member with this tag", codec.WithUnion(shapeBuilder()...))
	checkMalformed[shape](t, "8000", long, codec.WithUnion(shapeBuilder()...))
	checkMalformed[shape](t, "ffffffff1f", large, codec.WithUnion(shapeBuilder()...))
	checkMalformed[shape](t, "01000000", short, codec.WithUnion(shapeBuilder()...))
}

// checkUnencodable checks that Append rejects v with an error that contains wantErr, and leaves the buffer unchanged.
func checkUnencodable[T any](t *testing.T, v T, wantErr string, opts ...codec.Option) {
	t.Helper()
	c := codec.MustUntyped(codec.UntypedFor[T](opts...))
	out, err := c.Append([]byte("head"), &v)
	if !errors.Is(err, codec.ErrValue) || !strings.Contains(err.Error(), wantErr) || string(out) != "head" {
		t.Errorf("%T: %q, %v; want an error with %q", v, out, err, wantErr)
	}
}

type ring struct{ Next *ring }

func TestUnencodableValues(t *testing.T) {
	t.Parallel()
	checkUnencodable(t, "\xff", "not UTF-8")
	checkUnencodable(t, []string{"ok", "\xed\xa0\x80"}, "not UTF-8")
	checkUnencodable(t, map[string]int{"\xc0": 1}, "not UTF-8")
	checkUnencodable(t, map[float64]int{math.NaN(): 1}, "NaN is not a valid map key")
	checkUnencodable(t, map[float32]int{float32(math.NaN()): 1}, "NaN is not a valid map key")
	checkUnencodable(t, map[lossyKey]int{{1}: 1, {2}: 2}, "duplicate map key")

	r := &ring{}
	r.Next = r
	checkUnencodable(t, r, "nested deeper than 32")
	d := dictionary{}
	d["self"] = d
	checkUnencodable(t, d, "nested deeper than 32")
	l := list{nil}
	l[0] = l
	checkUnencodable(t, l, "nested deeper than 32")
	p := new(pointer)
	*p = p
	checkUnencodable(t, *p, "nested deeper than 32")
	g := group{nil}
	g[0] = g
	checkUnencodable[shape](t, g, "nested deeper than 32", codec.WithUnion(shapeBuilder()...))

	checkUnencodable[shape](t, nil, "nil codec_test.shape", codec.WithUnion(shapeBuilder()...))
	checkUnencodable[shape](t, (*square)(nil), "nil *codec_test.square in codec_test.shape", codec.WithUnion(shapeBuilder()...))
	checkUnencodable[any](t, "text", "string is not a member of union interface {}", codec.WithUnion(codec.Member[any, int](0)))
	checkUnencodable(t, failing{}, "encoding failed")
	checkUnencodable(t, []failing{{}}, "encoding failed")
	checkUnencodable(t, shrinking{}, "truncated the buffer")
}

// lossyKey gives all its values the same encoding.
type lossyKey struct{ N int }

func (lossyKey) AppendBinary(b []byte) ([]byte, error) { return append(b, 1), nil }
func (k *lossyKey) UnmarshalBinary([]byte) error       { k.N = 1; return nil }

type failing struct{}

func (failing) AppendBinary(b []byte) ([]byte, error) {
	return append(b, "half"...), errors.New("encoding failed")
}
func (*failing) UnmarshalBinary([]byte) error { return errors.New("decoding failed") }

type shrinking struct{}

func (shrinking) AppendBinary(b []byte) ([]byte, error) { return b[:0], nil }
func (*shrinking) UnmarshalBinary([]byte) error         { return nil }

// Decoding errors include the type and the position.
func TestDecodeErrorsIncludePosition(t *testing.T) {
	t.Parallel()
	type record struct {
		A string
		B bool
	}
	err := codec.Must(codec.For[record]()).Decode([]byte("\x03abc\x07"), new(record))
	if want := "codec: malformed input: codec_test.record: byte 4 of 5: bool is neither 0 nor 1"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if err := codec.Must(codec.For[failing]()).Decode(nil, new(failing)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("error of UnmarshalBinary: %v", err)
	}
	if err := codec.Must(codec.For[[]failing]()).Decode([]byte{1, 0}, new([]failing)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("error of UnmarshalBinary in a slice: %v", err)
	}
}

// -0 and +0 are the same map key, so they have the same encoding in a key.
func TestNegativeZeroKey(t *testing.T) {
	t.Parallel()
	c := codec.Must(codec.For[map[float64]bool]())
	plus, err1 := c.Append(nil, &map[float64]bool{0: true})
	minus, err2 := c.Append(nil, &map[float64]bool{math.Copysign(0, -1): true})
	if err1 != nil || err2 != nil || string(plus) != string(minus) {
		t.Errorf("%x, %v and %x, %v", plus, err1, minus, err2)
	}
}
