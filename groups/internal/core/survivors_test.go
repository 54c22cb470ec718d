package core

import (
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Two of five members survive, and the one that forks lacks an entry that the other knows to be committed.
func TestRecoveryWithConflictingEntry(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	c := newCluster()
	c.formGroup("a", "b", "c", "d", "e")
	a := c.leader()
	var drop func(m *raftpb.Message) bool
	c.drop = func(m wire.Message) bool { r, ok := m.(*wire.Raft); return ok && drop(r.Msg) }
	involves := func(n *testNode, m *raftpb.Message) bool { return n.eng.self == m.GetFrom() || n.eng.self == m.GetTo() }

	// Only a has the entry. Then f is elected, and only f has the first entry of its term.
	drop = func(m *raftpb.Message) bool { return involves(a, m) || m.GetType() == raftpb.MsgApp }
	a.submit(strings.Repeat("x", 1<<20), 1, false) // fills a message
	c.runUntil(time.Minute, func() bool { return c.leader() != a })
	f, x := c.leader(), c.nodes[0]
	for x == a || x == f {
		x = c.nodes[slices.Index(c.nodes, x)+1]
	}
	// a is reelected and commits its entry without x. Then x applies that entry and receives nothing else.
	drop = func(m *raftpb.Message) bool {
		candidate := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote
		return involves(f, m) || m.GetFrom() != a.eng.self && candidate || m.GetTo() == x.eng.self && m.GetType() == raftpb.MsgApp
	}
	c.runUntil(time.Minute, func() bool { return len(a.log) == 1 })
	drop = func(m *raftpb.Message) bool { return involves(f, m) || involves(x, m) && len(x.log) == 1 }
	if !c.runUntil(time.Minute, func() bool { return len(x.log) == 1 }) {
		t.Fatal("x has not applied the entry")
	}
	c.drop = nil
	for _, n := range c.nodes[:5] {
		if n != f && n != x {
			c.crash(n, true)
			c.start(n.name, nil)
		}
	}
	c.bondAll()
	if !c.runUntil(time.Minute, func() bool { return c.converged(5) }) {
		t.Errorf("the group did not converge; %s: %s", x.name, x.status.Reason)
	}
}

// A majority crashes. A survivor receives the last append in the same batch as the event that makes it report its log
// or fork.
func TestSurvivorWithAppendInMailbox(t *testing.T) {
	for _, names := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		cryptotest.SetGlobalRandom(t, 1)
		c := newCluster()
		c.formGroup(names...)
		l, left := c.leader(), c.followers()[:len(names)/2]
		// the first survivor starts the round
		slices.SortFunc(left, func(a, b *testNode) int { return a.peer.Compare(b.peer) })
		x := left[len(left)-1]
		l.submit("y", 1, false)
		var late []packet // delayed appends to the survivors
		for len(c.queue) > 0 {
			p := c.queue[0]
			c.queue = c.queue[1:]
			if r, ok := p.m.(*wire.Raft); ok && r.Msg.GetType() == raftpb.MsgApp && slices.Contains(left, p.to) {
				late = append(late, p)
				continue
			}
			p.receive()
			p.to.flush()
		}
		if len(l.log) != 1 {
			t.Fatal("y is not committed")
		}
		for _, n := range c.nodes {
			for _, s := range left {
				n.dead = !slices.Contains(left, n)
				if n.dead {
					s.eng.ProcessExited(c.now, n.eng.cfg.BootNonce)
				}
			}
		}
		c.now += testTick
		for _, s := range left {
			s.eng.Tick(c.now)
			s.flush()
		}
		arrive := func() {
			for _, p := range late {
				if p.to == x {
					p.receive()
				}
			}
			late = nil
		}
		if len(left) == 1 {
			arrive() // the next tick is in the same batch
		}
		c.onMessage = nil
		for range 200 {
			c.now += testTick
			for _, s := range left {
				s.eng.Tick(c.now)
				s.flush()
			}
			for len(c.queue) > 0 {
				if _, ok := c.queue[0].m.(*wire.RecoveryRound); ok && c.queue[0].to == x {
					arrive()
				}
				c.deliver()
			}
		}
		for _, s := range left {
			if !slices.Equal(s.log, []string{"y"}) {
				t.Errorf("%d of %d are left: %s has %q, although it was committed and a survivor had it", len(left), len(names), s.name, s.log)
			}
		}
	}
}
