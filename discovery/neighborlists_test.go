package discovery

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// heartbeatsOnly turns off the periodic syncs, which would repair missed heartbeats.
var heartbeatsOnly = Config{AnnounceJitter: -1, PurgeAfter: time.Minute, SyncInterval: time.Hour, SwapInterval: time.Hour, RTTProbes: -1}

// If all nodes are neighbors, no heartbeat is forwarded.
func TestNeighborsDoNotForwardHeartbeats(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		var sent atomic.Int64
		nodes := w.nodes(4, nodeOptions{Config: heartbeatsOnly, wrap: func(h transport.Host) transport.Host { return &countingHost{h, &sent} }})
		time.Sleep(time.Minute)
		sent.Store(0)
		const rounds, maxFrame = 20, 140
		time.Sleep(rounds * 15 * time.Second)
		if got, limit := sent.Load(), int64(rounds*4*3*maxFrame); got > limit {
			t.Errorf("the nodes sent %d bytes, want at most %d", got, limit)
		}
		waitConverged(t, time.Second, nodes...)
	})
}

// Heartbeats reach the nodes that are not neighbors of their signer, also after a link breaks.
func TestHeartbeatsReachAllNodes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(4, nodeOptions{Config: heartbeatsOnly})
		time.Sleep(time.Minute)
		for _, other := range []*testNode{nodes[1], nodes[3]} {
			w.fabric.Block(nodes[0].self, other.self)
			w.fabric.Block(other.self, nodes[0].self)
		}
		time.Sleep(5 * heartbeatsOnly.PurgeAfter)
		for i, n := range nodes {
			for j, other := range nodes {
				if u, ok := n.store.lookup(other.self); !ok || milliseconds(u.Age) > 16*time.Second {
					t.Errorf("node %d has no recent heartbeat of node %d", i, j)
				}
			}
		}
	})
}
