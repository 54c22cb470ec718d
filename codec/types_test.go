package codec_test

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/mosaik-go/mosaik/codec"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// checkRejected checks that For rejects T with an error that contains want.
func checkRejected[T any](t *testing.T, want string, opts ...codec.Option) {
	t.Helper()
	c, err := codec.UntypedFor[T](opts...)
	if c != nil || !errors.Is(err, codec.ErrType) || !strings.Contains(err.Error(), want) {
		t.Errorf("For[%T]: %v, %v; want an error with %q", *new(T), c, err, want)
	}
}

type embedsTime struct {
	time.Time
	X int
}

type embedsTimePointer struct {
	X int
	*time.Time
}

type EmbedsTime struct {
	time.Time
	X int
}

type embedsDeeper struct {
	EmbedsTime
	Y int
}

type embedsInterface struct {
	X int
	binaryValue
}

type binaryValue interface {
	AppendBinary([]byte) ([]byte, error)
	UnmarshalBinary([]byte) error
}

type embedsMessage struct {
	*timestamppb.Timestamp
	X int
}

type hidden struct {
	Shown  int
	hidden int //lint:ignore U1000 the test expects this field to be rejected
}

type inflated struct {
	N     int64
	Cache [4096]byte `mosaik:"-"`
}

type looped struct {
	Inner struct {
		List []map[string]*chan int
	}
}

func TestRejectedTypes(t *testing.T) {
	t.Parallel()
	checkRejected[chan int](t, "chan int has no encoding")
	checkRejected[func()](t, "func() has no encoding")
	checkRejected[complex64](t, "complex64 has no encoding")
	checkRejected[complex128](t, "complex128 has no encoding")
	checkRejected[uintptr](t, "uintptr has no encoding")
	checkRejected[unsafe.Pointer](t, "unsafe.Pointer has no encoding")
	checkRejected[any](t, "interface {} has no encoding; list its members with WithUnion")
	checkRejected[error](t, "interface error has no encoding")
	checkRejected[struct{ R io.Reader }](t, "R: interface io.Reader has no encoding")
	checkRejected[looped](t, "Inner.List[][]: chan int has no encoding")
	checkRejected[map[string]func()](t, "[]: func() has no encoding")
	checkRejected[sync.Mutex](t, "is not exported")

	checkRejected[hidden](t, "hidden: is not exported; export it, exclude it with the tag")
	checkRejected[struct{ hidden }](t, "hidden: is not exported")
	checkRejected[struct {
		A int `mosaik:""`
	}](t, "A: tag")
	checkRejected[struct {
		A int `mosaik:"a b"`
	}](t, "A: tag")
	checkRejected[struct {
		A int `mosaik:"B"`
		B int
	}](t, "B: has the same name as field A")

	checkRejected[embedsInterface](t, "binaryValue: is not exported")
	checkRejected[*dynamicpb.Message](t, "a protobuf message without generated code")

	// Keys must be equal exactly if their encodings are equal.
	checkRejected[map[*int]int](t, "*int is not a valid map key")
	checkRejected[map[time.Time]int](t, "time.Time is not a valid map key")
	checkRejected[map[struct{ T time.Time }]int](t, "[key].T: time.Time is not a valid map key")
	checkRejected[map[any]int](t, "interface {} is not a valid map key")
	checkRejected[map[any]int](t, "interface {} is not a valid map key", codec.WithUnion(codec.Member[any, int](0)))
	checkRejected[map[struct {
		A int
		B int `mosaik:"-"`
	}]int](t, "[key].B: an excluded field makes different map keys equal")

	// The size of the input would not bound the memory for these types.
	checkRejected[[]struct {
		A [64]int64 `mosaik:"-"`
	}](t, "takes 512 bytes of memory and can be encoded in 0")
	checkRejected[[]*inflated](t, "codec_test.inflated in *codec_test.inflated takes 4104 bytes of memory and can be encoded in 1")
	checkRejected[map[string]inflated](t, "codec_test.inflated in map[string]codec_test.inflated")
	checkRejected[any](t, "codec_test.inflated in interface {}", codec.WithUnion(codec.Member[any, inflated](0)))
}

// overrides declares binary methods that shadow the methods of its embedded field.
type overrides struct {
	time.Time
	X byte
}

