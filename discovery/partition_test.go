package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A connection reset causes no events if the peer is still alive.
func TestResetConnections(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		events := nodes[0].recordEvents(t)
		for range 20 {
			w.fabric.Reset(nodes[0].self, nodes[1].self)
			time.Sleep(700 * time.Millisecond)
		}
		if n := events.count(func(Event) bool { return true }); n != 0 {
			t.Errorf("events: %v", events)
		}
	})
}

// During a partition, each side lists only its own nodes. Afterward all catalogs converge, whether or not the sides
// have purged each other.
func TestPartitionAndHeal(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for name, length := range map[string]time.Duration{
		"short": 3 * time.Second, "minutes": 2 * time.Minute, "longer than PurgeAfter": 20 * time.Minute,
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(12, nodeOptions{})
				left, right := nodes[:6], nodes[6:] // the only bootstrap peer is on the left
				time.Sleep(10 * time.Second)
				events := nodes[0].recordEvents(t)
				var side []id.PeerID
				for _, n := range left {
					side = append(side, n.self)
				}
				w.fabric.Partition(side)
				time.Sleep(length)
				for _, n := range nodes { // nodes with connections to the other side have detected the loss
					if got := n.Catalog().Len(); length > 10*time.Second && got >= 11 {
						t.Errorf("a node sees %d others during the partition", got)
					}
				}
				if length > 10*time.Minute {
					for _, half := range [][]*testNode{left, right} {
						for _, n := range half {
							if got := n.Catalog().Len(); got != 5 {
								t.Errorf("a node sees %d others during the partition, want 5", got)
							}
						}
					}
				}
				for i, n := range nodes { // change entries on both sides
					if err := n.AddTags("during"); err != nil {
						t.Fatal(i, err)
					}
				}
				w.fabric.Heal()
				eventually(t, 2*time.Minute, "all nodes have the changes made during the partition", func() bool {
					for _, n := range nodes {
						for _, o := range nodes {
							if p, ok := n.Catalog().Get(o.self); !ok || !p.HasTag("during") {
								return false
							}
						}
					}
					return true
				})
				if length < 5*time.Second {
					if n := events.count(func(e Event) bool { return e.Kind == Departed }); n != 0 {
						t.Errorf("a short partition caused departures: %v", events)
					}
				}
			})
		})
	}
}

// If two nodes cannot reach each other but a third node reaches both, the forwarded heartbeats keep them listed without
// flapping.
func TestPartialPartition(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		a, b, c := nodes[0], nodes[1], nodes[2]
		events := a.recordEvents(t)
		w.fabric.Block(a.self, b.self)
		w.fabric.Block(b.self, a.self)
		time.Sleep(5 * time.Minute)
		if !a.sees(b) || !b.sees(a) {
			t.Error("the nodes do not see each other through the third node")
		}
		if n := events.count(func(e Event) bool { return e.Kind == Departed }); n > 1 {
			t.Errorf("%d departures in five minutes: %v", n, events)
		}
		if err := b.AddTags("x"); err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Second, "updates arrive through the third node", func() bool {
			p, _ := a.Catalog().Get(b.self)
			return p.HasTag("x")
		})
		// When b crashes, c sees its connection break, and a detects the missing heartbeats.
		b.kill()
		eventually(t, time.Second, "c detects the crash", func() bool { return !c.sees(b) })
		eventually(t, 6*time.Minute, "a detects the crash", func() bool { return !a.sees(b) })
	})
}
