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

// Following a fork requires its ancestry, which the member requests again if it was lost. If it never
// arrives, the member joins with an empty state machine.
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

// forkWithoutB recovers a group of three durable voters on a, while b is disconnected and c has lost its disk. The fork
// records the given reason. The command x precedes the fork, and y follows it.
func forkWithoutB(t *testing.T, reason wire.Reason) (c *cluster, a, b *testNode) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	c = newCluster()
	c.configure = func(cfg *Config) { cfg.Durable = true }
	c.formGroup("a", "b", "c")
	a, b = c.node("a"), c.node("b")
	a.submit("x", 1, false)
	c.advance(time.Second)
	c.crash(c.node("c"), true)
	c.unbond(a, b, true)
	c.advance(10 * time.Second)
	a.eng.rounds.start(reason, nil, nil)
	c.bond(a, c.start("c", nil))
	c.advance(5 * time.Second)
	a.submit("y", 1, false)
	c.advance(time.Second)
	if log := c.node("c").log; !slices.Equal(log, []string{"x", "y"}) {
		t.Fatalf("c has not joined the fork: log = %q", log)
	}
	b.dead = true
	b = &testNode{name: b.name, peer: b.peer, cluster: c, eng: reopenEngine(t, b.eng)}
	c.nodes = append(c.nodes, b)
	c.advance(testTick)
	return c, a, b
}

// reopenEngine returns a new engine on the log of r.
func reopenEngine(t *testing.T, r *Replica) *Replica {
	t.Helper()
	cfg := r.cfg
	cfg.BootNonce += 1 << 32
	r, err := New(cfg, r.log)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// The hellos of a fork prove to a returning member that its quorum is lost. It must follow that fork instead of creating a
// second one, although the ancestry arrives later than the proof.
func TestLateSurvivorFollowsFork(t *testing.T) {
	isAncestry := func(p packet) bool { _, ok := p.m.(*wire.Founded); return ok }
	for kind, reason := range map[string]wire.Reason{"proven": wire.Proven, "ordered": wire.Ordered} {
		for _, tt := range []struct {
			name    string
			lose    func(packet) bool
			lasts   time.Duration
			follows bool // b follows while messages are still lost
		}{
			{"no loss", func(packet) bool { return false }, time.Second, true},
			{"late ancestry", isAncestry, time.Second, false},
			{"late hello", func(p packet) bool { return p.from.name == "b" }, 10 * time.Second, false},
			{"a does not respond", func(p packet) bool { return p.from.name == "b" && p.to.name == "a" }, time.Second, true},
			{"c does not respond", func(p packet) bool { return p.from.name == "b" && p.to.name == "c" }, time.Second, true},
		} {
			t.Run(kind+"/"+tt.name, func(t *testing.T) {
				c, a, b := forkWithoutB(t, reason)
				parent, fork := b.eng.historyID, a.eng.historyID
				var sent packet
				c.onSend = func(from *testNode, e Envelope) {
					sent = packet{from, c.byPeer(e.To), e.Message}
					if h := b.eng.historyID; h != parent && h != fork {
						t.Fatal("b is neither in its history nor in the first fork")
					}
				}
				c.drop = func(wire.Message) bool { return tt.lose(sent) }
				c.bond(b, a)
				c.bond(b, c.node("c"))
				c.advance(tt.lasts)
				expect(t, "b has followed", b.eng.historyID == fork, tt.follows)
				c.drop = nil
				if !c.runUntil(20*time.Second, func() bool { return c.converged(3) }) || !slices.Equal(b.log, []string{"x", "y"}) {
					t.Errorf("log = %q: %+v", b.log, b.status)
				}
				expect(t, "resets", b.resets, 0)
			})
		}
	}
}

// Members of early releases never send the ancestry, so a returning member must stop waiting for it.
func TestLateSurvivorWithoutAncestry(t *testing.T) {
	for _, reason := range []wire.Reason{wire.Proven, wire.Ordered} {
		c, a, b := forkWithoutB(t, reason)
		c.drop = func(m wire.Message) bool { _, ok := m.(*wire.Founded); return ok }
		c.bond(b, a)
		c.bond(b, c.node("c"))
		if !c.runUntil(30*time.Second, func() bool { return c.converged(3) }) || !slices.Equal(b.log, []string{"x", "y"}) {
			t.Errorf("%s: log = %q: %+v", reasonText(reason), b.log, b.status)
		}
	}
}
