package collections_test

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A client's loop over a list misses no element while the elements that it has seen are removed.
func TestVecClientAllBesideRemovals(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]int{"local": 0, "remote": 1} {
		t.Run(name, func(t *testing.T) {
			vtime.Run(t, func(t *testing.T) {
				const count, removed = 2500, 7
				net := vtime.Net(t, 2)
				net.DiscoverAll(t.Context())
				list, err := collections.NewVec[int](net.Node(0), "list")
				if err != nil {
					t.Fatal(err)
				}
				defer list.Close()
				values := make([]int, count)
				for i := range values {
					values[i] = i
				}
				if _, err := list.Extend(t.Context(), values...); err != nil {
					t.Fatal(err)
				}
				client, err := collections.NewVecClient[int](net.Node(node), "list")
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				next := 0
				for e, err := range client.All(t.Context()) {
					if err != nil || e.Value != next {
						t.Fatalf("got %v, %v, want the value %d", e, err, next)
					}
					next++
					if next <= removed {
						if _, err := list.PopFront(t.Context()); err != nil {
							t.Fatal(err)
						}
					} else if next == count && e.Key != count-1-removed {
						t.Errorf("the last element has the position %d, want %d", e.Key, count-1-removed)
					}
				}
				if next != count {
					t.Errorf("got %d elements, want %d", next, count)
				}
			})
		})
	}
}
