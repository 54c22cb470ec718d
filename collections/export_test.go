package collections_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

type exportedKey struct {
	Text  string
	Small int8
	Large uint64
	Float float64
	Bytes [2]byte
}

// exportedValue has the types whose JSON differs from that of encoding/json. Package codec tests their combinations.
type exportedValue struct {
	Time  time.Time
	Int   big.Int
	Rat   *big.Rat
	Addr  netip.Addr
	Float float32
	Bytes []byte
	Maybe **bool
	Pairs map[exportedKey][]string
	Names map[int64]string
}

var exportedValues = rapid.Custom(func(t *rapid.T) exportedValue {
	v := exportedValue{
		Time:  time.Unix(rapid.Int64().Draw(t, "seconds")*1_000_000_007, rapid.Int64Range(0, 999999999).Draw(t, "nanoseconds")), // The factor reaches distant years.
		Rat:   big.NewRat(rapid.Int64().Draw(t, "numerator"), rapid.Int64Min(1).Draw(t, "denominator")),
		Float: rapid.OneOf(rapid.Float32(), rapid.Just(float32(math.NaN())), rapid.Just(float32(math.Inf(-1)))).Draw(t, "float"),
		Bytes: rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"),
		Maybe: rapid.Make[**bool]().Draw(t, "maybe"),
		Pairs: rapid.Make[map[exportedKey][]string]().Draw(t, "pairs"),
		Names: rapid.Make[map[int64]string]().Draw(t, "names"),
	}
	v.Int.SetBytes(v.Bytes)
	v.Addr, _ = netip.AddrFromSlice(v.Bytes)
	return v
})

// portable is a collection with Export and Import.
type portable interface {
	Export(context.Context, io.Writer) error
	Import(context.Context, io.Reader) (collections.Outcome[int], error)
}

// checkRoundTrip exports a collection, calls empty, imports the export, and expects the same export.
func checkRoundTrip[T any](t *testing.T, c portable, empty func(context.Context) (collections.Outcome[T], error)) {
	t.Helper()
	var before, after bytes.Buffer
	if err := c.Export(t.Context(), &before); err != nil {
		t.Fatal(err)
	}
	mustWrite[T](t)(empty(t.Context()))
	if o := mustWrite[int](t)(c.Import(t.Context(), bytes.NewReader(before.Bytes()))); o.Value == 0 {
		t.Errorf("%T: nothing was imported", c)
	}
	if err := c.Export(t.Context(), &after); err != nil || after.String() != before.String() {
		t.Errorf("%T: got %.2000s and %v, want %.2000s", c, &after, err, &before)
	}
}

// The export of every kind of collection imports again, with random keys and values.
func TestExportRoundTrip(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, node := t.Context(), net.Node(0)
		m := mustOpen[*collections.Map[exportedKey, exportedValue]](t)(collections.NewMap[exportedKey, exportedValue](node, "c"))
		set := mustOpen[*collections.Set[exportedKey]](t)(collections.NewSet[exportedKey](node, "c"))
		vec := mustOpen[*collections.Vec[exportedValue]](t)(collections.NewVec[exportedValue](node, "c"))
		cell := mustOpen[*collections.Cell[exportedValue]](t)(collections.NewCell[exportedValue](node, "c"))
		queue := mustOpen[*collections.PriorityQueue[float64, exportedKey, exportedValue]](t)(collections.NewPriorityQueue[float64, exportedKey, exportedValue](node, "c"))
		for seed := range 30 {
			key, value := rapid.Make[exportedKey]().Example(seed), exportedValues.Example(seed)
			mustWrite[exportedValue](t)(m.Put(ctx, key, value))
			_, errSet := set.Add(ctx, key)
			_, errVec := vec.PushBack(ctx, value)
			_, errCell := cell.Store(ctx, value)
			_, errQueue := queue.Push(ctx, key.Float, key, value)
			if err := errors.Join(errSet, errVec, errCell, errQueue); err != nil {
				t.Fatal(err)
			}
			checkRoundTrip(t, cell, cell.Clear)
		}
		mustWrite[exportedValue](t)(m.Put(ctx, exportedKey{}, exportedValue{}, collections.TTL(math.MaxInt64)))
		checkRoundTrip(t, m, m.Clear)
		checkRoundTrip(t, set, set.Clear)
		checkRoundTrip(t, vec, vec.Clear)
		checkRoundTrip(t, queue, queue.Clear)

		_, err := vec.Import(ctx, strings.NewReader(`{"value":{},"expires":"2200-01-01T00:00:00Z"}`))
		if !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("an expiry time that a vec cannot keep: got %v, want ErrNotApplied", err)
		}
	})
}

// endless is an input without a line break.
type endless struct{}

func (endless) Read(b []byte) (int, error) { return copy(b, bytes.Repeat([]byte("x"), len(b))), nil }

// The largest value that a write accepts imports again, and a line that no export can have is rejected.
func TestImportAtTheSizeLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it reads a line of 264 MiB")
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		m := mustOpen[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m"))
		for value := strings.Repeat("\x01", groups.MaxCallBytes); ; value = value[1:] {
			_, err := m.Put(t.Context(), "k", value)
			if err == nil {
				break
			}
			if !errors.Is(err, groups.ErrTooLarge) {
				t.Fatal(err)
			}
		}
		checkRoundTrip(t, m, m.Clear)
		if _, err := m.Import(t.Context(), endless{}); !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), "line 1: it is longer") {
			t.Errorf("got %v, want an error about line 1", err)
		}
	})
}
