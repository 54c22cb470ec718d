package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Raft silently drops a configuration change while another is pending (raft#354, raft#80, cockroach#106104). The engine
// detects that, keeps its state consistent, and plans again.
func TestDroppedConfChangeIsRetried(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	d := c.start("d", nil)
	for _, n := range c.nodes[:3] {
		c.bond(n, d)
	}
	c.settle() // d asks to join and is added
	if !c.runUntil(5*time.Second, func() bool { return c.converged(4) }) {
		t.Fatal("no group of four")
	}
	// Make the engine forget the pending change, as a bug or an upgrade might.
	e := c.start("e", nil)
	for _, n := range c.nodes[:4] {
		c.bond(n, e)
	}
	l.eng.confChanger.propose(member.Op{Kind: member.Demote, Member: wire.Member{ID: c.followers()[0].eng.self}})
	l.eng.confChanger.pending, l.eng.confChanger.pendingIndex = false, 0
	l.eng.confChanger.propose(member.Op{Kind: member.Remove, Member: wire.Member{ID: d.eng.self}})
	d.submit("d1", 1, false)
	if !c.runUntil(10*time.Second, func() bool { return c.converged(5) && len(d.log) == 1 }) {
		for _, n := range c.nodes {
			t.Logf("%s: %+v %v", n.name, n.status, n.log)
		}
		t.Fatal("the group makes no progress")
	}
}

// Entries committed in a history are applied to that history's state machine and never to the next one, even if the
// reset is in the same Flush. A read that was waiting for them is restarted.
func TestOldEntriesDoNotReachNewStateMachine(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	f := c.followers()[0]
	c.followers()[1].submit("first", 1, false)
	c.settle()
	f.read("r")
	f.submit("own", 1, false)
	for len(c.queue) > 0 && f.eng.commitIndex == f.eng.delivered {
		// Deliver everything up to the message that would tell f that its call is committed.
		if p := c.queue[0]; p.to == f {
			if r, ok := p.m.(*wire.Raft); ok && r.Msg.GetCommit() > f.eng.commitIndex {
				break
			}
		}
		c.deliver()
	}
	// f learns in one batch that its call is committed and that it has been removed.
	var rest []packet
	for _, p := range c.queue {
		if p.to == f {
			p.receive()
		} else {
			rest = append(rest, p)
		}
	}
	c.queue = rest
	f.eng.drainRaft()
	if len(f.eng.out.Apply) == 0 {
		t.Fatal("test setup: no entry was committed")
	}
	old := f.eng.self
	f.eng.Receive(c.now, l.peer, &wire.Removed{HistoryID: l.eng.historyID, Member: old})
	f.flush()
	if f.resets != 1 || len(f.log) != 0 || f.eng.self == old {
		t.Fatalf("%d resets, log %q", f.resets, f.log)
	}
	if !slices.Contains(f.outcomes, "own applied at 2") {
		t.Errorf("outcomes %q", f.outcomes)
	}
	if !c.runUntil(20*time.Second, func() bool { return c.converged(3) && len(f.log) == 2 && len(f.outcomes) == 2 }) {
		t.Fatalf("the member did not rejoin: %+v, log %q, outcomes %q", f.status, f.log, f.outcomes)
	}
}

// A member that was added and removed before it was notified retries under a new ID, because IDs are never reused.
func TestJoinerRemovedBeforeAdmissionUsesNewID(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	d := c.start("d", func(cfg *Config) { cfg.Expect = 99 }) // keeps it from bootstrapping while it is disconnected
	for _, n := range c.nodes[:3] {
		c.bond(n, d)
	}
	first := d.eng.self
	lost := func() {
		c.queue = slices.DeleteFunc(c.queue, func(p packet) bool {
			switch p.m.(type) {
			case *wire.Admitted, *wire.Raft:
				return p.to == d
			}
			return false
		})
	}
	for len(c.queue) > 0 {
		lost()
		c.deliver()
	}
	if len(c.leader().status.Members) != 4 {
		t.Fatal("d was not added")
	}
	for _, n := range c.nodes[:3] {
		c.unbond(n, d, false)
	}
	if !c.runUntil(30*time.Second, func() bool { return len(c.leader().status.Members) == 3 }) {
		t.Fatal("d was not removed")
	}
	for _, n := range c.nodes[:3] {
		c.bond(n, d)
	}
	if !c.runUntil(5*time.Second, func() bool { return c.converged(4) }) {
		t.Fatalf("d did not join: %+v", d.status)
	}
	if d.eng.self == first {
		t.Error("d reused its old ID")
	}
}

// A removed member knows that a history exists. It does not bootstrap another while the catalog lists other members,
// however long it is disconnected.
func TestRemovedMemberDoesNotBootstrap(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	f := c.followers()[0]
	var others []id.PeerID
	for _, n := range c.nodes {
		if n != f {
			others = append(others, n.peer)
		}
	}
	f.eng.SetListedPeers(c.now, append(others, f.peer))
	l := c.leader()
	f.eng.Receive(c.now, l.peer, &wire.Removed{HistoryID: l.eng.historyID, Member: f.eng.self})
	for _, n := range c.nodes {
		if n != f {
			c.unbond(n, f, true)
		}
	}
	c.advance(2 * time.Minute)
	if f.status.Role != RoleUnjoined {
		t.Fatalf("the member bootstrapped a history: %+v", f.status)
	}
	f.eng.SetListedPeers(c.now, []id.PeerID{f.peer})
	c.advance(20 * time.Second)
	if f.status.Role != RoleLeader {
		t.Fatalf("no other member is listed, but the member did not bootstrap: %+v", f.status)
	}
}

// Lost hellos are resent until they are acknowledged, and stale hellos are ignored.
func TestLostHellos(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		c := newCluster()
		a, b := c.start("a", nil), c.start("b", nil)
		c.bond(a, b)
		change := func(n *testNode) { n.eng.hellos.announce(); n.flush() }
		var late []packet
		for range rapid.IntRange(0, 30).Draw(rt, "steps") {
			switch rapid.IntRange(0, 5).Draw(rt, "what") {
			case 0:
				change(rapid.SampledFrom(c.nodes).Draw(rt, "who"))
			case 1:
				c.deliver()
			case 2:
				if len(c.queue) > 0 {
					c.queue = c.queue[1:]
				}
			case 3:
				if len(c.queue) > 0 {
					late = append(late, c.queue[0])
				}
			case 4:
				if len(late) > 0 {
					c.queue = append(c.queue, late[0])
					late = late[1:]
				}
			case 5:
				c.now += helloInterval
				for _, n := range c.nodes {
					n.eng.hellos.tick()
					n.flush()
				}
			}
		}
		c.queue = append(c.queue, late...)
		c.settle()
		for _, n := range c.nodes {
			n.eng.hellos.tick()
			n.flush()
		}
		c.settle()
		for i, n := range c.nodes {
			o := c.nodes[1-i]
			p := n.eng.peers[o.peer]
			if p.hello == nil || p.hello.Seq != o.eng.hellos.version || p.ackedVersion != n.eng.hellos.version {
				rt.Fatalf("%s has hello %+v from %s, whose version is %d; its own version is %d, acknowledged %d", n.name, p.hello, o.name, o.eng.hellos.version, n.eng.hellos.version, p.ackedVersion)
			}
		}
		quiet := len(c.queue)
		c.now += helloInterval
		for _, n := range c.nodes {
			n.eng.hellos.tick()
			n.flush()
		}
		if len(c.queue) != quiet {
			rt.Fatal("hellos are resent although all were acknowledged")
		}
	})
}

