package codec_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
)

func TestCheckRenames(t *testing.T) {
	for _, c := range []struct{ writer, reader, want string }{
		{"{ID u8, Cents i64}", "{ID u8, Amount i64}", "field Cents is not read, and Amount would be zero; give the renamed field the tag " +
			"`mosaik:\"Cents\"` or `mosaik:\"Amount\"`, or let one type declare, set and read both fields"},
		{"{Old u8, Items []?{ID u8, Cents i64}}", "{Items []{ID u8, Amount i64}}", "field Items[].Cents is not read, and Items[].Amount would"},
		{"{ID u8, Base {Name string, Cents i64}}", "{ID u8, Cents i64, Base {Name string}}", "field Base.Cents is not read, and Cents would"},
		{"{Rate f32, Cents i64}", "{Rate f64, Amount i64}", "Cents"}, // compatible in only one direction
		{"{Next ?#0, Cents i64}", "{Next ?#0, Amount i64}", "Cents"},
		{"{Body []u8, Body:json {}}", "{Body []u8, Amount i64}", ""},
		{"<0 u8, 1 u8>", "<0 u8, 2 u8>", ""},
		{"", "{Amount i64}", ""},
	} {
		err := codec.CheckRenames(c.writer, c.reader)
		if errors.Is(err, codec.ErrIncompatible) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s read as %s: got %v, want %q", c.writer, c.reader, err, c.want)
		}
	}
}

// CheckRenames fails exactly if each type has a field that the other lacks, wherever these fields are.
func TestRenamesAreFoundAnywhere(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var onlyInA, onlyInB bool
		var draw func(depth int) (a, b string)
		draw = func(depth int) (a, b string) {
			a, b = "{ID u8", "{ID u8"
			for i := range rapid.IntRange(0, depth).Draw(t, "fields") {
				switch rapid.IntRange(0, 5).Draw(t, "presence") {
				case 0:
					a, onlyInA = fmt.Sprintf("%s, F%d string", a, i), true
				case 1:
					b, onlyInB = fmt.Sprintf("%s, F%d string", b, i), true
				default:
					form := rapid.SampledFrom([]string{"%s", "?%s", "[]%s", "[2]%s", "map[string]%s", "<1 %s>"}).Draw(t, "form")
					innerA, innerB := draw(depth - 1)
					a, b = a+fmt.Sprintf(", F%d "+form, i, innerA), b+fmt.Sprintf(", F%d "+form, i, innerB)
				}
			}
			return a + "}", b + "}"
		}
		a, b := draw(3)
		for _, err := range []error{codec.CheckRenames(a, b), codec.CheckRenames(b, a)} {
			if (err != nil) != (onlyInA && onlyInB) {
				t.Fatalf("%s and %s: got %v", a, b, err)
			}
		}
	})
}
