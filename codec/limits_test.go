package codec_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// allocated returns the number of heap bytes that f allocates. Tests that use it must not run in parallel.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// withLength returns an input that declares n elements, followed by rest.
func withLength(n uint64, rest ...byte) []byte { return append(binary.AppendUvarint(nil, n), rest...) }

type wide struct {
	Name   string
	Fields [62]string
}

func checkHostileInput[T any](t *testing.T, name string, src []byte, c codec.Codec[T]) {
	t.Helper()
	c.Decode(src, new(T)) // Fill the pools of scratch space.
	var err error
	if n, limit := allocated(func() { err = c.Decode(src, new(T)) }), uint64(64<<10+100*len(src)); n > limit || err == nil {
		t.Errorf("%s: %d bytes of input took %d bytes of memory (limit %d) and gave error %v", name, len(src), n, limit, err)
	}
}

// Declared lengths are validated before memory is allocated.
func TestHostileLengths(t *testing.T) {
	const gib = 1 << 30
	checkHostileInput(t, "1 GiB of bytes", withLength(gib), codec.Must(codec.For[[]byte]()))
	checkHostileInput(t, "1 GiB of text", withLength(gib), codec.Must(codec.For[string]()))
	checkHostileInput(t, "2^30 numbers", withLength(gib, 1, 2, 3), codec.Must(codec.For[[]int64]()))
	checkHostileInput(t, "2^63 numbers", withLength(1<<63, 1, 2, 3), codec.Must(codec.For[[]int64]()))
	checkHostileInput(t, "2^64-1 numbers", withLength(1<<64-1), codec.Must(codec.For[[]int64]()))
	checkHostileInput(t, "2^63 bytes", withLength(1<<63), codec.Must(codec.For[[]byte]()))
	checkHostileInput(t, "2^62 empty structs", withLength(1<<62), codec.Must(codec.For[[]struct{}]()))
	checkHostileInput(t, "2^30 map entries", withLength(gib, 1, 2, 3), codec.Must(codec.For[map[uint64]uint64]()))
	checkHostileInput(t, "2^30 map entries", withLength(gib, 1, 2, 3), codec.Must(codec.For[map[string]struct{}]()))
	checkHostileInput(t, "2^30 wide structs", withLength(gib, make([]byte, 100)...), codec.Must(codec.For[[]wide]()))
	checkHostileInput(t, "a pointer to 8 MiB", []byte{1, 0, 0}, codec.Must(codec.For[*[1 << 20]uint64]()))
	checkHostileInput(t, "2^30 pointers to 8 MiB", withLength(gib, bytes.Repeat([]byte{1}, 100)...), codec.Must(codec.For[[]*[1 << 20]uint64]()))
	checkHostileInput(t, "bytes of a nested type", withLength(gib), codec.Must(codec.For[struct{ V overrides }]()))
	checkHostileInput(t, "CBOR: 1 GiB of bytes", []byte{0x5a, 0x40, 0, 0, 0}, codec.Must(codec.CBOR[[]byte]()))
	checkHostileInput(t, "CBOR: 2^30 numbers", []byte{0x9a, 0x40, 0, 0, 0, 1, 2, 3}, codec.Must(codec.CBOR[[]int64]()))
	checkHostileInput(t, "CBOR: 2^30 pairs", []byte{0xba, 0x40, 0, 0, 0, 1, 2, 3}, codec.Must(codec.CBOR[map[int]int]()))
}

// Every field takes at least one byte, so 100 KB of input cannot expand to 100,000 structs of 1 KiB each.
func TestHostileEmptyStructs(t *testing.T) {
	src := withLength(100_000, make([]byte, 100_000)...)
	checkHostileInput(t, "100 KB of wide structs", src, codec.Must(codec.For[[]wide]()))
}

// Nested slices cannot each declare the rest of the input as their content.
func TestHostileNestedLengths(t *testing.T) {
	var src []byte
	for range codec.MaxDepth - 1 {
		src = append(src, withLength(90_000)...)
	}
	checkHostileInput(t, "slices that count the same bytes", append(src, make([]byte, 100_000)...), codec.Must(codec.For[list]()))
}

