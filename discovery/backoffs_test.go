package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// After hours of outage, each kind of evidence makes a node dial its contact immediately.
func TestEvidenceEndsContactBackoff(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, evidence := range map[string]func(w *simNetwork, a, b *testNode){
		"connection":  func(w *simNetwork, a, b *testNode) { a.host.Connect(w.t.Context(), b.host.Addr()) },
		"new address": func(w *simNetwork, a, _ *testNode) { w.fabric.Readdress(a.self) },
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(2, nodeOptions{})
				for _, outage := range []time.Duration{10 * time.Minute, 20 * time.Minute, 2 * time.Hour} {
					w.fabric.Isolate(nodes[0].self)
					time.Sleep(outage)
					w.fabric.Heal()
					evidence(w, nodes[1], nodes[0])
					waitConverged(t, 4*time.Second, nodes...) // a dial in flight may have to time out first
				}
			})
		})
	}
}

// A peer's new address, which arrives through a third node, ends the backoff of the gossip link.
func TestNewAddressEndsLinkBackoff(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		a, b := nodes[1], nodes[2]
		b.neighbors.networkChanges.SetBurst(0) // only a reacts
		for range 3 {
			w.fabric.Block(a.self, b.self)
			w.fabric.Block(b.self, a.self)
			time.Sleep(3 * time.Minute)
			w.fabric.Heal()
			w.fabric.Readdress(b.self)
			eventually(t, 4*time.Second, "the nodes are neighbors", func() bool { return a.neighbors.isNeighbor(b.self) })
		}
	})
}

// A node without neighbors soon finds a seed that returns with a new identity and knows no other node.
func TestLostSeedIsFoundSoon(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	runSim(t, func(t *testing.T, w *simNetwork) {
		n := w.start(nodeOptions{peers: []string{"/memory/100"}})
		for range 4 {
			seed := w.start(nodeOptions{listen: "/memory/100"})
			waitConverged(t, 9*time.Second, n, seed)
			seed.kill()
			time.Sleep(formerAddrTTL + 10*time.Minute)
		}
	})
}
