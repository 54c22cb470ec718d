package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/status"
)

// When the leader's process exits, the state reports that immediately, then the new leader with the cause of the
// change, and finally that the node is back.
func TestLeaderLossIsReported(t *testing.T) {
	t.Parallel()
	s := newFixture("db1", "db2", "db3")
	s.after(0)
	expect(t, "events at the start", s.events(), "info: 3 nodes in the network when monitoring started")
	expect(t, "problems at the start", s.problems())

	s.node("db1").problem = ProcessExited
	for _, name := range []string{"db2", "db3"} {
		g := &s.node(name).Groups[0]
		g.Online, g.Leader, g.Reason = false, id.PeerID{}, "no leader: an election is in progress among 2 of 3 voters"
		g.Code = status.CodeElection
	}
	s.after(100 * time.Millisecond)
	offline := "warn: orders is offline; no leader: an election is in progress among 2 of 3 voters"
	expect(t, "events after the loss", s.events(), "warn: db1 does not respond; its process has exited. It was a member of orders", offline)
	if urgent := s.analyzer.Urgent(s.state); len(urgent) != 2 {
		t.Errorf("%d nodes are urgent, want the 2 remaining voters", len(urgent))
	}

	s.elect("db2")
	s.after(time.Second)
	expect(t, "events after the election", s.events(),
		"info: db2 is the new leader of orders; the previous leader db1 does not respond: its process has exited", "info: orders is online again")
	expect(t, "problems after the election", s.problems(),
		"warn: db1 does not respond; its process has exited. It was a member of orders. Without it, orders will stop if one more voter fails")

	s.node("db1").problem, s.node("db1").Started = reason.Reason{}, s.at
	s.elect("db2")
	s.after(time.Second)
	expect(t, "events after the restart", s.events(), "info: db1 was restarted", "info: db1 responds again")
	expect(t, "problems after the restart", s.problems())
}

// Processes of one program on one host have the same name. A process that exits is reported until a new process
// replaces it.
func TestNodeWithSameNameReplacesLostNode(t *testing.T) {
	t.Parallel()
	s := newFixture("a", "b", "c")
	for i, n := range s.nodes {
		n.Name, n.Started = "vm/shop", testStart.Add(time.Duration(i)*time.Millisecond)
	}
	s.after(time.Second)
	s.events()
	lost := s.nodes[0]
	lost.problem = ProcessExited
	for _, n := range s.nodes[1:] {
		n.Groups[0].Members = n.Groups[0].Members[1:] // The group continues without the lost node.
		n.Groups[0].Leader = peerID("b")
	}
	s.after(time.Second)
	s.events()
	s.after(time.Minute)
	expect(t, "events", s.events())
	expect(t, "problems", s.problems(), "warn: "+lost.Label()+" does not respond; its process has exited. It was a member of orders")

	s.nodes = append(s.nodes, &testNode{Node: status.Node{ID: peerID("d"), Name: "vm/shop", Started: s.at}})
	s.after(time.Second)
	expect(t, "events after the next start", s.events(), "info: "+s.nodes[3].Label()+" joined")
	expect(t, "problems after the next start", s.problems())
}

// A lost node is listed before an older problem of a stream.
func TestNodeProblemsComeFirst(t *testing.T) {
	t.Parallel()
	s := newFixture("db1", "db2")
	s.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Producer: true, Reason: "no consumer is connected", Code: status.CodeNoConsumer}}
	s.after(0)
	s.after(time.Minute)
	s.node("db2").problem = ProcessExited
	s.after(time.Second)
	expect(t, "problems", s.problems(), "warn: db2 does not respond; its process has exited. It was a member of orders", "warn: the producer of prices on db1 is blocked; no consumer is connected")
}

// The previous leader is polled again before an event explains the leader change.
func TestLeaderChangeHasCause(t *testing.T) {
	t.Parallel()
	s := newFixture("db1", "db2", "db3")
	s.after(0)
	s.events()
	s.elect("db3")
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db3 is the new leader of orders; the previous leader db1 is running: it transferred leadership, or its heartbeats were late")

	s.nodes = s.nodes[1:] // db1 shuts down.
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db1 left; graceful shutdown")
	s.nodes = s.nodes[:1] // The leader shuts down too.
	s.elect("db2")
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db3 left; graceful shutdown", "info: db2 is the new leader of orders; the previous leader db3 has left")
}

