package groups_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Derived keys are deterministic, and differ from each other and from their parent.
func TestDeriveKey(t *testing.T) {
	t.Parallel()
	parent := groups.RandomKey()
	seen := map[groups.Key]string{parent: "the parent", {}: "the zero value"}
	for _, label := range []string{"", "a", "b", "a/b", "ab"} {
		k := parent.Derive(label)
		if other, ok := seen[k]; ok {
			t.Errorf("label %q gives the key of %s", label, other)
		}
		seen[k] = fmt.Sprintf("label %q", label)
		equal(t, "the key derived once more", parent.Derive(label), k)
	}
	if a, b := parent.Derive("a").Derive("b"), parent.Derive("b").Derive("a"); a == b || seen[a] != "" {
		t.Error("a chain of labels collides with the reversed chain or with a single label")
	}
	if parent.Derive("a") == groups.RandomKey().Derive("a") {
		t.Error("two secrets give the same key")
	}
	if k := (groups.Key{}).Derive("a"); !k.IsZero() {
		t.Errorf("no key gives %v, want no key", k)
	}
}

// Secrets and names are normalized. The key that v0.2 derived from the unnormalized string is a former key, so that its
// stores still open. For a label, DeriveBytes gives that key. The expected fingerprints come from v0.2.
func TestKeyNormalization(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	secret := groups.KeyFrom("a long secret")
	padded := groups.KeyFrom("a long secret\n")
	for _, c := range []struct {
		got, want groups.Key
		former    string
	}{
		{padded, secret, "key 18f4a219f4"},
		{padded.Derive("café").FormerlyUnnormalized(padded.DeriveBytes([]byte("cafe\u0301"))), secret.Derive("café"), "key ac7f44ea0d"},
		{groups.OpenKey("orders\r\n"), groups.OpenKey("orders"), "key 09fcf970cc"},
	} {
		if c.got.String() != c.want.String() || len(c.want.Former()) != 0 {
			t.Errorf("got %v, want %v, which must have no former keys", c.got, c.want)
		}
		if !slices.ContainsFunc(c.got.Former(), func(k groups.Key) bool { return k.String() == c.former }) {
			t.Errorf("%v had the keys %v, want %s", c.got, c.got.Former(), c.former)
		}
	}
	old := groups.RandomKey()
	for _, label := range []string{"orders", "orders\n"} {
		now := groups.RandomKey().Formerly(old).DeriveBytes([]byte(label))
		if !slices.ContainsFunc(now.Former(), func(k groups.Key) bool { return k.String() == old.DeriveBytes([]byte(label)).String() }) {
			t.Errorf("the old subkey for %q is not a former key", label)
		}
	}
	if k := groups.KeyFrom("\r\n"); !k.IsZero() {
		t.Errorf("white space gives %v", k)
	}
	if random := "\xff\x01\x02\n"; groups.KeyFrom(random) == groups.KeyFrom(random[:3]) {
		t.Error("the trailing newline of a binary secret was ignored")
	}
}
