package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// A partition outlasts PurgeAfter, and the only bootstrap peer crashes in the meantime. The two sides still reconnect
// after the partition heals.
func TestPartitionOutlivesBootstrap(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(5, nodeOptions{})
		time.Sleep(10 * time.Second)
		side := []id.PeerID{nodes[0].self, nodes[1].self, nodes[2].self}
		w.fabric.Partition(side)
		time.Sleep(4 * time.Minute)
		nodes[0].kill()
		replacement := w.node(nodes[1])
		w.fabric.Partition(append(side, replacement.self))
		time.Sleep(4 * time.Minute)
		if got := nodes[4].Catalog().Len(); got != 1 {
			t.Fatalf("a node sees %d others during the partition, want 1", got)
		}
		w.fabric.Heal()
		rest := append([]*testNode{replacement}, nodes[1:]...)
		for range 20 * 60 { // slightly more than the maximum backoff
			if nodes[4].sees(replacement) {
				break
			}
			time.Sleep(time.Second)
		}
		waitConverged(t, time.Second, rest...)
	})
}
