package wire

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
)

func TestMergeNamedMatchesSortNamed(t *testing.T) {
	t.Parallel()
	lists := rapid.SliceOf(rapid.Custom(func(t *rapid.T) Named {
		return Named{ID: id.ID{rapid.ByteMax(8).Draw(t, "id")}, Name: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "name")}
	}))
	rapid.Check(t, func(t *rapid.T) {
		a, b := SortNamed(lists.Draw(t, "a")), SortNamed(lists.Draw(t, "b"))
		if got, want := MergeNamed(a, b), SortNamed(slices.Concat(a, b)); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