func TestRates(t *testing.T) {
	t.Parallel()
	s := newFixture("db1", "db2")
	stream, function := id.ID{2}, id.ID{3}
	for i, n := range s.nodes {
		n.Streams = []status.Stream{{ID: stream, Node: n.ID, Producer: i == 0, Online: true, Channels: []status.Channel{{Peer: s.nodes[1-i].ID}}}}
		n.Functions = []status.Function{{ID: function, Node: n.ID, Serves: i == 0, Online: true}, {ID: function, Node: n.ID, Serves: i == 0, Online: true}}
	}
	for second := range 5 {
		s.after(time.Second)
		want := 100.0
		if second == 0 {
			want = 0
		}
		if g := s.state.Groups[0]; g.Rate != want {
			t.Errorf("after %d s: %v commands per second", second, g.Rate)
		}
		if x := s.state.Streams[0]; x.Rate != want || x.Channels[0].Rate != want || x.DropRate != want/10 || x.Channels[0].DropRate != want/10 {
			t.Errorf("after %d s: %+v", second, x)
		}
		if f := s.state.Functions; f[0].Rate != want || f[0].FailRate != 0 || f[1].Rate != 2*want || f[1].FailRate != want {
			t.Errorf("after %d s: %+v", second, f)
		}
		for _, n := range s.nodes {
			n.Groups[0].Applied += 100
			n.Streams[0].Items += 100
			n.Streams[0].Dropped += 10
			n.Streams[0].Channels = []status.Channel{{Peer: n.Streams[0].Channels[0].Peer, Items: n.Streams[0].Items, Dropped: n.Streams[0].Dropped}}
			n.Functions[0].Calls += 100
			n.Functions[1].Calls += 200
			n.Functions[1].Failed += 100
		}
	}
	for _, n := range s.nodes {
		n.Groups[0].Applied = 5 // An in-memory member has restarted.
	}
	if s.after(time.Second); s.state.Groups[0].Rate != 0 {
		t.Errorf("after a restart: %v commands per second", s.state.Groups[0].Rate)
	}
	s.nodes = nil
	if s.after(time.Second); len(s.analyzer.rates.readings) != 0 {
		t.Errorf("%d counters remain for nodes that have left", len(s.analyzer.rates.readings))
	}
}

// The lag is corrected for members having been polled at different times.
func TestLagIsCorrectedForPollTime(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		leader, member uint64
		before         time.Duration // how much earlier the member was polled
		want           uint64
	}{
		{1000, 1000, 0, 0}, {1000, 700, 0, 300}, {1000, 900, time.Second, 0}, {1000, 700, time.Second, 200}, {1000, 1200, -time.Second, 0},
		{1000, 1000, -time.Second, 100},
	} {
		if got := behind(x.leader, x.member, 100, x.before); got != x.want {
			t.Errorf("leader at %d, member %v earlier at %d: %d behind, want %d", x.leader, x.before, x.member, got, x.want)
		}
	}
}

// A fault that affects many nodes at once results in one event and one problem.
func TestProblemsOfManyNodesAreFolded(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf("n%02d", i))
	}
	s := newFixture(names...)
	s.after(0)
	s.events()
	for _, n := range s.nodes[10:30] {
		n.problem = ProcessExited
	}
	s.after(time.Second)
	expect(t, "events", s.events(), "warn: 20 nodes do not respond: n10, n11, n12 and 17 more; n10: its process has exited. It was a member of orders")
	expect(t, "problems", s.problems(), "warn: 20 nodes do not respond: n10, n11, n12 and 17 more; n10: its process has exited. It was a member of orders")
	if about := s.state.Problems[0].About; len(about) != 21 || len(s.state.Events[0].About) != 21 {
		t.Errorf("the problem is about %d objects, want 20 nodes and their group", len(about))
	}
	for _, n := range s.nodes[10:30] {
		n.problem = reason.Reason{}
	}
	s.after(time.Second)
	expect(t, "events when they are back", s.events(), "info: 20 nodes respond again: n10, n11, n12 and 17 more")
}

// The event log is bounded, and its sequence numbers show a reader how many events it has missed.
func TestEventsAreBounded(t *testing.T) {
	t.Parallel()
	s := newFixture("db1", "db2", "db3")
	for i := range maxEvents {
		s.node("db3").problem = []reason.Reason{{}, ProcessExited}[i%2]
		s.after(time.Second)
	}
	s.node("db2").problem = ProcessExited
	s.after(time.Second)
	e := s.state.Events
	if len(e) != maxEvents || e[0].N != uint64(maxEvents)+1 || e[0].N-e[len(e)-1].N != maxEvents-1 {
		t.Errorf("%d events, from %d to %d", len(e), e[len(e)-1].N, e[0].N)
	}
}

// Members report which collection a group is. The group's name is used only if no member reports it.
func TestCollectionIsIdentified(t *testing.T) {
	const commands = "{Type u64, Since u64, If []{Key binary(replica.Text)"
	for _, c := range []struct {
		name, typ      string
		reported, want status.Collection
	}{
		{name: "stock", reported: status.Collection{Kind: "map", Name: "stock", Elements: 3}, want: status.Collection{Kind: "map", Name: "stock", Elements: 3}},
		{name: "map stock", typ: commands, want: status.Collection{Kind: "map", Name: "stock"}},
		{name: "map of europe", typ: "i64"},
		{name: "map of europe"},
		{name: "orders", typ: commands},
	} {
		s := newFixture("a")
		g := &s.nodes[0].Groups[0]
		g.Name, g.Type, g.Collection = c.name, c.typ, c.reported
		if got := s.after(0).Groups[0].Collection; got != c.want {
			t.Errorf("the group %q of %q, which reports %+v, is %+v, want %+v", c.name, c.typ, c.reported, got, c.want)
		}
	}
}
