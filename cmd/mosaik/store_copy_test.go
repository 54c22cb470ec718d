package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// TestStoreRecoverCopyOfOnlyVoter starts a single node from a recovered older copy of its store, and checks that a cache
// drops the writes that the copy lacks. The second round copies a store that has been recovered before, and runs the node
// on the copy before it is recovered.
func TestStoreRecoverCopyOfOnlyVoter(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		cache, from := map[string]int{}, collections.Version(0)
		// serve runs the node on dir, and writes n keys. Unless size is zero, it then updates the cache, and checks that the
		// cache and the map have the same size entries.
		serve := func(dir, prefix string, n, size int) {
			t.Helper()
			store, err := pebble.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			net.Restart(0)
			defer net.Close(0)
			m, err := collections.NewMap[string, int](net.Node(0), "m", collections.WithGroup(groups.WithStorage(store)))
			if err != nil {
				t.Fatal(err)
			}
			for i := range n {
				if _, err := m.Put(t.Context(), fmt.Sprint(prefix, i), i); err != nil {
					t.Fatal(err)
				}
			}
			if size == 0 {
				return
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for c := range m.Watch(ctx, from) {
				if c.Kind == collections.Reset {
					clear(cache)
				} else {
					cache[c.Key] = c.New
				}
				from = c.Resume
			}
			if want := maps.Collect(m.All()); len(want) != size || !maps.Equal(cache, want) {
				t.Fatalf("the cache has %v and the map has %v, want the same %d entries", cache, want, size)
			}
		}
		recoverStore := func(want string, args ...string) {
			t.Helper()
			text, err := run(t, append([]string{"store", "recover"}, args...)...)
			if err != nil {
				t.Fatal(err)
			}
			mustContain(t, text, want)
		}

		net.Close(0)
		dir, size := t.TempDir(), 2
		serve(dir, "first", 2, size)
		for round := range 2 {
			snapshot := t.TempDir()
			if err := os.CopyFS(snapshot, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			serve(dir, "lost", 2, size+2)
			if round == 1 {
				serve(snapshot, "unrecovered", 4, 0) // reuses the versions of the lost writes
				size += 4
			}
			recoverStore("only if the store is an older copy", snapshot, "m")
			recoverStore("recovered: start the node", snapshot, "--yes")
			recoverStore("nothing to recover", snapshot, "--yes")
			dir, size = snapshot, size+5
			serve(dir, fmt.Sprint("later", round), 5, size)
		}
	})
}
