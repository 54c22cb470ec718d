package monitor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Each fault is told with its reason and what to do, when it has lasted long enough to be one.
func TestProblems(t *testing.T) {
	t.Parallel()
	stream, function := id.Of("prices"), id.Of("resize")
	for name, x := range map[string]struct {
		fault  func(s *scene)
		passes time.Duration // how long it may last without being a problem
		want   string        // level: text; why
		todo   string        // a part of it
	}{
		"no majority": {func(s *scene) {
			s.node("db2").silent, s.node("db3").silent = "no answer within 2s", "no answer within 2s"
			g := &s.node("db1").Groups[0]
			g.Role, g.Online, g.Leader = "follower", false, id.PeerID{}
			g.Reason = "no quorum: 1 of 3 voters reachable, 2 needed; the group continues when enough voters return; if they are permanently lost, call Recover"
		}, 0, "error: orders takes no commands; no majority", "mosaik group recover"},
		"a member has failed": {func(s *scene) {
			s.node("db2").Groups[0].Failed = "groups: the state machine panicked at command 7: oops"
		}, 0, "error: db2 has stopped in orders; groups: the state machine panicked at command 7", "Correct Apply"},
		"a member is cut off from the leader": {func(s *scene) {
			g := &s.node("db2").Groups[0]
			g.Online, g.Reason = false, "the leader db1 is not reachable from this node; it leads 1 peer that this node can reach"
		}, 2 * time.Second, "warn: db2 is offline in orders; the leader db1 is not reachable", "mosaik doctor market"},
		"a member lags": {func(s *scene) {
			s.node("db1").Groups[0].Applied, s.node("db3").Groups[0].Applied = 5000, 5000
		}, 5 * time.Second, "warn: db2 is 5,000 commands behind in orders; the leader", "Look at the processor"},
		"a disk hangs": {func(s *scene) {
			s.node("db1").Groups[0].Members[2].Stalled = began
		}, 0, "error: the disk of db3 confirms no writes; since 2030-01-02 15:00:00 UTC", "Look at the disk"},
		"a member was restarted without the group": {func(s *scene) {
			s.node("db3").Groups = nil
		}, 10 * time.Second, "warn: db3 has not joined orders; its program runs", "Group.RemoveMember"},
		"a member is gone": {func(s *scene) {
			s.nodes = s.nodes[:2]
		}, 5 * time.Second, "warn: db3, a member of orders, is gone; it is not in the network any more", "Start it again"},
		"clocks differ": {func(s *scene) {
			for _, n := range s.nodes {
				n.Notes = []string{"the clock of peer db9 (0102030405) is 2m ahead of this node's"}
			}
		}, 2 * time.Second, "warn: the clocks of nodes differ; the clock of peer db9", "NTP"},
		"a node cannot reach another": {func(s *scene) {
			s.node("db2").Peers = []status.Peer{{ID: peerID("db3"), Lost: began}}
		}, 2 * time.Second, "warn: db2 cannot reach db3; the connection broke", "Firewalls"},
		"a firewall on the LAN": {func(s *scene) {
			s.node("db2").Notes = []string{discovery.UnreachableStatus{Way: "lan", Addrs: []string{"/ip4/10.0.0.9/tcp/4001"}}.Problem()}
		}, 2 * time.Second, "warn: db2 cannot reach a node on the LAN; a node of this network announces itself on the LAN, but 10.0.0.9:4001 does not respond", "firewall"},
		"a slow machine": {func(s *scene) {
			s.node("db2").Groups[0].Notes = []string{"the state machine has been applying command 7 for 12s"}
		}, 2 * time.Second, "warn: the state machine of orders is slow on db2; the state machine has been applying", "Apply"},
		"a producer waits": {func(s *scene) {
			s.node("db1").Streams = []status.Stream{{ID: stream, Name: "prices", Node: peerID("db1"), Producer: true, Reason: "no consumer is connected"}}
		}, 5 * time.Second, "warn: the producer of prices on db1 waits; no consumer is connected", "Start a consumer"},
		"a consumer is refused": {func(s *scene) {
			s.node("db2").Streams = []status.Stream{{ID: stream, Name: "prices", Node: peerID("db2"), Online: true,
				Refused: []string{"db1 (0102030405): refused by the peer: schema mismatch: int64, not string"}}}
		}, 5 * time.Second, "warn: the consumer of prices on db2 has no connection to db1 (0102030405); db1", "same version"},
		"a stream has no producer": {func(s *scene) {
			for _, n := range s.nodes[1:] {
				n.Streams = []status.Stream{{ID: stream, Name: "prices", Node: n.ID, Online: true}}
			}
		}, 5 * time.Second, "warn: prices has no producer; its consumers on db2 and db3 receive no items", "Start a node that produces"},
		"a voter was removed": {func(s *scene) {
			s.nodes = s.nodes[:2]
			for _, n := range s.nodes {
				g := &n.Groups[0]
				g.Members, g.Voters, g.VotersExpected = g.Members[:2], 2, 3
			}
		}, 10 * time.Second, "warn: orders has 2 of 3 expected voters; the next failure of a voter can stop the group", "Start 1 more member"},
		"calls wait": {func(s *scene) {
			s.node("db1").Functions = []status.Function{{ID: function, Name: "resize", Node: peerID("db1"), Reason: "no node serves the function"}}
		}, 2 * time.Second, "error: calls of resize by db1 wait; no node serves", "Start a node that serves it"},
		"a function is busy": {func(s *scene) {
			s.node("db1").Functions = []status.Function{{ID: function, Name: "resize", Node: peerID("db1"), Serves: true, Online: true, Running: 8, Waiting: 3}}
		}, 5 * time.Second, "warn: 3 calls of resize wait on db1; it runs as many as it may: 8", "Concurrency"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newScene("db1", "db2", "db3")
			s.after(0)
			x.fault(s)
			s.after(time.Second)
			find := func() *Problem {
				for i, p := range s.problems() {
					if strings.HasPrefix(p, x.want) {
						return &s.state.Problems[i]
					}
				}
				return nil
			}
			if x.passes > 0 {
				if s.after(x.passes); find() != nil {
					t.Errorf("after %v it is a problem already", x.passes)
				}
				s.after(3 * time.Second)
				s.after(3 * time.Second)
			}
			p := find()
			if p == nil {
				t.Fatalf("problems are\n%s\nwant %s", strings.Join(s.problems(), "\n"), x.want)
			}
			if !strings.Contains(p.Todo, x.todo) || strings.Contains(p.Todo, "{") || len(p.About) == 0 {
				t.Errorf("about %q, to do: %s", p.About, p.Todo)
			}
		})
	}
}

