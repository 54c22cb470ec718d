package pebble_test

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

func newAdder() *adder { return new(adder) }

// docs/guide/testing.md shows this test, so it uses only the public API.
func TestRestartFromStore(t *testing.T) {
	t.Parallel()
	dir, key := t.TempDir(), groups.RandomKey()
	net := testnet.Loopback(t, 1)
	for _, want := range []int64{5, 10} {
		store, err := pebble.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		group, err := groups.Join(net.Node(0), key, newAdder, groups.WithStorage(store))
		if err != nil {
			t.Fatal(err)
		}
		sum, err := group.Execute(t.Context(), 5)
		if err != nil || sum.Value != want {
			t.Errorf("got %d, %v; want %d", sum.Value, err, want)
		}
		net.Kill(0)
		err = store.Close()
		if err != nil {
			t.Fatal(err)
		}
		net.Restart(0) // keeps the node's identity
	}
}
