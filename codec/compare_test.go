package codec_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
)

type (
	action interface{ action() }
	put    struct {
		Key   string
		Value int64
	}
	putUntil struct {
		Until time.Time
		Value int32
		Key   string
	}
	drop struct{ Key string }
)

func (put) action()       {}
func (*putUntil) action() {}
func (drop) action()      {}

var (
	oldActions = codec.Must(codec.Union(codec.Member[action, put](0)))
	newActions = codec.Must(codec.Union(codec.Member[action, *putUntil](0), codec.Member[action, drop](1)))
)

// decodeAs encodes v with w and decodes it as the type of r.
func decodeAs[W, R any](t *testing.T, w codec.Codec[W], r codec.Codec[R], v W) (out R, err error) {
	t.Helper()
	d, err := codec.Resolve(r, codec.Description(w))
	if err != nil {
		t.Fatal(err)
	}
	raw, err := w.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	c, errCompare := codec.Compare(codec.Description(w), codec.Description(r))
	if errCompare != nil {
		t.Fatal(errCompare)
	}
	err = d.Decode(raw, &out)
	if errors.Is(err, codec.ErrLoss) && !errors.Is(c.Check(raw), codec.ErrLoss) {
		t.Errorf("%+v: %v, but Check finds %v", v, err, c.Check(raw))
	}
	return out, err
}

// Union members are matched by tag. An unknown member makes only that value fail.
func TestResolveUnions(t *testing.T) {
	t.Parallel()
	if v, err := decodeAs(t, oldActions, newActions, action(put{"a", 7})); err != nil || !reflect.DeepEqual(v, &putUntil{Value: 7, Key: "a"}) {
		t.Errorf("new reads old: %+v, %v", v, err)
	}
	if v, err := decodeAs(t, newActions, oldActions, action(&putUntil{time.Unix(1, 0), 7, "a"})); err != nil || v != (put{"a", 7}) {
		t.Errorf("old reads new: %+v, %v", v, err)
	}
	if v, err := decodeAs(t, oldActions, newActions, action(put{"a", 1 << 40})); !errors.Is(err, codec.ErrLoss) || !strings.Contains(err.Error(), "1099511627776 overflows int32") {
		t.Errorf("integer overflow: %+v, %v", v, err)
	}
	if v, err := decodeAs(t, newActions, oldActions, action(drop{"a"})); !errors.Is(err, codec.ErrLoss) {
		t.Errorf("unknown member: %+v, %v", v, err)
	}
}

// The error for incompatible types names the field and both types.
func TestIncompatibleTypes(t *testing.T) {
	t.Parallel()
	checkIncompatible[struct{ Price string }, struct{ Price int }](t, "field Price is written as string and read as int64")
	checkIncompatible[struct{ A []struct{ P, Q string } }, struct{ A []struct{ P, Q []bool } }](t, "field A[].P is written as string and read as []bool")
	checkIncompatible[string, []string](t, "the value is written as string and read as []string")
	checkIncompatible[[3]int, [4]int](t, "the value is written as [3]int64 and read as [4]int64")
	checkIncompatible[float64, float32](t, "written as float64 and read as float32")
	checkIncompatible[int, float64](t, "written as int64 and read as float64")
	checkIncompatible[struct{ A time.Time }, struct{ A map[string]time.Duration }](t, "field A is written as time.Time and read as map[string]int64")
	checkIncompatible[struct{ A, B int }, struct{ C int }](t, "the value is written and read as types without a field in common")
	checkIncompatible[map[struct{ A, B int }]int, map[struct{ A int }]int](t, "field [key].B is written and not read, which makes different map keys equal")
	checkIncompatible[[]struct{}, []struct{ A int }](t, "bytes of memory and can be encoded in 0")
	checkIncompatible[list, struct{ A int }](t, "written as []slice and read as struct")

	_, err := codec.Resolve(newActions, codec.Description(codec.Must(codec.Union(codec.Member[action, put](7)))))
	if !errors.Is(err, codec.ErrIncompatible) || !strings.Contains(err.Error(), "without a member in common") {
		t.Errorf("unions with other tags: %v", err)
	}
	_, err = codec.Resolve(newActions, codec.Description(codec.Must(codec.Union(codec.Member[action, incompatibleMember](1)))))
	if !errors.Is(err, codec.ErrIncompatible) || !strings.Contains(err.Error(), "field (1).Key is written as bool and read as string") {
		t.Errorf("unions with another member: %v", err)
	}
	if _, err = codec.Resolve(codec.Raw[[]byte](), "string"); !errors.Is(err, codec.ErrIncompatible) {
		t.Errorf("codec without a description: %v", err)
	}
}

type incompatibleMember struct{ Key bool }

func (incompatibleMember) action() {}

