package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// When the leader's process exits, the state reports that immediately, then the new leader with the cause of the
// change, and finally that the node is back.
func TestLeaderLossIsReported(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2", "db3")
	fx.after(0)
	expect(t, "events at the start", fx.events(), "info: 3 nodes in the network when monitoring started")
	expect(t, "problems at the start", fx.problems())

	fx.node("db1").problem = ProcessExited
	for _, name := range []string{"db2", "db3"} {
		g := &fx.node(name).Groups[0]
		g.Online, g.Leader, g.Reason = false, id.PeerID{}, "no leader: an election is in progress among 2 of 3 voters"
		g.Code = status.CodeElection
	}
	fx.after(100 * time.Millisecond)
	offline := "warn: orders is offline; no leader: an election is in progress among 2 of 3 voters"
	expect(t, "events after the loss", fx.events(), "warn: db1 does not respond; its process has exited. It was a member of orders", offline)
	if urgent := fx.analyzer.Urgent(fx.state); len(urgent) != 2 {
		t.Errorf("%d nodes are urgent, want the 2 remaining voters", len(urgent))
	}

	fx.elect("db2")
	fx.after(time.Second)
	expect(t, "events after the election", fx.events(),
		"info: db2 is the new leader of orders; the previous leader db1 does not respond: its process has exited", "info: orders is online again")
	expect(t, "problems after the election", fx.problems(),
		"warn: db1 does not respond; its process has exited. It was a member of orders. Without it, orders will stop if one more voter fails")

	fx.node("db1").problem, fx.node("db1").Started = reason.Reason{}, fx.at
	fx.elect("db2")
	fx.after(time.Second)
	expect(t, "events after the restart", fx.events(), "info: db1 was restarted", "info: db1 responds again")
	expect(t, "problems after the restart", fx.problems())
}

// Processes of one program on one host have the same name. A process that exits is reported until a new process
// replaces it.
func TestNodeWithSameNameReplacesLostNode(t *testing.T) {
	t.Parallel()
	fx := newFixture("a", "b", "c")
	for i, n := range fx.nodes {
		n.Name, n.Started = "vm/shop", testStart.Add(time.Duration(i)*time.Millisecond)
	}
	fx.after(time.Second)
	fx.events()
	lost := fx.nodes[0]
	lost.problem = ProcessExited
	for _, n := range fx.nodes[1:] {
		n.Groups[0].Members = n.Groups[0].Members[1:] // The group continues without the lost node.
		n.Groups[0].Leader = peerID("b")
	}
	fx.after(time.Second)
	fx.events()
	fx.after(time.Minute)
	expect(t, "events", fx.events())
	expect(t, "problems", fx.problems(), "warn: "+lost.Label()+" does not respond; its process has exited. It was a member of orders")

	fx.nodes = append(fx.nodes, &testNode{ID: peerID("d"), Name: "vm/shop", Started: fx.at})
	fx.after(time.Second)
	expect(t, "events after the next start", fx.events(), "info: "+fx.nodes[3].Label()+" joined")
	expect(t, "problems after the next start", fx.problems())
}

// A lost node is listed before an older problem of a stream.
func TestNodeProblemsComeFirst(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2")
	fx.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Producer: true, Reason: "no consumer is connected", Code: status.CodeNoConsumer}}
	fx.after(0)
	fx.after(time.Minute)
	fx.node("db2").problem = ProcessExited
	fx.after(time.Second)
	expect(t, "problems", fx.problems(), "warn: db2 does not respond; its process has exited. It was a member of orders", "warn: the producer of prices on db1 is blocked; no consumer is connected")
}

// The previous leader is polled again before an event explains the leader change.
func TestLeaderChangeHasCause(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2", "db3")
	fx.after(0)
	fx.events()
	fx.elect("db3")
	fx.after(time.Second)
	expect(t, "events", fx.events(), "info: db3 is the new leader of orders; the previous leader db1 is running: it transferred leadership, or its heartbeats were late")

	fx.nodes = fx.nodes[1:] // db1 shuts down.
	fx.after(time.Second)
	expect(t, "events", fx.events(), "info: db1 left; graceful shutdown")
	fx.nodes = fx.nodes[:1] // The leader shuts down too.
	fx.elect("db2")
	fx.after(time.Second)
	expect(t, "events", fx.events(), "info: db3 left; graceful shutdown", "info: db2 is the new leader of orders; the previous leader db3 has left")
}

