package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// discovery: depart/stale_peers_are_purged
func TestStalePeersArePurged(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		quick := w.start(nodeOptions{PurgeAfter: 4 * time.Second, AnnounceInterval: 2 * time.Second, AnnounceJitter: -1})
		events := quick.recordEvents(t)
		slow := w.start(nodeOptions{
			PurgeAfter: 180 * time.Second, AnnounceInterval: 10 * time.Second, AnnounceJitter: -1,
			bootstrap: []*testNode{quick},
		})
		startedAt := time.Now()
		events.waitFor(t, time.Second, Discovered, slow)
		waitConverged(t, time.Second, quick, slow)
		events.clear()
		e := events.waitFor(t, time.Until(startedAt.Add(5*time.Second)), Departed, slow)
		if e.Reason != Silent || e.Entry.ID() != slow.self {
			t.Errorf("departed with %+v", e)
		}
		if took := time.Since(startedAt); took < 4*time.Second {
			t.Errorf("purged after %v", took)
		}
		if quick.Catalog().Len() != 0 || slow.Catalog().Len() != 1 {
			t.Errorf("%d and %d peers, want 0 and 1", quick.Catalog().Len(), slow.Catalog().Len())
		}
		events.clear()
		events.waitFor(t, time.Until(startedAt.Add(13*time.Second)), Discovered, slow) // with its next heartbeat
		waitConverged(t, 0, quick, slow)
	})
}

// A crash is detected almost immediately if connections break, and within 7 s if the peer falls silent. No node waits
// for PurgeAfter, and no node resurrects the peer.
func TestCrashesAreDetected(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, crash := range map[string]func(w *simNetwork, n *testNode) (within time.Duration){
		"killed": func(w *simNetwork, n *testNode) time.Duration { n.kill(); return 300 * time.Millisecond },
		"without power": func(w *simNetwork, n *testNode) time.Duration {
			w.fabric.Isolate(n.self)
			n.kill()
			return 7 * time.Second
		},
		"stopped": func(w *simNetwork, n *testNode) time.Duration { w.fabric.Pause(n.self); return 7 * time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(4, nodeOptions{})
				time.Sleep(20 * time.Second)
				events := nodes[0].recordEvents(t)
				within := crash(w, nodes[3])
				startedAt := time.Now()
				for _, n := range nodes[:3] {
					eventually(t, within-time.Since(startedAt), "the crash is detected", func() bool { return !n.sees(nodes[3]) })
				}
				e := events.waitFor(t, 0, Departed, nodes[3])
				if e.Reason != Lost {
					t.Errorf("departed with %+v", e)
				}
				lost := 0
				for p := range nodes[0].Catalog().Lost() {
					since, ok := p.LostSince()
					lost++
					if p.ID() != nodes[3].self || !ok || since.Before(startedAt) {
						t.Errorf("lost %v since %v", p, since)
					}
				}
				if s := nodes[0].Status(); lost != 1 || s.Lost != 1 || s.Peers != 2 || !containsAll(s.String(), "1 known peer cannot be reached") {
					t.Errorf("%d lost, status %+v", lost, s)
				}
				time.Sleep(10 * time.Minute)
				if n := events.count(func(e Event) bool { return e.Peer == nodes[3].self }); n != 1 {
					t.Errorf("events = %v, want one about the crashed peer", events)
				}
				if s := nodes[0].Status(); s.Lost != 0 {
					t.Errorf("%d lost peers are still remembered after PurgeAfter", s.Lost)
				}
			})
		})
	}
}

// A paused process is rediscovered when it resumes.
func TestPausedProcessIsRediscovered(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		events := nodes[0].recordEvents(t)
		w.fabric.Pause(nodes[2].self)
		events.waitFor(t, 7*time.Second, Departed, nodes[2])
		time.Sleep(time.Minute)
		w.fabric.Resume(nodes[2].self)
		events.waitFor(t, 45*time.Second, Discovered, nodes[2])
		waitConverged(t, 45*time.Second, nodes...)
	})
}

// A crashed peer to which this node had no connection is marked as lost once its heartbeats are overdue and a dial
// fails.
func TestUnconnectedCrashedPeersAreLost(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(40, nodeOptions{})
		time.Sleep(5 * time.Second)
		for _, n := range nodes[1:] {
			n.kill()
		}
		last := nodes[0]
		eventually(t, 3*time.Minute, "the survivor's catalog is empty", func() bool { return last.Catalog().Len() == 0 })
	})
}