// A fed call is applied at the user index that the leader acknowledged, unless the leader changes. All members apply
// the same calls exactly once, and each member's calls in submission order. Meanwhile a member may leave, and messages
// of any kind are lost.
//
// defects: 44
func TestFeedsAreAppliedAtAcknowledgedIndex(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		c := newCluster()
		entry := rapid.SampledFrom([]int{100, 1 << 20}).Draw(rt, "entry")
		c.configure = func(cfg *Config) { cfg.MaxEntryBytes = int32(entry) }
		c.formGroup("a", "b", "c", "d")
		acked := make(map[string]Index) // index that the leader acknowledged, by call
		applied := make(map[string]Index)
		term := c.leader().status.Term
		for _, n := range c.nodes {
			n.onDone = func(call *Call, first Index) {
				text := call.Host.(string)
				if call.Feed {
					acked[text] = first
				} else {
					applied[text] = first
				}
			}
		}
		submitted := make(map[*testNode][]string)
		for i := range rapid.IntRange(1, 60).Draw(rt, "steps") {
			n := rapid.SampledFrom(c.nodes).Draw(rt, "node")
			switch what := rapid.IntRange(0, 9).Draw(rt, "what"); {
			case what < 5:
				if n.left || n.eng.departure.active {
					continue
				}
				text := fmt.Sprintf("%s%d", n.name, i)
				submitted[n] = append(submitted[n], text)
				n.submit(text, rapid.IntRange(1, 3).Draw(rt, "count"), what < 4)
			case what < 7:
				for range rapid.IntRange(1, 10).Draw(rt, "messages") {
					c.deliver()
				}
			case what == 7:
				if len(c.queue) > 0 && rapid.Bool().Draw(rt, "lose") {
					c.queue = c.queue[1:]
				}
			case what == 8 && n != c.leader() && n == c.nodes[3]:
				n.eng.Leave(c.now)
				n.flush()
			default:
				c.advance(testTick)
			}
		}
		c.advance(5 * time.Second)
		var longest *testNode
		for _, n := range c.nodes {
			if n.fatal != nil {
				rt.Fatal(n.fatal)
			}
			if longest == nil || len(n.log) > len(longest.log) {
				longest = n
			}
		}
		for _, n := range c.nodes {
			if !slices.Equal(n.log, longest.log[:len(n.log)]) || !n.left && len(n.log) != len(longest.log) {
				rt.Fatalf("%s applied %q, %s %q", n.name, n.log, longest.name, longest.log)
			}
			var own []string
			for _, text := range longest.log {
				if strings.HasPrefix(text, n.name) {
					own = append(own, text)
				}
			}
			want := submitted[n]
			if n.eng.departure.active {
				want = want[:min(len(want), len(own))] // a session ends with its member
			}
			if !slices.Equal(own, want) {
				rt.Fatalf("%s submitted %q, but the log has %q", n.name, want, own)
			}
		}
		if c.leader().status.Term != term {
			return
		}
		at := make(map[string]Index)
		for _, e := range longest.entries {
			at[e.text] = e.first
		}
		for text, first := range acked {
			if have, ok := at[text]; ok && have != first {
				rt.Fatalf("the leader acknowledged index %d for %s, but it is at %d", first, text, have)
			}
		}
		for text := range maps.Keys(applied) {
			if at[text] != applied[text] {
				rt.Fatalf("%s was reported at %d but is at %d", text, applied[text], at[text])
			}
		}
	})
}

