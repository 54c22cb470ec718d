package collections

import (
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
)

// The key of a collection does not depend on Unicode normalization or white space in its name and secret. The key that
// v0.2 derived is kept as a former key, so that existing stores can be opened.
func TestKeyIsNormalized(t *testing.T) {
	t.Parallel()
	clean, err := parseOptions("café", []Option{WithSecret("s")})
	if err != nil {
		t.Fatal(err)
	}
	given, err := parseOptions("cafe\u0301", []Option{WithSecret("s\n")})
	if err != nil || given.Key.String() != clean.Key.String() || given.Name != "café" {
		t.Errorf("%q has the key %v, want %v, %v", given.Name, given.Key, clean.Key, err)
	}
	const before = "key 2a4c1ead72"
	if former := given.Key.Former(); !slices.ContainsFunc(former, func(k groups.Key) bool { return k.String() == before }) {
		t.Errorf("the former keys are %v, want %s", former, before)
	}
	for _, bad := range [][2]string{{" \n", "s"}, {"café", "\r\n"}} {
		if _, err := parseOptions(bad[0], []Option{WithSecret(bad[1])}); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

// Combining a rotation option with another secret option is rejected, because it would open a different, empty
// collection.
func TestTwoSecretOptions(t *testing.T) {
	t.Parallel()
	set, changing, changed := WithSecret("a"), WithChangingSecret("a", "b"), WithChangedSecret("a", "b")
	for _, both := range [][]Option{{set, changing}, {changing, set}, {set, changed}, {changing, changed}} {
		if o, err := parseOptions("x", both); err == nil {
			t.Errorf("two secret options were accepted, with key %v", o.Key)
		}
	}
	// allowed: the key is derived from both secrets
	if _, err := parseOptions("x", []Option{set, WithSecret("b")}); err != nil {
		t.Error(err)
	}
}
