package input

import (
	"slices"
	"strings"
	"testing"
)

func TestInitialTokens(t *testing.T) {
	a, b := strings.Repeat("a", 64), strings.Repeat("b", 24)
	for text, want := range map[string][]string{
		"# put the token here":        nil,
		b + "\noops":                  nil,
		a + "\nthe token of the shop": nil,
		"#" + a + "\n#old\n" + b:      {b},
		"#" + b:                       {"#" + b},
		"# since March\n" + a:         {a},
		"a passphrase with spaces\n":  {"a passphrase with spaces"},
		a + "\n" + b + "\n":           {a, b, a + "\n" + b},
		a + "\nbb==\n":                {a + "\nbb=="},
	} {
		if got, err := InitialTokens(text, 16); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}
