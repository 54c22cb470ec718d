package collections_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// DeletePrefix removes exactly the keys that start with the prefix, whatever its bytes.
func TestDeletePrefix(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		m := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "m"))
		all := []string{"", "\x00", "\x01", "a", "a\x00", "a\x00b", "a\x01", "a/", "a/b", "a/Ü", "a/\U0010ffff", "a0", "ul"}
		for _, prefix := range append([]string{"a/\xc3", "\xff", "b"}, all[1:]...) {
			for _, key := range all {
				must(m.Put(ctx, key, 1))
			}
			want := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return strings.HasPrefix(key, prefix) })
			if o, n := must(m.DeletePrefix(ctx, prefix)), len(all)-len(want); o.Value != n || o.OK != (n > 0) {
				t.Errorf("prefix %q: got %+v, want %d entries", prefix, o, n)
			}
			checkKeys(t, prefix, keysOf(m.All()), want...)
		}

		client := must(collections.NewMapClient[collections.JSON, collections.JSON](net.Node(1), "m"))
		defer client.Close()
		for _, prefix := range []string{`""`, ``, `null`, `1`, `"` + strings.Repeat("a", 4<<20) + `"`} {
			if _, err := client.DeletePrefix(ctx, collections.JSON(prefix)); !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("prefix %.10s: got %v, want ErrNotApplied", prefix, err)
			}
		}
		for _, repeated := range []bool{false, true} {
			o := must(client.DeletePrefix(collections.WithIdempotencyKey(ctx, "once"), `"a/"`))
			if kept := must(m.Put(ctx, "a/b", 1)).OK; o.Value != 4 || kept != repeated {
				t.Errorf("repeated %t: got %+v, and the entry was kept: %t", repeated, o, kept)
			}
		}

		events := mustOpen[*collections.Map[event, int]](t)(collections.NewMap[event, int](net.Node(0), "events"))
		for _, key := range []event{{0, "a"}, {1, "ab"}, {1, "b"}, {2, "a"}} {
			must(events.Put(ctx, key, 0))
		}
		must(events.DeletePrefix(ctx, event{1, "a"}))
		must(events.DeletePrefix(ctx, event{At: 2}))
		checkKeys(t, "struct keys", keysOf(events.All()), event{0, "a"}, event{1, "b"})
	})
}