// An engine keeps state only for connected peers and members.
func TestPeersAreForgotten(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	for i := range 20 {
		n := c.start(fmt.Sprintf("x%d", i), func(cfg *Config) { cfg.Preference = Observer })
		for _, o := range c.nodes[:3] {
			c.bond(o, n)
		}
		c.advance(time.Second)
		c.crash(n, i%2 == 0)
		c.advance(15 * time.Second)
	}
	for _, n := range c.nodes[:3] {
		if len(n.eng.peers) != 2 || len(n.status.Members) != 3 {
			t.Errorf("%s keeps %d peers and %d members", n.name, len(n.eng.peers), len(n.status.Members))
		}
	}
}

// An engine that cannot write its log stops, reports the cause, and fails its pending calls.
func TestLogFailureFailsCalls(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.eng.log = brokenLog{l.eng.log}
	l.submit("x", 1, false)
	if l.fatal == nil || !strings.Contains(l.fatal.Error(), "the disk is on fire") {
		t.Fatalf("fatal %v", l.fatal)
	}
	if got := strings.Join(l.outcomes, ";"); got != "x failed: unknown" {
		t.Errorf("outcomes %q", got)
	}
	if l.status.Online || !strings.Contains(l.status.Reason, "the disk is on fire") {
		t.Errorf("status %+v", l.status)
	}
	l.submit("y", 1, false)
	if got := l.outcomes[len(l.outcomes)-1]; got != "y failed: closed" {
		t.Errorf("outcome of a later call = %q", got)
	}
}

// New rejects invalid configurations.
func TestNewRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Config){
		"no tick":                    func(c *Config) { c.Tick = 0 },
		"heartbeat below the tick":   func(c *Config) { c.Heartbeat = c.Tick / 2 },
		"election timeout too short": func(c *Config) { c.ElectionTimeout = c.Heartbeat },
		"no voters":                  func(c *Config) { c.MaxVoters = 0 },
		"no entries":                 func(c *Config) { c.MaxInflight = 0 },
		"no bytes":                   func(c *Config) { c.MaxEntryBytes = 0 },
		"no calls":                   func(c *Config) { c.MaxPendingCalls = 0 },
	} {
		cfg := testConfig(id.PeerID{1}, 1)
		change(&cfg)
		log, err := logstore.Memory().Open(cfg.Group, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := New(cfg, log); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// A member leaves its history while its recovery plan waits for reports.
func TestPlanFailsWhenHistoryChanges(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l, f, q := c.leader(), c.followers()[0], &Request{Kind: RequestPlan}
	f.eng.HandleRequest(c.now, q)
	if len(f.eng.out.Responses) != 0 {
		t.Fatal("test setup: the plan did not wait")
	}
	f.eng.Receive(c.now, l.peer, &wire.Removed{HistoryID: l.eng.historyID, Member: f.eng.self})
	if got := f.eng.out.Responses; len(got) != 1 || got[0].Request != q || got[0].Failure == "" {
		t.Fatalf("responses %+v, want one failure", got)
	}
}