func (o overrides) AppendBinary(b []byte) ([]byte, error) { return append(b, o.X), nil }

func (o *overrides) UnmarshalBinary(b []byte) error {
	if len(b) != 1 {
		return errors.New("not one byte")
	}
	o.X = b[0]
	return nil
}

// halfOverrides declares only one of the two binary methods.
type halfOverrides struct {
	time.Time
	X byte
}

func (o halfOverrides) AppendBinary(b []byte) ([]byte, error) { return append(b, o.X), nil }

// SmallBinary has methods that the compiler inlines into the wrappers that it generates for embedding structs.
type SmallBinary struct{ B byte }

func (s SmallBinary) AppendBinary(b []byte) ([]byte, error) { return append(b, s.B), nil }
func (s *SmallBinary) UnmarshalBinary(b []byte) error       { s.B = b[0]; return nil }

type embedsSmall struct {
	SmallBinary
	X int
}

type embedsSmallPointer struct {
	*SmallBinary
	X int
}

func TestPromotedMethods(t *testing.T) {
	t.Parallel()
	if c, err := codec.For[overrides](); err != nil || c.Name() != "binary/1" {
		t.Errorf("declared methods that shadow promoted methods: %v, %v", c, err)
	}
	checkRejected[halfOverrides](t, "method UnmarshalBinary of codec_test.halfOverrides is promoted from the embedded field Time")
	if c, err := codec.For[ownGeneric[int]](); err != nil || c.Name() != "binary/1" {
		t.Errorf("declared methods of a generic type that shadow promoted methods: %v, %v", c, err)
	}

	// Promoted methods would encode only the embedded field, so they are not used.
	when := time.Unix(1, 2).UTC()
	roundTrip(t, embedsTime{when, 3})
	roundTrip(t, embedsTimePointer{3, &when})
	roundTrip(t, embedsDeeper{EmbedsTime{when, 3}, 4})
	roundTrip(t, embedsSmall{SmallBinary{1}, 2})
	roundTrip(t, embedsSmallPointer{&SmallBinary{1}, 2})
	roundTrip(t, embedsGeneric[string]{when, "x"})
	checkDescription[embedsMessage](t, "{Timestamp ?proto(google.protobuf.Timestamp), X i64}")
}

type ownGeneric[T any] struct {
	time.Time
	V T
}

func (ownGeneric[T]) AppendBinary(b []byte) ([]byte, error) { return b, nil }
func (*ownGeneric[T]) UnmarshalBinary([]byte) error         { return nil }

type embedsGeneric[T any] struct {
	time.Time
	V T
}

// roundTrip checks that v survives a round trip, both as a top-level value and between other fields. It returns the
// top-level encoding.
func roundTrip[T any](t *testing.T, v T, opts ...codec.Option) []byte {
	t.Helper()
	c, err := codec.UntypedFor[T](opts...)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := c.Append([]byte("head"), &v)
	if err != nil {
		t.Fatalf("encode %+v: %v", v, err)
	}
	if string(raw[:4]) != "head" {
		t.Fatalf("the buffer's prefix was overwritten with %q", raw[:4])
	}
	var back T
	if err := c.Decode(raw[4:], &back); err != nil || !same(back, v) {
		t.Fatalf("%+v decoded as %+v, %v", v, back, err)
	}

	type within struct {
		Before string
		Inner  T
		List   []T
		After  uint64
	}
	w, err := codec.UntypedFor[within](opts...)
	if err != nil {
		t.Fatal(err)
	}
	outer := within{"before", v, []T{v, v}, 1 << 40}
	rawOuter, err := w.Append(nil, &outer)
	if err != nil {
		t.Fatalf("encode %+v within a struct: %v", v, err)
	}
	var backOuter within
	if err := w.Decode(rawOuter, &backOuter); err != nil || !same(backOuter, outer) {
		t.Fatalf("%+v decoded as %+v, %v", outer, backOuter, err)
	}
	return raw[4:]
}

type tree struct {
	Name     string
	Children []tree
	Index    map[string]tree
	Parent   *tree
}

type (
	list       []list
	dictionary map[string]dictionary
	pointer    *pointer
)

// first and second are mutually recursive, by value in one direction and by pointer in the other.
type first struct {
	Second second
	N      int
}

