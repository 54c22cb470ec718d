package sizetest

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

var (
	// largest leaves room for the rest of a write.
	largest  = strings.Repeat("x", collections.MaxAppendBytes-16)
	tooLarge = strings.Repeat("x", groups.MaxCallBytes+1)
)

// simulate runs a test on n nodes with the smallest buffers.
func simulate(t *testing.T, n int, test func(*testing.T, *testnet.Sim)) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, n)
		for _, each := range net.Nodes() {
			node.Of(each).MemoryLimit.Bytes = 32 << 20 // without a budget, which would measure all nodes of the process
		}
		net.DiscoverAll(t.Context())
		test(t, net)
	})
}

// replicate opens a collection on the first n nodes.
func replicate[C any](t *testing.T, net *testnet.Sim, n int, open func(*mosaik.Network, string, ...collections.Option) (C, error)) (replicas []C) {
	for i := range n {
		replicas = append(replicas, must(open(net.Node(i), "c", collections.ExpectMembers(n)))(t))
	}
	return replicas
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, target error, part string) {
	t.Helper()
	if !errors.Is(err, target) || !strings.Contains(err.Error(), part) {
		t.Fatalf("got %v, want %q with %q", err, target, part)
	}
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("got %.10q with %d bytes, want %.10q with %d bytes", got, len(got), want, len(want))
	}
}
