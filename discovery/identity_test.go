package discovery

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A node that is killed and restarted with the same identity at another address supersedes its old incarnation
// immediately.
func TestRestartWithTheSameIdentity(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		w.fabric.Isolate(nodes[2].self) // the peers do not even see the connections break
		nodes[2].kill()
		w.fabric.Rejoin(nodes[2].self)
		again := w.start(nodeOptions{key: nodes[2].key, bootstrap: nodes[:1], tags: []string{"again"}})
		eventually(t, time.Second, "the new incarnation is known everywhere", func() bool {
			for _, n := range nodes[:2] {
				if p, ok := n.Catalog().Get(again.self); !ok || !p.HasTag("again") {
					return false
				}
			}
			return true
		})
		if d := again.Status().Duplicate; d != nil {
			t.Errorf("the restart was reported as a duplicate: %+v", d)
		}
	})
}

// If two nodes share an identity, the older node reports it in an event, the log and the status. Neither node's local
// entry is replaced.
//
// defects: 54
func TestDuplicateIdentity(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.node()
		first := w.start(nodeOptions{bootstrap: []*testNode{a}, tags: []string{"first"}})
		waitConverged(t, time.Second, a, first)
		events := first.recordEvents(t)
		time.Sleep(time.Minute)
		second := w.start(nodeOptions{key: first.key, bootstrap: []*testNode{a}, tags: []string{"second"}})
		eventually(t, time.Minute, "the older node detects the duplicate", func() bool { return first.Status().Duplicate != nil })
		events.waitFor(t, 0, DuplicateIdentity, first)
		if !first.log.has("another node runs with this node's key") {
			t.Error("the duplicate was not logged")
		}
		if s := first.Status(); !containsAll(s.String(), "another node runs with this node's key") {
			t.Errorf("status lacks the duplicate: %v", s)
		}
		time.Sleep(5 * time.Minute)
		if !first.Me().HasTag("first") || first.Me().HasTag("second") || !second.Me().HasTag("second") {
			t.Error("a local entry was replaced")
		}
		if p, _ := a.Catalog().Get(second.self); !p.HasTag("second") {
			t.Error("the peer does not list the newer node")
		}
		if n := events.count(func(e Event) bool { return e.Kind == DuplicateIdentity }); n > 7 {
			t.Errorf("%d duplicate events in five minutes, want at most 7", n)
		}
	})
}

// A superseded node returns, and stops reporting the duplicate, as soon as its copy is known to have exited. A
// ten-second outage of the copy is not enough.
func TestOriginalReturnsAfterDuplicateExits(t *testing.T) {
	for name, c := range map[string]struct {
		end    func(*testNode)
		within time.Duration
	}{"closed": {(*testNode).stop, 15 * time.Second}, "killed": {(*testNode).kill, presumeDeadAfter + 30*time.Second}} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				others := w.nodes(3, nodeOptions{})
				original := w.start(nodeOptions{bootstrap: others[:1], tags: []string{"original"}})
				waitConverged(t, 5*time.Second, append(others, original)...)
				time.Sleep(time.Minute)
				clone := w.start(nodeOptions{key: original.key, bootstrap: others[1:2]})
				isBack := func() bool {
					return !slices.ContainsFunc(others, func(o *testNode) bool {
						p, _ := o.Catalog().Get(original.self)
						return !p.HasTag("original")
					})
				}
				time.Sleep(6 * time.Second)
				w.fabric.Isolate(original.self) // isolates the original and the copy
				time.Sleep(10 * time.Second)
				w.fabric.Rejoin(original.self)
				time.Sleep(presumeDeadAfter)
				if isBack() || original.Status().Duplicate == nil {
					t.Errorf("the copy does not supersede the original: %v", original.Status())
				}
				c.end(clone)
				eventually(t, c.within, "the original is back", isBack)
				if s := original.Status(); s.Duplicate != nil || original.HasDuplicate() {
					t.Errorf("the copy is still reported after it exited: %v", s)
				}
			})
		})
	}
}

// skewedClock returns a wall clock with a constant offset.
func skewedClock(by time.Duration) func() time.Time {
	return func() time.Time { return time.Now().Add(by) }
}

