package typechangetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	oldLine struct {
		Count int
		Item  string
	}
	line struct {
		Count    int
		Item     string
		Discount int `json:",omitempty"` // in JSON, a zero would be data
	}
)

func withoutDiscounts(lines []line) []oldLine {
	known := []oldLine{}
	for _, l := range lines {
		known = append(known, oldLine{l.Count, l.Item})
	}
	return known
}

// parseLines parses a list such as "bread 1 5, tea 1 20".
func parseLines(list string) (lines []line) {
	for text := range strings.SplitSeq(list, ",") {
		var l line
		must(fmt.Sscan(text, &l.Item, &l.Count, &l.Discount))
		lines = append(lines, l)
	}
	return lines
}

// A program that lacks the field Discount writes the other fields of the wanted lines.
func TestSliceElements(t *testing.T) {
	cases := []struct {
		name, stored, want string
		rejected           bool
	}{
		{"append", "tea 1 5, tea 1 20", "tea 1 5, tea 1 20, tea 1 0", false},
		{"insert and move", "bread 1 5, tea 1 20", "cup 1 0, tea 1 20, bread 1 5", false},
		{"remove and move", "bread 1 5, tea 1 20, cup 1 7", "cup 1 7, bread 1 5", false},
		{"remove all equal elements", "tea 1 5, cup 1 7, tea 1 20", "cup 1 7", false},
		{"modify an element without data", "bread 1 5, tea 1 0", "bread 1 5, tea 2 0, cup 1 0", false},
		{"modify", "bread 1 5, tea 1 20", "bread 1 5, tea 2 20", true},
		{"replace", "bread 1 5, tea 1 20", "bread 1 5, caviar 3 0", true},
		{"slide a window", "a 1 5, b 2 6, c 3 7", "b 2 6, c 3 7, d 4 0", true},
		{"remove one of two equal", "tea 1 5, tea 1 20", "tea 1 20", true},
		{"move equal elements", "tea 1 5, tea 1 20, cup 1 7", "cup 1 7, tea 1 5, tea 1 20", true},
	}
	for _, encoding := range []string{"binary", "JSON"} {
		simulate(t, encoding, func(t *testing.T, net *testnet.Sim) {
			ctx := t.Context()
			if encoding == "JSON" {
				must(open[any](net, 0).Put(ctx, "other", nil))
			}
			old := open[[]oldLine](net, 0)
			must(old.Put(ctx, "k", nil))
			all, client := open[[]line](net, 0), must(collections.NewMapClient[string, []oldLine](net.Node(1), "m"))
			writes := map[string]func([]oldLine) error{
				"Update": func(v []oldLine) error {
					return second(old.Update(ctx, "k", func([]oldLine, bool) ([]oldLine, bool) { return v, true }))
				},
				"CompareAndSwap": func(v []oldLine) error { return second(old.CompareAndSwap(ctx, "k", read(t, old), v)) },
				"Tx": func(v []oldLine) error {
					return second(old.Tx(ctx, func(tx *collections.Tx[string, []oldLine]) error {
						tx.Get("k")
						tx.Put("k", v)
						return nil
					}))
				},
				"a client's Update": func(v []oldLine) error {
					return second(client.Update(ctx, "k", func([]oldLine, bool) ([]oldLine, bool) { return v, true }))
				},
			}
			for method, write := range writes {
				for _, c := range cases {
					stored, want, name := parseLines(c.stored), parseLines(c.want), method+", "+c.name
					must(all.Put(ctx, "k", stored))
					err := write(withoutDiscounts(want))
					if c.rejected {
						expectMismatch(t, name, err, "Discount", "add that field", "separate writes")
						want = stored
					}
					if got := read(t, all); !slices.Equal(got, want) || errors.Is(err, collections.ErrNotApplied) != c.rejected {
						t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
					}
				}
			}

			must(all.Put(ctx, "k", parseLines("bread 1 5, tea 1 20")))
			must(old.Tx(ctx, func(tx *collections.Tx[string, []oldLine]) error { // separate writes replace an element
				tx.Get("k")
				tx.Put("k", []oldLine{{1, "bread"}})
				tx.Put("k", []oldLine{{1, "bread"}, {3, "caviar"}})
				return nil
			}))
			if got := read(t, all); !slices.Equal(got, parseLines("bread 1 5, caviar 3 0")) {
				t.Errorf("after separate writes, got %v", got)
			}
		})
	}
}

