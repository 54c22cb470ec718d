package typechangetest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func second[T any](_ T, err error) error { return err }

func simulate(t *testing.T, name string, f func(*testing.T, *testnet.Sim)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			net := testnet.Simulated(t, 3)
			net.DiscoverAll(t.Context())
			f(t, net)
		})
	})
}

// open opens the map "m" on a node.
func open[V any](net *testnet.Sim, node int) *collections.Map[string, V] {
	return must(collections.NewMap[string, V](net.Node(node), "m"))
}

// read returns the current value of the key "k".
func read[V any](t *testing.T, m *collections.Map[string, V]) V {
	check(m.Strong(t.Context()))
	v, _ := m.Get("k")
	return v
}

// expectMismatch requires an ErrTypeMismatch that contains all parts.
func expectMismatch(t *testing.T, what string, err error, parts ...string) {
	t.Helper()
	ok := errors.Is(err, collections.ErrTypeMismatch)
	for _, part := range parts {
		ok = ok && strings.Contains(err.Error(), part)
	}
	if !ok {
		t.Errorf("%s: got %v, want ErrTypeMismatch with %q", what, err, parts)
	}
}
