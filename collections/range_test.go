package collections_test

import (
	"iter"
	"math"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// keysOf returns the first element of each pair.
func keysOf[K, V any](pairs iter.Seq2[K, V]) (keys []K) {
	for k := range pairs {
		keys = append(keys, k)
	}
	return keys
}

// checkKeys compares the keys of a range with the expected keys.
func checkKeys[K comparable](t *testing.T, what string, got []K, want ...K) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// event is a key that ends in a string.
type event struct {
	At   int
	Host string
}

// A range contains every key between its bounds, even if the bounds are not valid keys.
func TestRanges(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		users := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "users"))
		set := mustOpen[*collections.Set[string]](t)(collections.NewSet[string](net.Node(0), "set"))
		all := []string{"", "group/x", "user/ann", "user/bob", "user/Ünal", "user/\U0010ffff", "zone/1"}
		for i, k := range all {
			mustWrite[int](t)(users.Put(t.Context(), k, i))
			mustWrite[string](t)(set.Add(t.Context(), k))
		}
		for _, to := range []string{"user0", "user/\xff", "user/\xff\xff", "zone/", "z"} {
			checkKeys(t, "to "+to, keysOf(users.Range("user/", to)), all[2:6]...)
			checkKeys(t, "a set to "+to, slices.Collect(set.Range("user/", to)), all[2:6]...)
		}
		checkKeys(t, "from a partial UTF-8 sequence", keysOf(users.Range("user/\xc3", "user/\xf4")), "user/Ünal")
		for _, to := range []string{"", "\xff", "\U0010ffff"} {
			checkKeys(t, "no upper bound", keysOf(users.Range("user/", to)), all[2:]...)
		}
		checkKeys(t, "everything", keysOf(users.Range("", "")), all...)
		checkKeys(t, "reversed bounds", keysOf(users.Range("z", "a")))
		checkKeys(t, "user/", keysOf(users.Prefix("user/")), all[2:6]...)
		checkKeys(t, "a partial UTF-8 sequence", keysOf(users.Prefix("user/\xc3")), "user/Ünal")
		checkKeys(t, "a set", slices.Collect(set.Prefix("user/b")), "user/bob")
		checkKeys(t, "the empty string", keysOf(users.Prefix("")), all...)
		checkKeys(t, "nothing", keysOf(users.Prefix("user/x")))

		plain := mustOpen[*collections.MapReader[collections.JSON, collections.JSON]](t)(collections.NewMapReader[collections.JSON, collections.JSON](net.Node(1), "users"))
		waitVersion(t, users.Version(), plain)
		checkKeys(t, "JSON", keysOf(plain.Range(`"user/b"`, "\"user/\xff\"")), `"user/bob"`, `"user/Ünal"`, "\"user/\U0010ffff\"")
		checkKeys(t, "JSON without an upper bound", keysOf(plain.Range(`"user/\u0100"`, `""`)), "\"user/\U0010ffff\"", `"zone/1"`)
		checkKeys(t, "a JSON prefix", keysOf(plain.Prefix(`"user/a"`)), `"user/ann"`)

		events := mustOpen[*collections.Map[event, int]](t)(collections.NewMap[event, int](net.Node(0), "events"))
		for _, k := range []event{{1, "a"}, {1, "ab"}, {1, "b"}, {2, "a"}} {
			mustWrite[int](t)(events.Put(t.Context(), k, 0))
		}
		checkKeys(t, "structs", keysOf(events.Range(event{1, "a\xff"}, event{2, "\xff"})), event{1, "b"}, event{2, "a"})
		checkKeys(t, "a struct prefix", keysOf(events.Prefix(event{1, "a"})), event{1, "a"}, event{1, "ab"})
		checkKeys(t, "structs before the first", keysOf(events.Range(event{}, event{})))

		numbers := mustOpen[*collections.Map[float64, string]](t)(collections.NewMap[float64, string](net.Node(0), "numbers"))
		for _, k := range []float64{-1, 0, 1, 256} {
			mustWrite[string](t)(numbers.Put(t.Context(), k, ""))
		}
		checkKeys(t, "numbers to zero", keysOf(numbers.Range(-2, 0)), -1)
		checkKeys(t, "numbers to infinity", keysOf(numbers.Range(0, math.Inf(1))), 0, 1, 256)
		checkKeys(t, "a number is its own prefix", keysOf(numbers.Prefix(256)), 256)
		checkKeys(t, "NaN", keysOf(numbers.Range(math.NaN(), 5)))
	})
}

// Priority ranges accept the same bounds as key ranges, except that an empty string is an ordinary bound.
func TestRemoveRanges(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		q := mustOpen[*collections.PriorityQueue[string, string, string]](t)(collections.NewPriorityQueue[string, string, string](net.Node(0), "q"))
		for _, test := range []struct {
			what   string
			remove func() (collections.Outcome[int], error)
			want   int
		}{
			{"from a to a\\xff", func() (collections.Outcome[int], error) { return q.RemoveRange(ctx, "a", "a\xff") }, 3},
			{"to the empty string", func() (collections.Outcome[int], error) { return q.RemoveRange(ctx, "", "") }, 1},
			{"below a\\xff", func() (collections.Outcome[int], error) { return q.RemoveBelow(ctx, "a\xff") }, 4},
			{"above a\\xff", func() (collections.Outcome[int], error) { return q.RemoveAbove(ctx, "a\xff") }, 1},
		} {
			for _, p := range []string{"", "a", "ab", "aé", "b"} {
				mustWrite[string](t)(q.Push(ctx, p, "key "+p, ""))
			}
			if o := mustWrite[int](t)(test.remove()); o.Value != test.want {
				t.Errorf("%s: %d were removed, want %d", test.what, o.Value, test.want)
			}
		}
	})
}
