package codec_test

import (
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/mosaik-go/mosaik/codec"
)

type account struct {
	Name    string `cbor:"name"`
	Balance int64  `cbor:"balance"`
	Tags    map[string]string
	Since   time.Time
}

func TestCBOR(t *testing.T) {
	t.Parallel()
	c := codec.Must(codec.CBOR[account]())
	if c.Name() != "cbor/1" || c.Fingerprint() != ([32]byte{}) {
		t.Errorf("name %q, fingerprint %x", c.Name(), c.Fingerprint())
	}
	v := account{"x", -3, map[string]string{"b": "2", "a": "1"}, time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)}
	raw, err := c.Append([]byte("head"), &v)
	// Keys are sorted bytewise. The time is a string, because a float64 cannot hold nanosecond precision.
	want := "68656164" + "a4" + "64546167" + "73" + "a2" + "6161" + "6131" + "6162" + "6132" + "646e616d65" + "6178" +
		"6553696e6365" + "c0" + "781e" + hex.EncodeToString([]byte("2026-01-02T03:04:05.000000006Z")) + "6762616c616e6365" + "22"
	if err != nil || hex.EncodeToString(raw) != want {
		t.Fatalf("encoded as %x, %v; want %s", raw, err, want)
	}
	var back account
	if err := c.Decode(raw[4:], &back); err != nil || !same(back, v) {
		t.Errorf("%+v, %v", back, err)
	}
}

// Missing fields decode as zero, and unknown fields are ignored.
func TestCBORToleratesChangedFields(t *testing.T) {
	t.Parallel()
	type newer struct {
		Name  string `cbor:"name"`
		Email string
	}
	v := account{Name: "x", Balance: 1}
	raw, err := codec.Must(codec.CBOR[account]()).Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	var n newer
	if err := codec.Must(codec.CBOR[newer]()).Decode(raw, &n); err != nil || n != (newer{Name: "x"}) {
		t.Errorf("%+v, %v", n, err)
	}
	type narrow struct {
		Balance int8 `cbor:"balance"`
	}
	v.Balance = 300
	raw, _ = codec.Must(codec.CBOR[account]()).Append(nil, &v)
	if err := codec.Must(codec.CBOR[narrow]()).Decode(raw, new(narrow)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("300 in an int8: %v", err)
	}
}