// mergeFunc writes the known fields of a slice over a stored one.
type mergeFunc func(stored []line, written []oldLine) ([]line, error)

func binaryMerge() mergeFunc {
	narrow, wide := codec.Must(codec.For[[]oldLine]()), codec.Must(codec.For[[]line]())
	merger := must(codec.Merge(wide.Name(), codec.Description(narrow), codec.Description(wide)))
	return func(stored []line, written []oldLine) (got []line, err error) {
		value, old := must(narrow.Append(nil, &written)), must(wide.Append(nil, &stored))
		if err := merger.Check(value, old); err != nil {
			return nil, err
		}
		err = wide.Decode(must(merger.Append(nil, value, old)), &got)
		return got, err
	}
}

func jsonMerge(stored []line, written []oldLine) (got []line, err error) {
	text := func(v any) string { return string(must(json.Marshal(v))) }
	merged, err := jsonvalue.Merge(text(stored), text(withoutDiscounts(stored)), text(written))
	if err == nil {
		err = json.Unmarshal([]byte(merged), &got)
	}
	return got, err
}

// A program that lacks the field Discount makes random edits. Each edit preserves all discounts, or fails.
func TestRandomSliceEdits(t *testing.T) {
	r, items := rand.New(rand.NewPCG(1, 2)), 0
	fresh := func() line { items++; return line{Count: 1 + r.IntN(3), Item: fmt.Sprint("item ", items)} }
	edits := []struct {
		name    string
		changes bool // the edit modifies or replaces the element at i
		apply   func(s []line, i int) []line
	}{
		{"append", false, func(s []line, _ int) []line { return append(s, fresh()) }},
		{"insert", false, func(s []line, i int) []line { return slices.Insert(s, i, fresh()) }},
		{"remove", false, func(s []line, i int) []line { return slices.Delete(s, i, i+1) }},
		{"reverse", false, func(s []line, _ int) []line { slices.Reverse(s); return s }},
		{"modify", true, func(s []line, i int) []line { s[i].Count += 3; return s }},
		{"replace", true, func(s []line, i int) []line { s[i] = fresh(); return s }},
		{"remove and append", true, func(s []line, i int) []line { return append(slices.Delete(s, i, i+1), fresh()) }},
	}
	merges := map[string]mergeFunc{"binary": binaryMerge(), "JSON": jsonMerge}
	for range 7000 {
		stored := make([]line, 2+r.IntN(4))
		for i := range stored {
			stored[i] = fresh()
			stored[i].Discount = r.IntN(4)
		}
		edit, i := edits[r.IntN(len(edits))], r.IntN(len(stored))
		want, mustFail, mayFail := edit.apply(slices.Clone(stored), i), edit.changes && stored[i].Discount != 0, false
		if edit.name == "remove and append" { // it cannot be told from a modification of the elements that it moves
			mustFail = slices.ContainsFunc(stored[i:], func(l line) bool { return l.Discount != 0 })
		}
		name := edit.name
		if r.IntN(3) == 0 {
			next := edits[r.IntN(len(edits))]
			want, name, mustFail, mayFail = next.apply(want, r.IntN(len(want))), name+", "+next.name, false, true
		}
		for encoding, merge := range merges {
			got, err := merge(stored, withoutDiscounts(want))
			isWrong := err == nil && !slices.Equal(got, want)
			if isWrong || (!mayFail && (err != nil) != mustFail) {
				t.Fatalf("%s, %s of %v: got %v, %v, want %v", encoding, name, stored, got, err, want)
			}
		}
	}
}