func TestRates(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2")
	stream, function := id.ID{2}, id.ID{3}
	for i, n := range fx.nodes {
		n.Streams = []status.Stream{{ID: stream, Node: n.ID, Producer: i == 0, Online: true, Channels: []status.Channel{{Peer: fx.nodes[1-i].ID}}}}
		n.Functions = []status.Function{{ID: function, Node: n.ID, Serves: i == 0, Online: true}, {ID: function, Node: n.ID, Serves: i == 0, Online: true}}
	}
	for second := range 5 {
		fx.after(time.Second)
		want := 100.0
		if second == 0 {
			want = 0
		}
		if g := fx.state.Groups[0]; g.Rate != want {
			t.Errorf("after %d s: %v commands per second", second, g.Rate)
		}
		if x := fx.state.Streams[0]; x.Rate != want || x.Channels[0].Rate != want || x.DropRate != want/10 || x.Channels[0].DropRate != want/10 {
			t.Errorf("after %d s: %+v", second, x)
		}
		if f := fx.state.Functions; f[0].Rate != want || f[0].FailRate != 0 || f[1].Rate != 2*want || f[1].FailRate != want {
			t.Errorf("after %d s: %+v", second, f)
		}
		for _, n := range fx.nodes {
			n.Groups[0].Applied += 100
			n.Streams[0].Items += 100
			n.Streams[0].Dropped += 10
			n.Streams[0].Channels = []status.Channel{{Peer: n.Streams[0].Channels[0].Peer, Items: n.Streams[0].Items, Dropped: n.Streams[0].Dropped}}
			n.Functions[0].Calls += 100
			n.Functions[1].Calls += 200
			n.Functions[1].Failed += 100
		}
	}
	for _, n := range fx.nodes {
		n.Groups[0].Applied = 5 // An in-memory member has restarted.
	}
	fx.after(time.Second)
	if fx.state.Groups[0].Rate != 0 {
		t.Errorf("after a restart: %v commands per second", fx.state.Groups[0].Rate)
	}
	fx.nodes = nil
	fx.after(time.Second)
	if len(fx.analyzer.rates.readings) != 0 {
		t.Errorf("%d counters remain for nodes that have left", len(fx.analyzer.rates.readings))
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
	fx := newFixture(names...)
	fx.after(0)
	fx.events()
	for _, n := range fx.nodes[10:30] {
		n.problem = ProcessExited
	}
	fx.after(time.Second)
	expect(t, "events", fx.events(), "warn: 20 nodes do not respond: n10, n11, n12 and 17 more; n10: its process has exited. It was a member of orders")
	expect(t, "problems", fx.problems(), "warn: 20 nodes do not respond: n10, n11, n12 and 17 more; n10: its process has exited. It was a member of orders")
	if about := fx.state.Problems[0].About; len(about) != 21 || len(fx.state.Events[0].About) != 21 {
		t.Errorf("the problem is about %d objects, want 20 nodes and their group", len(about))
	}
	for _, n := range fx.nodes[10:30] {
		n.problem = reason.Reason{}
	}
	fx.after(time.Second)
	expect(t, "events when they are back", fx.events(), "info: 20 nodes respond again: n10, n11, n12 and 17 more")
}

// The event log is bounded, and its sequence numbers show a reader how many events it has missed.
func TestEventsAreBounded(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2", "db3")
	for i := range maxEvents {
		fx.node("db3").problem = []reason.Reason{{}, ProcessExited}[i%2]
		fx.after(time.Second)
	}
	fx.node("db2").problem = ProcessExited
	fx.after(time.Second)
	e := fx.state.Events
	if len(e) != maxEvents || e[0].N != uint64(maxEvents)+1 || e[0].N-e[len(e)-1].N != maxEvents-1 {
		t.Errorf("%d events, from %d to %d", len(e), e[len(e)-1].N, e[0].N)
	}
}