func TestCBORMalformed(t *testing.T) {
	t.Parallel()
	for name, raw := range map[string]string{
		"empty":             "",
		"trailing":          "a000",
		"duplicate field":   "a2646e616d656161646e616d656162",
		"indefinite length": "bfff",
		"a list":            "80",
		"short":             "a1646e616d65",
		"33 levels":         "a16454616773" + strings.Repeat("81", 33) + "00",
		"wrong tag content": "a16553696e6365c06101",
	} {
		src, _ := hex.DecodeString(raw)
		if err := codec.Must(codec.CBOR[account]()).Decode(src, new(account)); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// Field names are case-sensitive.
	var v account
	src, _ := hex.DecodeString("a1644e414d456178")
	if err := codec.Must(codec.CBOR[account]()).Decode(src, &v); err != nil || v.Name != "" {
		t.Errorf("name in upper case: %+v, %v", v, err)
	}
}

func TestCBORRoundTrips(t *testing.T) {
	t.Parallel()
	cborRoundTrip(t, make([]int64, 200_000))
	cborRoundTrip(t, struct{ A [4]byte }{[4]byte{1, 2}})
	cborRoundTrip(t, map[[2]int]string{{1, 2}: "a"})
	cborRoundTrip(t, *big.NewInt(1).Lsh(big.NewInt(1), 100))
	cborRoundTrip(t, overridesCBOR{5})
	cborRoundTrip(t, tree{Name: "a", Children: []tree{{Name: "b"}}, Index: map[string]tree{"x": {Name: "y"}}, Parent: &tree{}})
	cborRoundTrip(t, embedding{inner{1, 2}, 3})
	cborRoundTrip(t, struct {
		_ struct{} `cbor:",toarray"`
		A int
		B string
	}{A: 1, B: "x"})
	cborRoundTrip(t, struct {
		A int
		b func() `cbor:"-"`
		d func() `mosaik:"-"`
		E func() `cbor:"-"`
	}{A: 1})
}

type inner struct{ A, B int }

type embedding struct {
	inner
	C int
}

type overridesCBOR struct{ x byte }

func (o overridesCBOR) MarshalCBOR() ([]byte, error) { return []byte{o.x}, nil }
func (o *overridesCBOR) UnmarshalCBOR(b []byte) error {
	o.x = b[0]
	return nil
}

func cborRoundTrip[T any](t *testing.T, v T) {
	t.Helper()
	c, err := codec.CBOR[T]()
	if err != nil {
		t.Errorf("%T: %v", v, err)
		return
	}
	raw, err := c.Append(nil, &v)
	var back T
	if err == nil {
		err = c.Decode(raw, &back)
	}
	if err != nil || !same(back, v) {
		t.Errorf("%T decoded as %+v, %v", v, back, err)
	}
}

func checkCBORRejected[T any](t *testing.T, want string) {
	t.Helper()
	c, err := codec.CBOR[T]()
	if c != nil || !errors.Is(err, codec.ErrType) || !strings.Contains(err.Error(), want) {
		t.Errorf("CBOR[%T]: %v, %v; want an error with %q", *new(T), c, err, want)
	}
}

type onlyMarshals struct{ A int }

func (onlyMarshals) MarshalBinary() ([]byte, error) { return nil, nil }

type onlyUnmarshals struct{ A int }

func (*onlyUnmarshals) UnmarshalCBOR([]byte) error { return nil }

type embedsCBOR struct {
	overridesCBOR
	B int
}

// CBOR rejects types with fields that the library would silently drop.
func TestCBORRejectedTypes(t *testing.T) {
	t.Parallel()
	checkCBORRejected[chan int](t, "chan int has no encoding")
	checkCBORRejected[[]func()](t, "[]: func() has no encoding")
	checkCBORRejected[struct{ A map[string]*complex128 }](t, "A[]: complex128 has no encoding")
	checkCBORRejected[error](t, "interface error cannot be decoded")
	checkCBORRejected[hidden](t, "hidden: is not exported")
	checkCBORRejected[struct{ H hidden }](t, "H.hidden: is not exported")
	checkCBORRejected[struct{ hidden }](t, "hidden.hidden: is not exported")
	checkCBORRejected[struct{ *inner }](t, "inner: is not exported")
	checkCBORRejected[map[*int]int](t, "*int is not a valid map key")
	checkCBORRejected[map[chan int]int](t, "[key]: chan int")
	checkCBORRejected[embedsTime](t, "embedded field Time")
	checkCBORRejected[embedsCBOR](t, "embedded field overridesCBOR")
	checkCBORRejected[onlyMarshals](t, "has MarshalBinary but not UnmarshalBinary")
	checkCBORRejected[onlyUnmarshals](t, "has UnmarshalCBOR but not MarshalCBOR")
	checkCBORRejected[struct {
		inner
		A int
	}](t, "A: has the same name")
	checkCBORRejected[struct {
		A int `cbor:"x"`
		B int `json:"x"`
	}](t, "B: has the same name")
}

func TestCBORCycles(t *testing.T) {
	t.Parallel()
	r := &ring{}
	r.Next = r
	checkCBORUnencodable(t, r)
	d := dictionary{}
	d["self"] = d
	checkCBORUnencodable(t, d)
	l := list{nil}
	l[0] = l
	checkCBORUnencodable(t, l)
	checkCBORUnencodable(t, cbor.RawMessage{0xff, 0xff})

	// A cycle through an excluded field is allowed.
	type child struct {
		Name   string
		Others []child
		parent *child `cbor:"-"`
	}
	c := child{Name: "c"}
	c.parent = &c
	if raw, err := codec.Must(codec.CBOR[child]()).Append(nil, &c); err != nil {
		t.Errorf("cycle through an excluded field: %x, %v", raw, err)
	}
}

// Append rejects invalid UTF-8, because CBOR decoders in other languages reject it. Decode accepts it, because existing
// data may contain it.
func TestCBORInvalidUTF8(t *testing.T) {
	t.Parallel()
	type deep struct {
		Floats []float64
		Bytes  []byte
		Names  map[string][]string
		Raw    cbor.RawMessage
	}
	long := strings.Repeat("ü", 40_000)
	for _, ok := range []deep{
		{Floats: []float64{1.1, math.Inf(1)}, Bytes: []byte("\xff\xff"), Names: map[string][]string{"": {"", "ü", long}}, Raw: cbor.RawMessage{0x81, 0x61, 'a'}},
		{Bytes: make([]byte, 70_000), Raw: cbor.RawMessage{0xf6}},
	} {
		if _, err := codec.Must(codec.CBOR[deep]()).Append(nil, &ok); err != nil {
			t.Error(err)
		}
	}
	null := cbor.RawMessage{0xf6}
	checkCBORUnencodable(t, "a\xff")
	checkCBORUnencodable(t, deep{Raw: null, Names: map[string][]string{"\xff": nil}})
	checkCBORUnencodable(t, deep{Raw: null, Names: map[string][]string{"a": {"b", long + "\xff"}}})
	checkCBORUnencodable(t, deep{Raw: cbor.RawMessage{0x81, 0x61, 0xff}})

	var s string
	if err := codec.Must(codec.CBOR[string]()).Decode([]byte("\x62a\xff"), &s); err != nil || s != "a\xff" {
		t.Errorf("%q, %v", s, err)
	}
}

// For some types, only some of the values survive a round trip. Append rejects the other values.
func TestCBORChecksValues(t *testing.T) {
	t.Parallel()
	type timed struct {
		Until map[string]*time.Time
		Link  url.URL
	}
	cborRoundTrip(t, timed{map[string]*time.Time{"a": new(time.Unix(1, 0).UTC()), "b": nil}, url.URL{Scheme: "x", Opaque: "a"}})
	checkCBORUnencodable(t, timed{Until: map[string]*time.Time{"a": {}}})
	checkCBORUnencodable(t, timed{Link: url.URL{Scheme: "x", Path: "a"}})
}

func checkCBORUnencodable[T any](t *testing.T, v T) {
	t.Helper()
	out, err := codec.Must(codec.CBOR[T]()).Append([]byte("head"), &v)
	if !errors.Is(err, codec.ErrValue) || string(out) != "head" {
		t.Errorf("%T: %q, %v", v, out, err)
	}
}