func TestDepth(t *testing.T) {
	t.Parallel()
	deepest := list(nil)
	for range codec.MaxDepth - 1 {
		deepest = list{deepest}
	}
	raw := roundTripTop(t, deepest)
	checkUnencodable(t, list{deepest}, "nested deeper than 32")
	checkMalformed[list](t, strings.Repeat("01", codec.MaxDepth)+"00", "nested deeper than 32")
	if want := strings.Repeat("\x01", codec.MaxDepth-1) + "\x00"; string(raw) != want {
		t.Errorf("encoded as %x", raw)
	}
	checkMalformed[list](t, strings.Repeat("01", 1<<20), "nested deeper than 32")
	checkMalformed[dictionary](t, strings.Repeat("0100", 1<<20), "nested deeper than 32")
	checkMalformed[pointer](t, strings.Repeat("01", 1<<20), "nested deeper than 32")
	checkMalformed[tree](t, strings.Repeat("0000"+"0001", 1<<16), "nested deeper than 32")
	checkMalformed[shape](t, strings.Repeat("0401", 1<<20), "nested deeper than 32", codec.WithUnion(shapeBuilder()...))

	// Nested structs and arrays do not count toward MaxDepth, because their depth does not depend on the input.
	type a struct {
		V [1][1][1][1]struct {
			V [1][1][1][1]struct{ V [1][1][1][1]byte }
		}
	}
	type b struct {
		V [1]struct {
			V [1]struct{ V [1]struct{ V a } }
		}
	}
	roundTrip(t, b{})

	cborList := codec.Must(codec.CBOR[list]())
	if err := cborList.Decode(bytes.Repeat([]byte{0x81}, 1<<20), new(list)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("CBOR: deep nesting: %v", err)
	}
}

func roundTripTop[T any](t *testing.T, v T) []byte {
	t.Helper()
	c := codec.Must(codec.For[T]())
	raw, err := c.Append(nil, &v)
	var back T
	if err == nil {
		err = c.Decode(raw, &back)
	}
	if err != nil || !same(back, v) {
		t.Fatalf("%+v decoded as %+v, %v", v, back, err)
	}
	return raw
}

// mixed contains a value of every kind.
type mixed struct {
	Everything everything
	Shapes     []shape
	Trees      []tree
	Sets       map[string]map[uint16]struct{}
	Arrays     [][4]*[]string
	Own        []overrides
}

func mixedValue() mixed {
	return mixed{
		Everything: everything{L: "text", M: []byte("bytes"), Q: []string{"a", "b"}, S: map[string]uint32{"k": 1}, P: new(uint32(3))},
		Shapes:     []shape{circle(1), &square{2, "sq"}, group{nothing{}, segment{point{1, 2}, point{3, 4}}}},
		Trees:      []tree{{Name: "t", Children: []tree{{}, {}}, Index: map[string]tree{"x": {}}, Parent: &tree{}}},
		Sets:       map[string]map[uint16]struct{}{"": nil, "s": {1: {}, 300: {}}},
		Arrays:     [][4]*[]string{{nil, new([]string{"q", "r"}), nil, nil}},
		Own:        []overrides{{X: 1}, {X: 2}},
	}
}

