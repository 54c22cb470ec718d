package groups_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestDeriveKeepsLabelsApart(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		secret, other := groups.RandomKey(), groups.RandomKey()
		wantRejected := func(label string, key groups.Key, opts ...groups.Option) {
			t.Helper()
			_, err := groups.Join(net.Node(0), key, newCounter, opts...)
			opensData := fmt.Sprintf("Derive(%+q) opens", input.Text(label))
			if err == nil || !strings.Contains(err.Error(), opensData) || !strings.Contains(err.Error(), "DeriveBytes") {
				t.Errorf("the label %+q: got %v, want %s and DeriveBytes", label, err, opensData)
			}
		}
		ids := map[id.ID]uint64{}
		for n := range uint64(40) {
			label := binary.BigEndian.AppendUint64(nil, n)
			wantRejected(string(label), secret.Derive(string(label)))
			g := join(t, net.Node(0), secret.DeriveBytes(label))
			if earlier, ok := ids[g.ID()]; ok {
				t.Errorf("the binary ids %d and %d are one group", earlier, n)
			}
			ids[g.ID()] = n
			g.Close()
		}
		padded := secret.Derive("gala ")
		for _, key := range []groups.Key{
			padded, padded.Derive("a"), padded.DeriveBytes(nil), padded.Formerly(other), other.Formerly(padded),
			other.FormerlyUnnormalized(padded), padded.Changed(other), other.Changed(padded), padded.Changing(other), other.Changing(padded),
		} {
			wantRejected("gala ", key)
		}
		wantRejected("gala ", other, groups.CreatedWith(padded))
	})
}

// Different labels give different keys. Derive and DeriveBytes give the same key exactly if the label is normalized.
func TestLabelsGiveDistinctKeys(t *testing.T) {
	t.Parallel()
	parts := rapid.SampledFrom([]string{"a", " ", "\t", "\r", "\n", "\x00", "\xe9", "\xff\xfe", "é", "e\u0301", "\u00a0", "\u200b"})
	labels := rapid.Map(rapid.SliceOfN(parts, 0, 3), func(parts []string) string { return strings.Join(parts, "") })
	parent := groups.RandomKey().Formerly(groups.RandomKey()).Changing(groups.RandomKey())
	rapid.Check(t, func(t *rapid.T) {
		a, b := labels.Draw(t, "a"), labels.Draw(t, "b")
		if (parent.Derive(a).String() == parent.Derive(b).String()) != (a == b) {
			t.Fatalf("%+q gives %v, and %+q gives %v", a, parent.Derive(a), b, parent.Derive(b))
		}
		for _, label := range []string{a, input.Text(a)} { // the error advises the second label
			if same := parent.Derive(label) == parent.DeriveBytes([]byte(label)); same != (label == input.Text(a)) {
				t.Fatalf("%+q: Derive equals DeriveBytes is %v", label, same)
			}
		}
	})
}

// The expected fingerprints come from v0.15.
func TestDerivedKeysAreStable(t *testing.T) {
	t.Parallel()
	parent := groups.OpenKey("parent\n") // it has a former key
	for label, want := range map[string]string{
		"gala":         "key 9f8c843eb0 [key 958b28c3ee]",
		"\xff\x01\x00": "key bed2ea3ff8 [key 5b33a5e07d]",
	} {
		for _, key := range []groups.Key{parent.Derive(label), parent.DeriveBytes([]byte(label))} {
			equal(t, fmt.Sprintf("the keys for %+q", label), fmt.Sprint(key, key.Former()), want)
		}
	}
}
