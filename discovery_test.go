package mosaik_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// timeLimit scales a limit for an idle host to this tier. Only the long tier assumes an idle host.
func timeLimit(d time.Duration) time.Duration { return tier.Pick(6*d, 6*d, d) }

// discovery: catalog/converge_with_bootstrap
//
// The test is not parallel because it measures time.
func TestConvergeWithBootstrap(t *testing.T) {
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1, testnet.Patience(3*time.Minute))
		start := time.Now()
		for range 10 {
			net.Add(mosaik.WithBootstrap(net.Node(0).Addr()))
		}
		net.WaitUntil("each new node sees exactly ten peers", func() error {
			for i, n := range net.Nodes()[1:] {
				if got := n.Discovery().Catalog().Len(); got != 10 {
					return fmt.Errorf("node %d sees %d", i+1, got)
				}
			}
			return nil
		})
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("it took %v, want less than 10s", took)
		}
	})
}

// discovery: catalog/manual_sync_trigger
//
// The test uses sockets in every tier, to cover a sync on the real transport.
func TestManualSyncTrigger(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 2)
	n0, n1 := net.Node(0).Discovery(), net.Node(1).Discovery()
	expect := func(when string, want int) {
		t.Helper()
		if got0, got1 := n0.Catalog().Len(), n1.Catalog().Len(); got0 != want || got1 != want {
			t.Errorf("%s: the nodes have %d and %d peers, want %d", when, got0, got1, want)
		}
	}
	expect("at first", 0)
	net.WaitUntil("a sync", func() error { // a dial can time out on a busy host
		return n1.SyncWith(t.Context(), net.Node(0).Addr())
	})
	expect("after the sync", 1)
}

// discovery: catalog/different_networks_are_isolated
//
// A sync across networks is rejected with a reason instead of succeeding without effect. The test uses sockets, because
// two simulated networks cannot reach each other.
func TestDifferentNetworksAreIsolated(t *testing.T) {
	t.Parallel()
	a, b := testnet.Loopback(t, 2), testnet.Loopback(t, 3)
	all := append(a.Nodes(), b.Nodes()...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	for _, x := range all {
		for _, y := range all {
			if x == y {
				continue
			}
			wg.Go(func() {
				same := x.NetworkID() == y.NetworkID()
				err := x.Discovery().SyncWith(ctx, y.Addr())
				for same && err != nil && ctx.Err() == nil { // a dial can time out on a busy host
					time.Sleep(50 * time.Millisecond)
					err = x.Discovery().SyncWith(ctx, y.Addr())
				}
				if same != (err == nil) {
					t.Errorf("same network %v: %v", same, err)
				}
			})
		}
	}
	wg.Wait()
	check := func(net *testnet.Net, want int) {
		t.Helper()
		for i, n := range net.Nodes() {
			if got := n.Discovery().Catalog().Len(); got != want {
				t.Errorf("node %d sees %d others, want %d", i, got, want)
			}
			for p := range n.Discovery().Catalog().Peers() {
				if net.IndexOf(p.ID()) < 0 {
					t.Errorf("node %d sees %v, which belongs to another network", i, p)
				}
			}
		}
	}
	check(a, 1)
	check(b, 2)
}

// Fifty nodes with one bootstrap address converge in less than five seconds. The test is not parallel because it
// measures time.
func TestFiftyNodesFromOneBootstrapAddress(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	nodes := 50
	if raceDetector {
		nodes = 15 // the race detector makes handshakes too slow for 50 nodes
	}
	net := testnet.Loopback(t, 1, testnet.Patience(3*time.Minute))
	watch := startStopwatch()
	for range nodes - 1 {
		net.Add(mosaik.WithBootstrap(net.Node(0).Addr()))
	}
	opened := watch.elapsed()
	net.WaitUntil("all catalogs converge", func() error {
		for i, n := range net.Nodes() {
			if got := n.Discovery().Catalog().Len(); got != nodes-1 {
				return fmt.Errorf("node %d sees %d others", i, got)
			}
		}
		return nil
	})
	took := watch.elapsed()
	t.Logf("converged after %v, including %v to start the nodes; wall time %v", took, opened, time.Since(watch.startedAt))
	if took > timeLimit(5*time.Second) {
		t.Errorf("converged after %v, want less than %v", took, timeLimit(5*time.Second))
	}
}