// A node that does not answer is one problem, and none of those that it was connected to.
func TestSilentNodeIsOneProblem(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2")
	s.after(0)
	gone := s.node("db2")
	gone.silent = ProcessEnded
	why := gone.Label() + ": connection lost"
	s.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Online: true, Refused: []string{why},
		Channels: []status.Channel{{Peer: peerID("db3")}}}}
	s.node("db1").Functions = []status.Function{{ID: id.ID{8}, Name: "resize", Node: peerID("db1"), Online: true, Refusals: why}}
	s.after(time.Second)
	s.after(time.Minute)
	expect(t, "problems", s.problems(), "warn: db2 does not answer; its process has ended. It was a member of orders")
}

// The problem of a lost node names what it did. Its stream stays a problem after the node is forgotten, until there is
// another producer.
func TestProducerIsLost(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2")
	ticks, upper := id.Of("ticks"), id.Of("upper")
	pub, sub := s.node("db2"), s.node("db1")
	pub.Streams = []status.Stream{
		{ID: ticks, Name: "ticks", Node: pub.ID, Producer: true, Online: true},
		{ID: ticks, Name: "ticks", Node: pub.ID, Producer: true, Online: true},
	}
	pub.Functions = []status.Function{{ID: upper, Name: "upper", Node: pub.ID, Serves: true, Online: true}, {ID: id.ID{9}, Name: "called", Node: pub.ID, Online: true}}
	sub.Streams = []status.Stream{{ID: ticks, Name: "ticks", Node: sub.ID, Online: true, Channels: []status.Channel{{Peer: pub.ID}}}}
	s.after(0)
	pub.silent = ProcessEnded
	sub.Groups[0].Members, sub.Groups[0].Voters = sub.Groups[0].Members[:1], 1
	s.after(time.Second)
	s.after(time.Minute)
	const lost = "warn: db2 does not answer; its process has ended. It produced ticks. It served upper. It was a member of orders"
	expect(t, "problems while the consumer has a channel", s.problems(), lost)
	expect(t, "about", s.state.Problems[0].About, aboutNode(pub.ID), "streams/"+ticks.String(), "functions/"+upper.String())

	sub.Streams[0].Channels = nil
	s.after(time.Second)
	s.after(2 * briefly)
	const starved = "warn: ticks has no producer; its consumer on db1 receives no items"
	expect(t, "problems", s.problems(), lost, starved)
	s.nodes = s.nodes[:1]
	s.after(time.Hour)
	expect(t, "problems after the node is forgotten", s.problems(), starved)

	sub.Streams = append(sub.Streams, status.Stream{ID: ticks, Name: "ticks", Node: sub.ID, Producer: true, Online: true})
	s.after(2 * briefly)
	expect(t, "problems with another producer", s.problems())
}

// A client of "mosaik web" that follows a stream without a producer gets the reason itself. It is no problem of the network.
func TestFollowerIsNoProblem(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "vm/web")
	s.asker = peerID("vm/web")
	s.node("vm/web").Streams = []status.Stream{{ID: id.ID{7}, Name: "ticks", Node: s.asker, Reason: "no producer is connected"}}
	s.after(0)
	s.after(time.Minute)
	expect(t, "problems", s.problems())
}

