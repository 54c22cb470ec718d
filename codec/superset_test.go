package codec_test

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
)

func TestSuperset(t *testing.T) {
	for want, types := range map[string][]string{
		"{C bool, B string, A ?i64}":    {"{A u32, B string}", "{C bool, A ?i32}"},
		"[]{B i64, A u64}":              {"[]{A i8, B u64}", "[]{A u64, B i64}"},
		"{B u8, Next ?#0}":              {"{Next ?#0, B u8}", "{Next ?#0, B u8}"},
		"map[u16]{ID binary(x), A u16}": {"map[u8]{A u16}", "map[u16]{A u8, ID binary(x)}"},
		"":                              {"{A string}", "{A bool}"},
	} {
		if got, err := codec.Superset(types...); got != want || errors.Is(err, codec.ErrIncompatible) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", types, got, err, want)
		}
	}
}

func TestOptional(t *testing.T) {
	for want, types := range map[string][]string{
		"{A ?binary(x), B {C ?[2]binary(x)}, D []binary(x)}": {"{A binary(x), B {C [2]binary(x)}, D []binary(x)}"},
		"{A binary(x), B ?binary(x)}":                        {"{A binary(x), B binary(x)}", "{A binary(x)}"},
		"{A binary(netip.Addr)}":                             {"{A binary(netip.Addr)}"},
		"{A {ID ?binary(x)}, B map[{ID binary(x)}]u8}":       {"{A {ID binary(x)}, B map[#1]u8}"},
		"{A": {"{A"},
	} {
		if got := codec.Optional(types[0], types[1:]...); got != want {
			t.Errorf("%q: got %q, want %q", types, got, want)
		}
	}
}

// checkMerge returns the result of Merger.Check for two values in JSON.
func checkMerge(t *testing.T, source, target, value, old string) error {
	t.Helper()
	encode := func(description, text string) []byte {
		b, err := codec.Must(codec.JSON("postcard/1", description)).Append(nil, new(json.RawMessage(text)))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	m, err := codec.Merge("postcard/1", source, target)
	if err != nil {
		t.Fatal(err)
	}
	return m.Check(encode(source, value), encode(target, old))
}

func TestMergerCheck(t *testing.T) {
	const source, target = "[]{ID u32, Name string, N u32}", "[]{ID u32, Name string, N u32, New bool}"
	const numbered, named = `[{"ID":1,"New":true},{"ID":2}]`, `[{"Name":"a"},{"Name":"a","N":1},{"Name":"b","New":true}]`
	for _, c := range []struct {
		name, old, value string
		loses            bool
	}{
		{"edit and append", numbered, `[{"ID":1,"N":1},{"ID":3},{"ID":2}]`, true},
		{"edit and sort", numbered, `[{"ID":2,"N":2},{"ID":1,"N":1}]`, true},
		{"edit beside duplicates", named, `[{"Name":"a"},{"Name":"a","N":1},{"Name":"b","N":1},{"Name":"c"}]`, true},
		{"edit without unknown fields", numbered, `[{"ID":1},{"ID":2,"N":1},{"ID":3}]`, false},
		{"remove, edit and append", `[{"ID":1,"N":1,"New":true},{"ID":2,"N":2}]`, `[{"ID":2,"N":1},{"ID":3,"N":2}]`, true},
		{"increment in place", `[{"ID":1,"Name":"a","New":true},{"ID":2,"Name":"b"}]`, `[{"ID":2,"Name":"a"},{"ID":3,"Name":"b"}]`, true},
		{"exchange names in place", `[{"ID":1,"Name":"a","New":true},{"ID":2,"Name":"b"}]`, `[{"ID":1,"Name":"b"},{"ID":2,"Name":"a"}]`, true},
		{"edit, remove and append", `[{"ID":1},{"ID":2,"New":true},{"ID":3}]`, `[{"ID":2,"N":1},{"ID":3},{"ID":4}]`, true},
		{"edit and sort with equal unknown fields", `[{"ID":1,"New":true},{"ID":2,"New":true}]`, `[{"ID":2,"N":2},{"ID":1,"N":1}]`, true},
		{"replace without unknown fields", `[{"ID":1,"Name":"a"},{"ID":2,"New":true}]`, `[{"ID":3,"Name":"a"},{"ID":2}]`, false},
		{"increment to the content of a neighbor", `[{"ID":1},{"ID":2,"New":true}]`, `[{"ID":2},{"ID":3}]`, true},
		{"replace with the same name", `[{"ID":1,"Name":"a","New":true},{"ID":2}]`, `[{"ID":2},{"ID":3,"Name":"a"}]`, true},
		{"replace all", numbered, `[{"ID":7}]`, true},
		{"slide over categories", `[{"Name":"a","N":1,"New":true},{"Name":"b","N":2},{"Name":"b","N":3},{"Name":"b","N":4},{"Name":"b","N":5}]`,
			`[{"Name":"b","N":2},{"Name":"b","N":3},{"Name":"b","N":4},{"Name":"b","N":5},{"Name":"a","N":6}]`, true},
	} {
		if err := checkMerge(t, source, target, c.value, c.old); errors.Is(err, codec.ErrLoss) != c.loses {
			t.Errorf("%s: Check returns %v", c.name, err)
		}
	}
}

func TestMergerCheckOfNestedSlices(t *testing.T) {
	const source, target = "[]{ID u32, Parts []{ID u32, N u32}}", "[]{ID u32, Parts []{ID u32, N u32, New bool}}"
	const old = `[{"ID":1,"Parts":[{"ID":1,"New":true},{"ID":2}]}]`
	for value, loses := range map[string]bool{
		`[{"ID":2},{"ID":1,"Parts":[{"ID":1},{"ID":2}]}]`:                false,
		`[{"ID":1,"Parts":[{"ID":2}]},{"ID":2}]`:                         true, // the removal of a part modifies the outer element
		`[{"ID":1,"Parts":[{"ID":1}]},{"ID":2}]`:                         true,
		`[{"ID":1,"Parts":[{"ID":1,"N":1},{"ID":3},{"ID":2}]},{"ID":2}]`: true,
	} {
		if err := checkMerge(t, source, target, value, old); errors.Is(err, codec.ErrLoss) != loses {
			t.Errorf("%s: Check returns %v", value, err)
		}
	}
}

// A modified element must not hide the loss in a later, unchanged one.
func TestMergerCheckPrefersErrValue(t *testing.T) {
	const source, target = "[]{Name string, N u32, ID binary(x)}", "[]{Name string, N u32, ID ?binary(x), Old bool}"
	err := checkMerge(t, source, target, `[{"Name":"a","N":1,"ID":"base64:AQ=="},{"Name":"b","ID":"base64:AA=="},{"Name":"c","ID":"base64:Ag=="}]`,
		`[{"Name":"a","ID":"base64:AQ==","Old":true},{"Name":"b","Old":true}]`)
	if !errors.Is(err, codec.ErrLoss) || !errors.Is(err, codec.ErrValue) {
		t.Errorf("Check returns %v", err)
	}
}

func TestComparisonIsComparable(t *testing.T) {
	c, err := codec.Compare("{A u8, B []{C u8, D u8}}", "{B []{C u8}}")
	if err != nil || *c == (codec.Comparison{}) || !slices.Equal(c.Unread(), []string{"A", "B[].D"}) {
		t.Errorf("got %v, %v", c, err)
	}
}
