package core

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// afterFork restarts three of five members without their logs, and returns when one survivor has just forked the
// history and its announcements are in flight. lose selects messages to drop from the crash onward.
func afterFork(t *testing.T, lose func(wire.Message) bool) (c *cluster, bootstrapping, other *testNode) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	c = newCluster()
	c.formGroup("a", "b", "c", "d", "e")
	c.leader().submit("x", 1, false)
	c.advance(time.Second)
	for _, name := range []string{"c", "d", "e"} {
		c.crash(c.node(name), true)
	}
	c.drop = lose
	c.advance(3 * time.Second)
	for _, name := range []string{"c", "d", "e"} {
		c.start(name, nil)
	}
	c.bondAll()
	for end := c.now + 20*time.Second; c.now < end; {
		for c.deliver() {
			for _, n := range []*testNode{c.node("a"), c.node("b")} {
				if len(n.status.Ancestry.Parents) > 0 {
					return c, n, c.nodes[1-slices.Index(c.nodes, n)]
				}
			}
		}
		c.now += testTick
		for _, n := range c.nodes {
			if !n.dead {
				n.eng.Tick(c.now)
				n.flush()
			}
		}
	}
	t.Fatalf("no survivor forked the history: %+v", c.node("a").status)
	return nil, nil, nil
}

// If the survivor that forked crashes at any later point, the other survivor keeps all commands.
func TestForkSurvivesCrashOfItsCreator(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for moment := range 40 {
		c, forker, other := afterFork(t, nil)
		for range moment {
			c.deliver()
		}
		c.crash(forker, true)
		c.advance(time.Second)
		c.start(forker.name, nil)
		c.bondAll()
		if !c.runUntil(30*time.Second, func() bool { return c.converged(5) }) {
			t.Fatalf("%d messages after the fork: no group: %+v", moment, other.status)
		}
		for _, n := range c.nodes {
			if !n.dead && !slices.Equal(n.log, []string{"x"}) {
				t.Fatalf("%d messages after the fork: %s has %q", moment, n.name, n.log)
			}
		}
		if other.resets > 0 {
			t.Errorf("%d messages after the fork: the other survivor was reset", moment)
		}
	}
}

// Following a fork requires its ancestry, which the member requests again if it was lost. A survivor of an earlier
// release never sends it, and the member then joins with an empty state machine.
func TestFollowForkWithLostAncestry(t *testing.T) {
	for name, lost := range map[string]int{"none is lost": 0, "one is lost": 1, "all are lost": 1000} {
		t.Run(name, func(t *testing.T) {
			sent := 0
			c, _, other := afterFork(t, func(m wire.Message) bool {
				_, ok := m.(*wire.Founded)
				if ok {
					sent++
				}
				return ok && sent <= lost
			})
			if !c.runUntil(10*time.Second, func() bool { return c.converged(5) }) || !slices.Equal(other.log, []string{"x"}) {
				t.Errorf("log = %q: %+v", other.log, other.status)
			}
			if reset := other.resets > 0; reset != (lost > 1) {
				t.Errorf("reset = %v", reset)
			}
		})
	}
}

// The last of two volatile members may recover after the other has exited. A durable member may return with commands
// that only it has, so it must be waited for.
func TestMayRecover(t *testing.T) {
	for _, durable := range []bool{false, true} {
		cryptotest.SetGlobalRandom(t, 1)
		c := newCluster()
		c.formGroup("a", "b")
		gone, left := c.leader(), c.followers()[0]
		gone.submit("x", 1, false)
		c.advance(time.Second)
		c.crash(gone, true)
		r := left.eng
		r.ProcessExited(c.now, gone.eng.cfg.BootNonce)
		r.lead, r.joiner.listed = 0, []id.PeerID{gone.peer}
		r.joiner.lastNonces = map[id.PeerID]uint64{gone.peer: gone.eng.cfg.BootNonce}
		for _, row := range r.table.All() {
			row.Durable = durable
		}
		if may := r.forker.mayRecover(); may == durable {
			t.Errorf("on disk: %v; may recover: %v", durable, may)
		}
	}
}