// A rejected ticket is one warning, though both ends report it. Only a node that has just started has time to get a ticket.
func TestTicketIsRejected(t *testing.T) {
	t.Parallel()
	for _, starting := range []bool{false, true} {
		s := newScene("db1", "db2")
		pub, sub := s.node("db1"), s.node("db2")
		const why = "not allowed: tickets: no valid ticket: program differs"
		pub.Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: pub.ID, Producer: true, Online: true, Refused: []string{sub.Label() + ": refused here: " + why}}}
		sub.Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: sub.ID, Online: true, Refused: []string{pub.Label() + ": refused by the peer: " + why}}}
		if starting {
			sub.Started = began
			s.after(0)
			s.after(briefly)
			expect(t, "problems while the consumer starts", s.problems())
		}
		s.after(briefly)
		expect(t, "problems", s.problems(), "warn: the consumer of prices on db2 has no connection to "+pub.Label()+"; "+sub.Streams[0].Refused[0])
	}
}

// The node of a page has a copy of each collection that is looked at. It is no member that anything depends on: neither
// while no node lists it, nor when it runs on and has closed the collection.
func TestPageIsNoMember(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2", "db3")
	page := status.Member{ID: peerID("page"), Preference: "Observer", Reachable: true}
	program := status.Member{ID: peerID("db4"), Name: "db4", Preference: "Observer"}
	s.nodes = append(s.nodes, &actor{Node: status.Node{ID: program.ID, Name: program.Name}})
	for _, n := range s.nodes[:3] {
		n.Groups[0].Members = append(n.Groups[0].Members, page, program)
	}
	for range 20 {
		s.after(time.Second)
	}
	expect(t, "problems", s.problems())
	if members := s.state.Groups[0].Members; len(members) != 3 {
		t.Errorf("the group has %d members, want 3: %+v", len(members), members)
	}
	s.nodes[3].silent = ProcessEnded // which may have had it open
	if members := s.after(time.Second).Groups[0].Members; len(members) != 4 {
		t.Errorf("with an observer that does not answer the group has %d members, want 4: %+v", len(members), members)
	}
}

// A firewall between two halves of a network is one problem, though each node cannot reach half of the others.
func TestHalvesAreOneProblem(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprintf("n%02d", i))
	}
	s := newScene(names...)
	for i, n := range s.nodes {
		for j, other := range s.nodes {
			if i < 10 != (j < 10) {
				n.Peers = append(n.Peers, status.Peer{ID: other.ID, Lost: began})
			}
		}
	}
	s.after(0)
	s.after(2 * briefly)
	expect(t, "problems", s.problems(), "warn: 20 nodes are out of reach for others: n00, n01, n02 and 17 more; "+
		"n00: the connection broke, and could not be made again since 2030-01-02 15:00:00 UTC")
}

// One answer does not make a problem of what passes by itself, however long it is until the next one.
func TestOneAnswerIsNoProblem(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2", "db3")
	s.every = restEvery
	s.after(0)
	g := &s.node("db2").Groups[0]
	last := func(d time.Duration) {
		for ; d > 0; d -= time.Second {
			s.after(time.Second)
		}
	}
	g.Online, g.Reason = false, "joining: waiting for the leader"
	if last(restEvery); len(s.state.Problems) > 0 {
		t.Errorf("after one answer that has it: %q", s.problems())
	}
	g.Online = true
	last(restEvery)
	g.Online = false
	if last(3 * restEvery); len(s.state.Problems) != 1 {
		t.Errorf("after three answers that have it: %q", s.problems())
	}
}

// A stream that drops items now is a problem, and one that did is none.
func TestDrops(t *testing.T) {
	t.Parallel()
	s := newScene("db1", "db2")
	for range 3 {
		s.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Producer: true, Online: true, Dropped: 12 * uint64(s.at.Sub(began).Seconds()),
			Channels: []status.Channel{{Peer: peerID("db2"), Dropped: 12 * uint64(s.at.Sub(began).Seconds())}}}}
		s.after(time.Second)
	}
	expect(t, "problems", s.problems(), "warn: prices drops 12 items a second; db2 take it more slowly than db1 sends it")
	s.after(time.Second)
	s.after(10 * time.Second)
	expect(t, "problems later", s.problems())
}

// The phrases by which advice is found are in the code of the packages that say them.
func TestPhrases(t *testing.T) {
	t.Parallel()
	const root = "../.."
	var code strings.Builder
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (path == root+"/web" || path == root+"/bench" || path == root+"/cmd" || path == root+"/examples"):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		code.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	all := strings.ReplaceAll(code.String(), "\" +\n\t\t\t\"", "") // texts that go over two lines
	made := map[string]string{                                     // from parts, or by the operating system
		"no consumer is connected": `"no " + others + " is connected"`, "no producer is connected": `"no " + others + " is connected"`,
		"no space left": "", "input/output error": "",
	}
	check := func(phrase string) {
		part, ok := made[phrase]
		if !ok {
			part = phrase
		}
		if !strings.Contains(all, part) {
			t.Errorf("no package says %q", phrase)
		}
	}
	for _, list := range [][]advice{reasons, streamAdvice, functionAdvice} {
		for _, a := range list {
			check(a.phrase)
		}
	}
	for _, list := range [][]remark{nodeRemarks, groupRemarks} {
		for _, r := range list {
			check(r.phrase)
		}
	}
}