// Allocations are proportional to the size of the input, for any input.
func TestAllocationBound(t *testing.T) {
	c := codec.Must(codec.For[[]mixed](codec.WithUnion(shapeBuilder()...)))
	v := []mixed{mixedValue(), mixedValue(), mixedValue(), mixedValue()}
	good, err := c.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	const (
		fixed  = 4 << 10 // for the error and scratch space
		factor = 100     // A two-byte entry in a map of maps allocates a group of eight slots.
	)
	worst := 0.0
	for range tier.Pick(2_000, 20_000, 20_000) {
		src := bytes.Clone(good)
		for range 1 + rng.IntN(8) {
			switch rng.IntN(4) {
			case 0:
				src[rng.IntN(len(src))] = byte(rng.Uint32())
			case 1:
				src[rng.IntN(len(src))] ^= 1 << rng.IntN(8)
			case 2:
				at := rng.IntN(len(src))
				src = append(src[:at:at], append(withLength(rng.Uint64()>>rng.IntN(64)), src[at:]...)...)
			case 3:
				at := rng.IntN(len(src))
				src = append(src[:at:at], append(make([]byte, rng.IntN(1000)), src[at:]...)...)
			}
		}
		n := allocated(func() { c.Decode(src, new([]mixed)) })
		worst = max(worst, (float64(n)-fixed)/float64(len(src)))
		if n > fixed+factor*uint64(len(src)) {
			t.Fatalf("%d bytes of input took %d bytes of memory: %x", len(src), n, src)
		}
	}
	t.Logf("at worst %.0f bytes of memory per byte of input, besides %d", worst, fixed)
}

// Append does not allocate if the buffer has enough capacity. Decode allocates only what the value needs.
func TestAllocationBudget(t *testing.T) {
	if raceDetector {
		t.Skip("allocations are counted without the race detector")
	}
	checkAllocs(t, "number", codec.Must(codec.For[int64]()), 1<<40, 0)
	checkAllocs(t, "string", codec.Must(codec.For[string]()), "0123456789abcdef", 1)
	checkAllocs(t, "small", codec.Must(codec.For[benchSmall]()), smallValue, 1)
	checkAllocs(t, "100 bytes", codec.Must(codec.For[bench100]()), value100, 2)
	checkAllocs(t, "1 KiB", codec.Must(codec.For[[]byte]()), make([]byte, 1024), 1)
	checkAllocs(t, "numbers", codec.Must(codec.For[[]uint64]()), make([]uint64, 100), 1)
	checkAllocs(t, "nested", codec.Must(codec.For[benchNested]()), nestedValue, 17)
	checkAllocs(t, "command", commandCodec(t), setCommand, 3)
	checkAllocs(t, "CBOR", codec.Must(codec.CBOR[benchSmall]()), smallValue, 1)
	checkAllocs(t, "raw", codec.Raw[[]byte](), make([]byte, 1024), 1)
}

func checkAllocs[T any](t *testing.T, name string, c codec.Codec[T], v T, decode float64) {
	t.Helper()
	raw, err := c.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 0, 2*len(raw))
	if n := testing.AllocsPerRun(200, func() { c.Append(buf, &v) }); n > 0 {
		t.Errorf("%s: %v allocations to encode", name, n)
	}
	var back T
	n := testing.AllocsPerRun(200, func() {
		back = *new(T)
		c.Decode(raw, &back)
	})
	if n > decode {
		t.Errorf("%s: %v allocations to decode, at most %v", name, n, decode)
	}
}

// A number that overflows int on this platform is an ErrLoss, not an ErrMalformed.
func TestIntOverflowIsLoss(t *testing.T) {
	t.Parallel()
	type remote struct {
		N int64
		U uint64
	}
	type local struct {
		N int
		U uint
	}
	there64, hasMethods := codec.Must(codec.For[remote]()), codec.Must(codec.For[local]())
	if codec.Description(there64) != codec.Description(hasMethods) {
		t.Fatalf("%s is not %s", codec.Description(there64), codec.Description(hasMethods))
	}
	for _, v := range []remote{{N: 1 << 40}, {N: -1 << 31}, {N: -1<<31 - 1}, {U: 1<<32 - 1}, {U: 1 << 32}} {
		raw, err := there64.Append(nil, &v)
		if err != nil {
			t.Fatal(err)
		}
		var got local
		err = hasMethods.Decode(raw, &got)
		fits := int64(int(v.N)) == v.N && uint64(uint(v.U)) == v.U
		if fits && (err != nil || int64(got.N) != v.N || uint64(got.U) != v.U) || !fits && !errors.Is(err, codec.ErrLoss) {
			t.Errorf("%+v is read as %+v, %v", v, got, err)
		}
	}
}
