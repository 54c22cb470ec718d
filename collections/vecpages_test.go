package collections_test

import (
	"iter"
	"strconv"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik"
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

// A client's loop fails instead of skipping elements if the member cannot continue after the previous page.
func TestListingAborts(t *testing.T) {
	t.Parallel()
	const count = 1500 // two pages
	t.Run("busy list", func(t *testing.T) {
		localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
			list := must(collections.NewVec[int](member, "list"))
			must(list.Extend(t.Context(), make([]int, count)...))
			checkIs(t, listBeside(must(collections.NewVecClient[int](client, "list")).All(t.Context()), func() {
				must(list.PopFront(t.Context()))
				must(list.Extend(t.Context(), make([]int, 50_000)...))
			}), collections.ErrListingAborted)
		})
	})
	t.Run("queue in another history", func(t *testing.T) {
		localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
			fill := func() handle {
				q := must(collections.NewPriorityQueue[int, string, int](member, "jobs"))
				entries := make([]collections.Entry[int, string, int], count)
				for i := range entries {
					entries[i].Key = strconv.Itoa(i)
				}
				must(q.PushAll(t.Context(), entries...))
				return q
			}
			q := fill()
			checkIs(t, listBeside(must(collections.NewPriorityQueueClient[int, string, int](client, "jobs")).Jobs(t.Context()), func() {
				checkNoError(t, q.Close())
				fill()
			}), collections.ErrListingAborted)
		})
	})
}

// listBeside calls change after the first item of a listing, and returns the error of the listing.
func listBeside[T any](items iter.Seq2[T, error], change func()) error {
	change = sync.OnceFunc(change)
	for _, err := range items {
		if err != nil {
			return err
		}
		change()
	}
	return nil
}
