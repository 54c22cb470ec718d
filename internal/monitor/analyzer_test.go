package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// The process of a leader ends: the state has that at once, then who leads instead and why, and at the end that all is well.
func TestLeaderIsLost(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2", "db3")
	s.after(0)
	expect(t, "events at the beginning", s.events(), "info: 3 nodes in the network when this page began to watch it")
	expect(t, "problems at the beginning", s.problems())

	s.node("db1").silent = ProcessEnded
	for _, name := range []string{"db2", "db3"} {
		g := &s.node(name).Groups[0]
		g.Online, g.Leader, g.Reason = false, id.PeerID{}, "no leader: an election is in progress among 2 of 3 voters"
	}
	s.after(100 * time.Millisecond)
	offline := "warn: orders takes no commands; no leader: an election is in progress among 2 of 3 voters"
	expect(t, "events after the loss", s.events(), "warn: db1 does not answer; its process has ended. It was a member of orders", offline)
	if urgent := s.core.Urgent(s.state); len(urgent) != 2 {
		t.Errorf("%d nodes are to be asked at once, want the 2 that elect", len(urgent))
	}

	s.elect("db2")
	s.after(time.Second)
	expect(t, "events after the election", s.events(),
		"info: db2 leads orders now; db1, which led before, does not answer: its process has ended", "info: orders takes commands again")
	expect(t, "problems after the election", s.problems(),
		"warn: db1 does not answer; its process has ended. It was a member of orders. Without it orders will stop if one more voter fails")

	s.node("db1").silent, s.node("db1").Started = "", s.at
	s.elect("db2")
	s.after(time.Second)
	expect(t, "events after the restart", s.events(), "info: db1 was restarted", "info: db1 answers again")
	expect(t, "problems after the restart", s.problems())
}

// Processes of one program on one machine have the same name. One that ends is missed, until another takes its place.
func TestNodesOfOneName(t *testing.T) {
	t.Parallel()
	s := newScene("a", "b", "c")
	for i, n := range s.nodes {
		n.Name, n.Started = "vm/shop", began.Add(time.Duration(i)*time.Millisecond)
	}
	s.after(time.Second)
	s.events()
	lost := s.nodes[0]
	lost.silent = ProcessEnded
	for _, n := range s.nodes[1:] {
		n.Groups[0].Members = n.Groups[0].Members[1:] // the group continues without it
		n.Groups[0].Leader = peerID("b")
	}
	s.after(time.Second)
	s.events()
	s.after(time.Minute)
	expect(t, "events", s.events())
	expect(t, "problems", s.problems(), "warn: "+lost.Label()+" does not answer; its process has ended. It was a member of orders")

	s.nodes = append(s.nodes, &actor{Node: status.Node{ID: peerID("d"), Name: "vm/shop", Started: s.at}})
	s.after(time.Second)
	expect(t, "events after the next start", s.events(), "info: "+s.nodes[3].Label()+" joined")
	expect(t, "problems after the next start", s.problems())
}

// A lost node comes before what has waited for a long time.
func TestOrderOfProblems(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2")
	s.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Producer: true, Reason: "no consumer is connected"}}
	s.after(0)
	s.after(time.Minute)
	s.node("db2").silent = ProcessEnded
	s.after(time.Second)
	expect(t, "problems", s.problems(), "warn: db2 does not answer; its process has ended. It was a member of orders", "warn: the producer of prices on db1 waits; no consumer is connected")
}

// A leader that hands over is asked again before an event says why another one leads.
func TestLeaderHandsOver(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2", "db3")
	s.after(0)
	s.events()
	s.elect("db3")
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db3 leads orders now; db1, which led before, runs: it handed the lead over, or its heartbeats came too late")

	s.nodes = s.nodes[1:] // db1 closes
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db1 left; closed in order")
	s.nodes = s.nodes[:1] // and the leader, too
	s.elect("db2")
	s.after(time.Second)
	expect(t, "events", s.events(), "info: db3 left; closed in order", "info: db2 leads orders now; db3, which led before, has left")
}

func TestRates(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2")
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
			t.Errorf("after %d s: %v commands a second", second, g.Rate)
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
		n.Groups[0].Applied = 5 // a restart in memory
	}
	if s.after(time.Second); s.state.Groups[0].Rate != 0 {
		t.Errorf("after a restart: %v commands a second", s.state.Groups[0].Rate)
	}
	s.nodes = nil
	if s.after(time.Second); len(s.core.meters.all) != 0 {
		t.Errorf("%d meters are left of nodes that are gone", len(s.core.meters.all))
	}
}

// Members are compared at one moment, though they were asked at different ones.
func TestBehind(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		leader, member uint64
		before         time.Duration // the member was asked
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

// What happens to many nodes at once is one event and one problem.
func TestManyNodes(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf("n%02d", i))
	}
	s := newScene(names...)
	s.after(0)
	s.events()
	for _, n := range s.nodes[10:30] {
		n.silent = ProcessEnded
	}
	s.after(time.Second)
	expect(t, "events", s.events(), "warn: 20 nodes do not answer: n10, n11, n12 and 17 more; n10: its process has ended. It was a member of orders")
	expect(t, "problems", s.problems(), "warn: 20 nodes do not answer: n10, n11, n12 and 17 more; n10: its process has ended. It was a member of orders")
	if about := s.state.Problems[0].About; len(about) != 21 || len(s.state.Events[0].About) != 21 {
		t.Errorf("it is about %d things, want 20 nodes and their group", len(about))
	}
	for _, n := range s.nodes[10:30] {
		n.silent = ""
	}
	s.after(time.Second)
	expect(t, "events when they are back", s.events(), "info: 20 nodes answer again: n10, n11, n12 and 17 more")
}

// The timeline is bounded, and its numbers tell a reader what it has missed.
func TestEventsAreBounded(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2", "db3")
	for i := range eventsMost {
		s.node("db3").silent = []string{"", ProcessEnded}[i%2]
		s.after(time.Second)
	}
	s.node("db2").silent = ProcessEnded
	s.after(time.Second)
	e := s.state.Events
	if len(e) != eventsMost || e[0].N != uint64(eventsMost)+1 || e[0].N-e[len(e)-1].N != eventsMost-1 {
		t.Errorf("%d events, from %d to %d", len(e), e[len(e)-1].N, e[0].N)
	}
}

// Which groups are collections is what their members say. Names tell it only of members that say nothing yet.
func TestCollections(t *testing.T) {
	const commands = "{Type u64, Since u64, If []{Key binary(replica.Text)"
	for _, c := range []struct {
		name, typ  string
		said, want status.Collection
	}{
		{name: "stock", said: status.Collection{Kind: "map", Name: "stock", Elements: 3}, want: status.Collection{Kind: "map", Name: "stock", Elements: 3}},
		{name: "map stock", typ: commands, want: status.Collection{Kind: "map", Name: "stock"}},
		{name: "map of europe", typ: "i64"},
		{name: "map of europe"},
		{name: "orders", typ: commands},
	} {
		s := newScene("a")
		g := &s.nodes[0].Groups[0]
		g.Name, g.Type, g.Collection = c.name, c.typ, c.said
		if got := s.after(0).Groups[0].Collection; got != c.want {
			t.Errorf("the group %q of %q, which says %+v, is %+v, want %+v", c.name, c.typ, c.said, got, c.want)
		}
	}
}