type second struct{ First *first }

func TestAcceptedTypes(t *testing.T) {
	t.Parallel()
	roundTrip(t, tree{Name: "a", Children: []tree{{Name: "b"}, {Name: "c", Children: []tree{{}}}},
		Index: map[string]tree{"x": {Name: "y"}}, Parent: &tree{}})
	roundTrip(t, list{nil, {nil, {nil}}})
	roundTrip(t, dictionary{"a": nil, "b": {"c": nil}})
	roundTrip(t, pointer(new(pointer(nil))))
	roundTrip(t, second{&first{second{&first{N: 1}}, 2}})
	roundTrip(t, first{second{&first{second{nil}, 1}}, 2})

	roundTrip(t, netip.MustParseAddr("192.0.2.1"))
	roundTrip(t, map[netip.Addr]string{netip.MustParseAddr("::1"): "a", netip.MustParseAddr("10.0.0.1"): "b"})
	roundTrip(t, struct{ A *netip.AddrPort }{new(netip.MustParseAddrPort("[::1]:80"))})

	type key struct {
		A string
		B [2]float64
		C bool
	}
	roundTrip(t, map[key]string{{"x", [2]float64{0, -1.5}, true}: "1", {"", [2]float64{}, false}: "2"})
	roundTrip(t, map[float32]int8{0: 1, -3: 2, 1e30: -1})
	roundTrip(t, map[struct{}]string{{}: "only"})
	roundTrip(t, map[struct{}]struct{}{{}: {}})
	roundTrip(t, map[string]struct{}{"a": {}, "b": {}})
	roundTrip(t, map[int16]map[bool][]string{-5: {true: {"x"}}, 7: nil})
	roundTrip(t, [2][3]uint16{{1, 2, 3}, {400, 500, 600}})
	roundTrip(t, [3]struct{}{})
	roundTrip(t, [][0]int{{}, {}})
	roundTrip(t, []*[2]string{nil, {"a", "b"}})

	type bytes []byte
	type octet byte
	type text string
	roundTrip(t, bytes{1, 2})
	roundTrip(t, []octet{1, 200})
	roundTrip(t, [3]octet{1, 2, 255})
	roundTrip(t, []text{"a", "b"})
	roundTrip(t, fmt.Sprintf("%c", 0x10ffff))
}

// Elements with an empty encoding take no time to encode or decode.
func TestHugeArrayOfEmptyStructs(t *testing.T) {
	t.Parallel()
	type huge [1 << 30]struct{}
	c := codec.Must(codec.For[[]huge]())
	v := make([]huge, 1<<30)
	raw, err := c.Append(nil, &v)
	var back []huge
	if err == nil {
		err = c.Decode(raw, &back)
	}
	if err != nil || len(back) != len(v) {
		t.Errorf("decoded %d elements, %v", len(back), err)
	}
}

// Excluded fields are not encoded and decode as zero.
func TestExcludedFields(t *testing.T) {
	t.Parallel()
	type record struct {
		A     int
		Cache *sync.Mutex `mosaik:"-"`
		_     [3]byte
		quiet func() `mosaik:"-"`
		B     int    `mosaik:"b"`
	}
	c := codec.Must(codec.For[record]())
	raw, err := c.Append(nil, &record{A: 1, Cache: new(sync.Mutex), quiet: func() {}, B: 2})
	if err != nil || string(raw) != "\x02\x04" {
		t.Fatalf("encoded as %x, %v", raw, err)
	}
	var back record
	if err := c.Decode(raw, &back); err != nil || back.A != 1 || back.B != 2 || back.Cache != nil || back.quiet != nil {
		t.Errorf("decoded as %+v, %v", back, err)
	}
}

// The program for a type is compiled only once.
func TestForCachesPrograms(t *testing.T) {
	type once struct{ A, B []map[string]int }
	if _, err := codec.For[once](); err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { codec.For[once]() }); n > 4 {
		t.Errorf("For takes %v allocations for a cached type", n)
	}
}

func TestMust(t *testing.T) {
	t.Parallel()
	defer func() {
		if err, ok := recover().(error); !ok || !errors.Is(err, codec.ErrType) {
			t.Errorf("Must panics with %v", err)
		}
	}()
	codec.Must(codec.For[chan int]())
}
