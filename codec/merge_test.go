package codec

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// mergeProperty checks two properties. Reading a value and writing it back unchanged preserves all fields, including
// those that the source type lacks. A modified value reads back as it was written.
func mergeProperty(t *rapid.T) {
	w := drawProgram(t)
	r := must(compile(evolve(t, w.typ, false), config{}))
	old, now := reflect.New(r.typ), reflect.New(w.typ)
	drawValue(t, old.Elem())
	drawValue(t, now.Elem())
	stored, written := must(r.append(nil, old.UnsafePointer())), must(w.append(nil, now.UnsafePointer()))
	m, err := Merge("postcard/1", w.description, r.description)
	if err != nil {
		if !errors.Is(err, ErrIncompatible) {
			t.Fatal(err)
		}
		return
	}
	back, err := Convert("postcard/1", r.description, w.description)
	if err != nil {
		t.Fatalf("%v and %v can be merged but not converted: %v", w.typ, r.typ, err)
	}
	if seen, err := back.Append(nil, stored); err == nil {
		got, err := m.Append([]byte("x"), seen, stored)
		if err != nil && !errors.Is(err, ErrLoss) || err == nil && !bytes.Equal(got[1:], stored) {
			t.Fatalf("%v %+v was seen as %v and written back as %x, %v; want %x", r.typ, old.Elem(), w.typ, got, err, stored)
		}
	}
	fits := must(Compare(w.description, r.description)).Check(written)
	got, err := m.Append([]byte("x"), written, stored)
	if err == nil && fits != nil {
		return // A nil pointer became zero.
	}
	if err != nil {
		if string(got) != "x" || !errors.Is(err, ErrLoss) && !errors.Is(err, ErrValue) {
			t.Fatalf("%v %+v over %v: %x, %v", w.typ, now.Elem(), r.typ, got, err)
		}
		return
	}
	if seen, err := back.Append(nil, got[1:]); err != nil || !bytes.Equal(seen, written) {
		t.Fatalf("%v %+v over %v %+v is seen as %x, want %x: %v", w.typ, now.Elem(), r.typ, old.Elem(), seen, written, err)
	}
}

func TestMerge(t *testing.T) {
	t.Parallel()
	rapid.Check(t, mergeProperty)
}

func FuzzMerge(f *testing.F) { f.Fuzz(rapid.MakeFuzz(mergeProperty)) }

type (
	lineV1  struct{ SKU string }
	lineV2  struct{ SKU, Note string }
	orderV1 struct {
		ID    int32
		Lines []lineV1
		By    map[string]lineV1
		To    *lineV1
		Paid  int
	}
	orderV2 struct {
		Note  string
		By    map[string]lineV2
		ID    int64
		Lines []lineV2
		To    *lineV2
		Paid  *int
	}
)

// Unknown fields stay with the struct, map entry or slice element that they belong to.
func TestMergePreservesUnknownFields(t *testing.T) {
	t.Parallel()
	one, two := Must(For[orderV1]()), Must(For[orderV2]())
	m, err := Merge(one.Name(), Description(one), Description(two))
	if err != nil {
		t.Fatal(err)
	}
	lines := func(text string) (out []lineV2) {
		for x := range strings.FieldsSeq(text) {
			sku, note, _ := strings.Cut(x, "/")
			out = append(out, lineV2{sku, note})
		}
		return out
	}
	for _, test := range []struct{ was, now, want string }{
		{"a/1 b/2 c/3", "a b c", "a/1 b/2 c/3"},
		{"a/1 b/2 c/3", "a x c", "a/1 x/2 c/3"},     // modified in place
		{"a/1 b/2 c/3", "a b c d", "a/1 b/2 c/3 d"}, // added
		{"a/1 b/2 c/3", "a n b c", "a/1 n b/2 c/3"}, // inserted
		{"a/1 b/2 c/3", "b c", "b/2 c/3"},           // removed
		{"a/1 b/2 c/3", "c a b", "c/3 a/1 b/2"},     // moved
		{"a/1 b/2 c/3", "c x a", "c/3 x a/1"},       // moved, and replaced
		{"a/1 b/2 c/3", "x b y z", "x/1 b/2 y z"},   // modified, and replaced by two elements
		{"a/1 a/2 a/3", "a a", "a/1 a/2"},           // duplicates
		{"", "a", "a"},
		{"a/1", "", ""},
	} {
		seven := 7
		old := orderV2{Note: "n", By: map[string]lineV2{"k": {"a", "1"}, "gone": {"b", "2"}}, ID: 1, Lines: lines(test.was), To: &lineV2{"t", "3"}, Paid: &seven}
		now := orderV1{ID: 2, By: map[string]lineV1{"k": {"c"}, "new": {"d"}}, To: &lineV1{"u"}}
		for _, x := range lines(test.now) {
			now.Lines = append(now.Lines, lineV1{x.SKU})
		}
		zero := 0
		want := orderV2{Note: "n", By: map[string]lineV2{"k": {"c", "1"}, "new": {"d", ""}}, ID: 2, Lines: lines(test.want), To: &lineV2{"u", "3"}, Paid: &zero}
		if test.now == "" {
			old.Paid, want.Paid = nil, nil // The source program read nil as zero.
		}
		got, err := m.Append(nil, must(one.Append(nil, &now)), must(two.Append(nil, &old)))
		if err != nil || !bytes.Equal(got, must(two.Append(nil, &want))) {
			var have orderV2
			_ = two.Decode(got, &have)
			t.Errorf("%q over %q: %+v, %v; want %+v", test.now, test.was, have, err, want)
		}
	}
}
