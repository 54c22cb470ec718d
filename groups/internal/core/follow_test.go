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

// afterFork returns five members of which three have lost their memory at once, at the moment when one of the two
// others has forked a history off: the messages that say so are under way. Some messages are lost from the crash on.
func afterFork(t *testing.T, lose func(wire.Message) bool) (c *cluster, founder, other *testNode) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	c = newCluster()
	c.form("a", "b", "c", "d", "e")
	c.leader().submit("x", 1, false)
	c.pass(time.Second)
	for _, name := range []string{"c", "d", "e"} {
		c.crash(c.node(name), true)
	}
	c.lose = lose
	c.pass(3 * time.Second)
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
	t.Fatalf("no member continues: %+v", c.node("a").status)
	return nil, nil, nil
}

// The one that has forked a history off dies, at any moment after that. The other one that had everything has it still.
func TestFounderOfForkDies(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for moment := range 40 {
		c, founder, other := afterFork(t, nil)
		for range moment {
			c.deliver()
		}
		c.crash(founder, true)
		c.pass(time.Second)
		c.start(founder.name, nil)
		c.bondAll()
		if !c.until(30*time.Second, func() bool { return c.whole(5) }) {
			t.Fatalf("%d messages after the fork: no group: %+v", moment, other.status)
		}
		for _, n := range c.nodes {
			if !n.dead && !slices.Equal(n.log, []string{"x"}) {
				t.Fatalf("%d messages after the fork: %s has %q", moment, n.name, n.log)
			}
		}
		if other.resets > 0 {
			t.Errorf("%d messages after the fork: the other one began anew", moment)
		}
	}
}

// Who follows a fork needs to hear how the new history began. It asks again if that was lost. A founder of an earlier
// version never tells: then the member joins with a new machine.
func TestFollowWithoutBeginning(t *testing.T) {
	for name, lost := range map[string]int{"none is lost": 0, "one is lost": 1, "all are lost": 1000} {
		t.Run(name, func(t *testing.T) {
			begins := 0
			c, _, other := afterFork(t, func(m wire.Message) bool {
				_, is := m.(*wire.Founded)
				if is {
					begins++
				}
				return is && begins <= lost
			})
			if !c.until(10*time.Second, func() bool { return c.whole(5) }) || !slices.Equal(other.log, []string{"x"}) {
				t.Errorf("it has %q: %+v", other.log, other.status)
			}
			if began := other.resets > 0; began != (lost > 1) {
				t.Errorf("began anew: %v", began)
			}
		})
	}
}

// The last of two members in memory recovers what it holds when the other one has ended. One on disk comes back,
// perhaps with commands that only it has.
func TestMayRecover(t *testing.T) {
	for _, durable := range []bool{false, true} {
		cryptotest.SetGlobalRandom(t, 1)
		c := newCluster()
		c.form("a", "b")
		gone, left := c.leader(), c.followers()[0]
		gone.submit("x", 1, false)
		c.pass(time.Second)
		c.crash(gone, true)
		r := left.eng
		r.ProcessExited(c.now, gone.eng.cfg.BootNonce)
		r.lead, r.bootstrap.listed = 0, []id.PeerID{gone.peer}
		r.bootstrap.lives = map[id.PeerID]uint64{gone.peer: gone.eng.cfg.BootNonce}
		for _, row := range r.table.All() {
			row.Durable = durable
		}
		if may := r.forking.mayRecover(); may == durable {
			t.Errorf("on disk: %v; may recover: %v", durable, may)
		}
	}
}
