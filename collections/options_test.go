package collections

import (
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
)

// A collection has one key, however its name and its secret were saved. The key that v0.2 made of them is a
// former one, so that stores of it open.
func TestKeyAsWritten(t *testing.T) {
	t.Parallel()
	clean, err := parseOptions("café", []Option{WithSecret("s")})
	if err != nil {
		t.Fatal(err)
	}
	given, err := parseOptions("cafe\u0301", []Option{WithSecret("s\n")})
	if err != nil || given.key.String() != clean.key.String() || given.name != "café" {
		t.Errorf("%q has the key %v, want %v, %v", given.name, given.key, clean.key, err)
	}
	const before = "key 2a4c1ead72"
	if former := given.key.Former(); !slices.ContainsFunc(former, func(k groups.Key) bool { return k.String() == before }) {
		t.Errorf("the former keys are %v, want %s", former, before)
	}
	for _, bad := range [][2]string{{" \n", "s"}, {"café", "\r\n"}} {
		if _, err := parseOptions(bad[0], []Option{WithSecret(bad[1])}); err == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

// An option that changes the secret beside the one that sets it would open another, empty collection.
func TestTwoSecretOptions(t *testing.T) {
	t.Parallel()
	set, changing, changed := WithSecret("a"), WithChangingSecret("a", "b"), WithChangedSecret("a", "b")
	for _, both := range [][]Option{{set, changing}, {changing, set}, {set, changed}, {changing, changed}} {
		if o, err := parseOptions("x", both); err == nil {
			t.Errorf("%v is made of two options", o.key)
		}
	}
	if _, err := parseOptions("x", []Option{set, WithSecret("b")}); err != nil { // as ever: a secret of both
		t.Error(err)
	}
}