// Nodes whose clocks differ by hours list each other for exactly as long as they run. Both sides of a link report the
// drift.
//
// defects: 53
func TestClockDriftIsToleratedAndReported(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	runSim(t, func(t *testing.T, w *simNetwork) {
		right := w.nodes(3, nodeOptions{})
		ahead := w.start(nodeOptions{bootstrap: right[:1], clock: skewedClock(24 * time.Hour)})
		behind := w.start(nodeOptions{bootstrap: right[:1], clock: skewedClock(-24 * time.Hour)})
		all := append(right, ahead, behind)
		waitConverged(t, time.Second, all...)
		for range 10 {
			time.Sleep(2 * time.Minute)
			waitConverged(t, 0, all...)
		}
		for _, n := range []*testNode{ahead, behind} {
			if err := n.AddTags("changed"); err != nil {
				t.Fatal(err)
			}
			eventually(t, time.Second, "a change is seen everywhere", func() bool {
				for _, o := range all {
					if p, _ := o.Catalog().Get(n.self); !p.HasTag("changed") {
						return false
					}
				}
				return true
			})
		}
		s := ahead.Status()
		if s.Drift == nil || s.Drift.Ahead || s.Drift.Off < 23*time.Hour || !containsAll(s.String(), "the clock of peer", "behind this node's") {
			t.Errorf("status of the node that is ahead: %v", s)
		}
		if !ahead.log.has("clock drift between a peer and this node") || !behind.log.has("clock drift between a peer and this node") {
			t.Error("the drift was not logged")
		}
		if n := slices.IndexFunc(right, func(n *testNode) bool { return n.Status().Drift != nil }); n < 0 {
			t.Error("no node with a correct clock reports the drift")
		}

		ahead.kill()
		behind.stop()
		eventually(t, 6*time.Minute, "both nodes are removed everywhere", func() bool {
			return !slices.ContainsFunc(right, func(n *testNode) bool { return n.sees(ahead) || n.sees(behind) })
		})
		time.Sleep(6 * time.Minute) // the lost record and the tombstone expire too
		for _, n := range right {
			if s := n.Status(); n.sees(ahead) || s.Lost != 0 || s.Tombstones != 0 {
				t.Errorf("a removed node is still remembered: %v", s)
			}
		}
	})
}

// A node whose clock was set back between runs is accepted immediately. This holds after a crash, after a departure,
// and if only a third node remembers the earlier incarnation.
//
// defects: 53
func TestRestartAfterClockWasSetBack(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	const same = -1 // the clock reads exactly the start time of the earlier run
	for name, test := range map[string]struct {
		former, next time.Duration
		end          func(*testNode)
		apart        bool // the new run's bootstrap peer was never connected to the earlier run
	}{
		"ahead once, crashed":          {24 * time.Hour, 0, (*testNode).kill, false},
		"ahead once, departed":         {24 * time.Hour, 0, (*testNode).stop, false},
		"a minute in the past":         {0, -time.Minute, (*testNode).kill, false},
		"known through a third node":   {24 * time.Hour, 0, (*testNode).kill, true},
		"departed, and a third node":   {24 * time.Hour, 0, (*testNode).stop, true},
		"the same incarnation, killed": {0, same, (*testNode).kill, false},
		"the same incarnation, closed": {0, same, (*testNode).stop, false},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(3, nodeOptions{})
				key := w.newKey()
				if test.apart {
					w.fabric.Block(id.PeerIDOf(key), nodes[1].self)
					w.fabric.Block(nodes[1].self, id.PeerIDOf(key))
				}
				former := w.start(nodeOptions{key: key, bootstrap: nodes[:1], clock: skewedClock(test.former)})
				waitConverged(t, 5*time.Second, nodes[0], nodes[2], former)
				eventually(t, 5*time.Second, "known everywhere", func() bool { return nodes[1].sees(former) })
				test.end(former)
				w.fabric.Heal()
				time.Sleep(10 * time.Second)
				clock := skewedClock(test.next)
				if test.next == same {
					clock = func() time.Time { return former.Me().StartedAt() }
				}
				again := w.start(nodeOptions{key: key, bootstrap: nodes[1:2], clock: clock, tags: []string{"again"}})
				eventually(t, 5*time.Second, "the new incarnation is known everywhere", func() bool {
					return !slices.ContainsFunc(nodes, func(n *testNode) bool {
						p, ok := n.Catalog().Get(again.self)
						return !ok || !p.HasTag("again")
					})
				})
				time.Sleep(6 * time.Minute)
				waitConverged(t, 0, append(nodes, again)...)
				if d := again.Status().Duplicate; d != nil || again.log.has("another node uses") {
					t.Errorf("the earlier incarnation was reported as a duplicate: %+v", d)
				}
			})
		})
	}
}