func checkIncompatible[W, R any](t *testing.T, want string) {
	t.Helper()
	w, r := codec.Must(codec.For[W]()), codec.Must(codec.For[R]())
	if _, err := codec.Resolve(r, codec.Description(w)); !errors.Is(err, codec.ErrIncompatible) || !strings.Contains(err.Error(), want) {
		t.Errorf("%v is read as %v: %v, want %q", w, r, err, want)
	}
}

// Loss considers all values of a type, and Check considers a single value.
func TestComparisonReportsLoss(t *testing.T) {
	t.Parallel()
	type before struct {
		A int
		B []string
	}
	type after struct {
		A    int
		B    []string
		Note string
		Deep []struct{ X *uint8 }
	}
	old, now := codec.Must(codec.For[before]()), codec.Must(codec.For[after]())
	up, err := codec.Compare(codec.Description(old), codec.Description(now))
	if err != nil || up.Loss() != nil {
		t.Errorf("adding a field reports a loss: %v, %v", err, up.Loss())
	}
	down, err := codec.Compare(codec.Description(now), codec.Description(old))
	if err != nil || !errors.Is(down.Loss(), codec.ErrLoss) || !strings.Contains(down.Loss().Error(), "field Note is written and not read") {
		t.Errorf("removing a field reports no loss: %v, %v", err, down.Loss())
	}
	check := func(v after) error {
		raw, err := now.Append(nil, &v)
		if err != nil {
			t.Fatal(err)
		}
		return down.Check(raw)
	}
	if err := check(after{A: 1, B: []string{"x"}}); err != nil {
		t.Errorf("a value without the new fields: %v", err)
	}
	if err := check(after{Note: "x"}); !errors.Is(err, codec.ErrLoss) || !strings.Contains(err.Error(), "field Note is not zero") {
		t.Errorf("a value with a note: %v", err)
	}
	if err := check(after{Deep: make([]struct{ X *uint8 }, 1)}); !errors.Is(err, codec.ErrLoss) || !strings.Contains(err.Error(), "field Deep") {
		t.Errorf("a value with a list: %v", err)
	}
	if err := down.Check([]byte{0, 0, 0}); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("truncated value: %v", err)
	}
}

// Descriptions may come from untrusted peers, so the cost of any description is bounded.
func TestHostileDescriptions(t *testing.T) {
	r := codec.Must(codec.For[tree]())
	chain, doubling := "{f {x u8}", "{f {x u8, y u8}"
	for i := 1; i < 200; i++ {
		chain += fmt.Sprintf(", f%d {x #%d}", i, i)
		doubling += fmt.Sprintf(", f%d {x #%d, y #%d}", i, i, i)
	}
	for name, text := range map[string]string{
		"long":            "{A " + strings.Repeat("[]", codec.MaxDescription) + "u8}",
		"deep":            strings.Repeat("{Children []", 2000),
		"self-containing": "{Name string, Self #0}",
		"indirect cycle":  "{Name string, Self [3]{A #0}}",
		"a chain":         chain + "}",
		"doubling":        doubling + "}",
		"a huge array":    "{Name string, A [99999999999]u64}",
		"empty":           "",
		"duplicate field": "{Name string, Name string}",
		"unsorted tags":   "<1 u8, 0 u8>",
	} {
		var err error
		if n := allocated(func() { _, err = codec.Resolve(r, text) }); n > 64<<20 || !errors.Is(err, codec.ErrIncompatible) {
			t.Errorf("%s: %d bytes of memory, %v", name, n, err)
		}
	}
	// The description is valid, but the values declare huge lengths.
	d, err := codec.Resolve(r, "{Name string, Gone {A []{}, B [][]u64, C map[u64][]string}, Children []#0}")
	if err != nil {
		t.Fatal(err)
	}
	for _, src := range [][]byte{withLength(0, withLength(1<<40, 0)...), withLength(0, 0, 0xff, 0xff, 3, 1), withLength(0, 0, 0, 0xff, 0xff, 0xff, 0xff, 1)} {
		if n := allocated(func() { err = d.Decode(src, new(tree)) }); n > 64<<10 || !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%x: %d bytes of memory, %v", src, n, err)
		}
	}
}

// Arbitrary descriptions and inputs are either rejected or decode to a valid value of the reader's type.
func FuzzResolve(f *testing.F) {
	c := codec.Must(codec.For[everything]())
	f.Add(codec.Description(c), []byte{1})
	f.Add("{Name string, Gone {A []{}, B [][]u64, C map[u64][]string}, Children []#0}", []byte{0, 1, 2, 1, 1, 0, 0})
	r := codec.Must(codec.For[tree]())
	f.Fuzz(func(t *testing.T, description string, src []byte) {
		if d, err := codec.Resolve(r, description); err == nil {
			var v tree
			if d.Decode(src, &v) == nil {
				if _, err := r.Append(nil, &v); err != nil {
					t.Fatalf("%q reads %x as %+v: %v", description, src, v, err)
				}
			}
		}
		if x, err := codec.Compare(description, codec.Description(c)); err == nil {
			x.Check(src)
		}
	})
}
