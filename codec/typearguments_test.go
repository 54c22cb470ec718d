package codec_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
)

// envelope is a generic type with binary methods.
type envelope[T any] struct{ body T }

func (e envelope[T]) MarshalBinary() ([]byte, error)  { return json.Marshal(e.body) }
func (e *envelope[T]) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, &e.body) }

type (
	pennies  int64
	subtotal int64 // the new name of pennies

	enveloped[T any] struct {
		Name  string
		Field envelope[T]
	}
)

// Go 1.27 has moved json.RawMessage, and stores have descriptions with both names.
func TestTypeStoredWithGo126(t *testing.T) {
	bare, inStruct := codec.Must(codec.For[envelope[json.RawMessage]]()), codec.Must(codec.For[enveloped[json.RawMessage]]())
	for _, argument := range []string{"encoding/json.RawMessage", "encoding/json/jsontext.Value"} {
		stored := "binary(codec_test.envelope[" + argument + "])"
		var got envelope[json.RawMessage]
		d, err := codec.Resolve(bare, stored)
		if err == nil {
			err = d.Decode([]byte("[1]"), &got)
		}
		if err != nil || string(got.body) != "[1]" {
			t.Errorf("%s: got %s, %v", stored, got.body, err)
		}
		stored = "{Name string, Field " + stored + "}"
		if _, err := codec.Resolve(inStruct, stored); err != nil || !codec.Extends(codec.Description(inStruct), stored) {
			t.Errorf("%s: %v", stored, err)
		}
	}
}

// Peers of v0.15 compare the whole name, so a description keeps it.
func TestDescriptionHasTypeArguments(t *testing.T) {
	const want = "binary(codec_test.envelope[github.com/mosaik-go/mosaik/codec_test.pennies])"
	if got := codec.MustUntyped(codec.UntypedFor[envelope[pennies]]()).String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRestoreStateWithRenamedTypeArgument(t *testing.T) {
	before, after := enveloped[pennies]{"n", envelope[pennies]{5}}, enveloped[subtotal]{}
	from, errFrom := codec.StateOf(&before)
	to, errTo := codec.StateOf(&after)
	if err := errors.Join(errFrom, errTo); err != nil {
		t.Fatal(err)
	}
	frozen, err := from.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if _, err := frozen.WriteTo(&saved); err != nil {
		t.Fatal(err)
	}
	if err := to.Restore(&saved); err != nil || after.Field.body != 5 {
		t.Errorf("got %+v, %v", after, err)
	}
}

func TestOtherNamesStillDiffer(t *testing.T) {
	for _, names := range [][2]string{
		{"mo.Option[int]", "mo.Option[string]"},
		{"mo.Option[int64]", "mo.Option[shop.Cents]"},
		{"mo.Option[[]shop.Cents]", "mo.Option[shop.Cents]"},
		{"mo.Option[shop.Box[int]]", "mo.Option[shop.Box[bool]]"},
		{"mo.Option[shop.Cents]", "mo.Result[shop.Cents]"},
		{"mo.Option[shop.Cents]", "other.Option[shop.Cents]"},
		{"mo.Option[shop.Cents] as json", "mo.Option[shop.Cents] as gob"},
		{"mo.Option[shop.Cents] as json", "mo.Option[shop.Cents]"},
		{"shop.Cents", "shop.Amount"},
	} {
		a, b := "binary("+names[0]+")", "binary("+names[1]+")"
		if _, err := codec.Compare(a, b); !errors.Is(err, codec.ErrIncompatible) || codec.Extends(a, b) || codec.Respell(a, b) != a {
			t.Errorf("%s matches %s: %v", a, b, err)
		}
	}
}

// drawSpellings returns two descriptions of one type, which differ at most in the declared types in its type arguments.
func drawSpellings(t *rapid.T) (a, b string) {
	fields := 0
	var argument, part func(depth int) string
	argument = func(depth int) string {
		forms := []string{"int", "NAME", "[]@", "*@", "[4]@", "map[@]@", "NAME[@,@]", "func(@) @", "struct { A @; B @ }"}
		return expand(t, forms, 2, depth, argument)
	}
	part = func(depth int) string {
		fields++ // distinct structs, which a description does not share
		forms := []string{"u8", "LEAF", "?@", "[]@", "[2]@", "map[@]@", fmt.Sprintf("{A%d @, B @}", fields), fmt.Sprintf("<0 @, %d @>", fields)}
		text := expand(t, forms, 2, depth, part)
		if text == "LEAF" {
			return "binary(mo.Option[" + argument(2) + "]" + rapid.SampledFrom([]string{"", " as json"}).Draw(t, "codec") + ")"
		}
		return text
	}
	template := part(3) + rapid.SampledFrom([]string{"", " !"}).Draw(t, "strict")
	names := rapid.SampledFrom([]string{"main.Cents", "main.Cents·1", "encoding/json.RawMessage", "gopkg.in/a-b/c%2ev3.Größe", "example.com/m/v2.T"})
	spell := func() string {
		text := template
		for strings.Contains(text, "NAME") {
			text = strings.Replace(text, "NAME", names.Draw(t, "name"), 1)
		}
		return text
	}
	return spell(), spell()
}

// expand draws a form, and replaces each @ in it with a child. The first leaves forms have no children.
func expand(t *rapid.T, forms []string, leaves, depth int, child func(depth int) string) string {
	if depth == 0 {
		forms = forms[:leaves]
	}
	text := rapid.SampledFrom(forms).Draw(t, "form")
	for strings.Contains(text, "@") {
		text = strings.Replace(text, "@", child(depth-1), 1)
	}
	return text
}

// Types that differ only in the declared types of their type arguments are the same type, and Respell gives one the other's description.
func TestNamesOfTypeArgumentsDoNotMatter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawSpellings(t)
		c, err := codec.Compare(a, b)
		if err == nil {
			err = c.Loss()
		}
		if err != nil || !codec.Extends(a, b) {
			t.Fatalf("%s does not match %s: %v", a, b, err)
		}
		if got := codec.Respell(a, b); got != b {
			t.Fatalf("%s is respelled as %s, want %s", a, got, b)
		}
	})
}

// The description of a map can end with a number, which the mark of a strict type follows.
func TestStrictMapWithRenamedTypeArgument(t *testing.T) {
	before := codec.Strict(codec.Must(codec.For[map[envelope[pennies]]int]()))
	after := codec.Strict(codec.Must(codec.For[map[envelope[subtotal]]int]()))
	if got, err := decodeAs(t, before, after, map[envelope[pennies]]int{{5}: 1}); got[envelope[subtotal]{5}] != 1 || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestRespellOtherVersion(t *testing.T) {
	for _, c := range []struct{ own, stored, want string }{
		{"{A ?binary(o.O[n.X]), B binary(o.O[n.X])}", "{C u8, A binary(o.O[s.X])}", "{A ?binary(o.O[s.X]), B binary(o.O[n.X])}"},
		{"{A binary(o.O[n.X]), Next ?#0}", "{Next ?#0, A binary(o.O[s.X])}", "{A binary(o.O[s.X]), Next ?#0}"},
		{"binary(o.O[n.X]) !=", "binary(o.O[s.X])", "binary(o.O[s.X]) !="},
		{"binary(o.O[n.X])", "", "binary(o.O[n.X])"},
	} {
		if got := codec.Respell(c.own, c.stored); got != c.want {
			t.Errorf("%s is respelled like %s as %s, want %s", c.own, c.stored, got, c.want)
		}
	}
}
