package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Each fault is reported with its cause and with advice, once its grace period has passed.
func TestProblems(t *testing.T) {
	t.Parallel()
	stream, function := id.Of("prices"), id.Of("resize")
	for name, x := range map[string]struct {
		fault  func(fx *fixture)
		passes time.Duration // how long the fault may last without being a problem
		want   string        // level: text; why
		todo   string        // a part of the advice
	}{
		"quorum loss": {func(fx *fixture) {
			timeout := reason.New(status.CodeUnreachable, "timed out after 2s")
			fx.node("db2").problem, fx.node("db3").problem = timeout, timeout
			g := &fx.node("db1").Groups[0]
			g.Role, g.Online, g.Leader = "follower", false, id.PeerID{}
			g.Reason = "no quorum: 1 of 3 voters reachable, 2 needed; the group continues when enough voters return; if they are permanently lost, call Recover"
			g.Code = status.CodeQuorumLost
		}, 0, "error: orders is offline; no quorum", "mosaik store recover"},
		"a member has failed": {func(fx *fixture) {
			fx.node("db2").Groups[0].Failed = "groups: the state machine panicked at command 7: oops"
			fx.node("db2").Groups[0].Code = status.CodeStateMachineFailed
		}, 0, "error: db2 has failed in orders; groups: the state machine panicked at command 7", "Fix the state machine"},
		"a member cannot reach the leader": {func(fx *fixture) {
			g := &fx.node("db2").Groups[0]
			g.Online, g.Reason = false, "the leader db1 is not reachable from this node; it leads 1 peer that this node can reach"
			g.Code = status.CodeLeaderUnreachable
		}, 2 * time.Second, "warn: db2 is offline in orders; the leader db1 is not reachable", "mosaik doctor market"},
		"a member lags": {func(fx *fixture) {
			fx.node("db1").Groups[0].Applied, fx.node("db3").Groups[0].Applied = 5000, 5000
		}, 5 * time.Second, "warn: db2 is 5,000 commands behind in orders; the leader", "Check the CPU"},
		"a disk hangs": {func(fx *fixture) {
			fx.node("db1").Groups[0].Members[2].Stalled = testStart
		}, 0, "error: the disk of db3 is stalled; since 2030-01-02 15:00:00 UTC", "Check the disk"},
		"a member was restarted without the group": {func(fx *fixture) {
			fx.node("db3").Groups = nil
		}, 10 * time.Second, "warn: db3 has not joined orders; its program is running", "Group.RemoveMember"},
		"a member is gone": {func(fx *fixture) {
			fx.nodes = fx.nodes[:2]
		}, 5 * time.Second, "warn: db3 does not respond; it is not in the network. It was a member of orders", "Restart the member"},
		"clocks differ": {func(fx *fixture) {
			for _, n := range fx.nodes {
				n.Notes = []string{"the clock of peer db9 (0102030405) is 2m ahead of this node's"}
				n.NoteCodes = []status.Code{status.CodeClockSkew}
			}
		}, 2 * time.Second, "warn: the clocks of nodes differ; the clock of peer db9", "NTP"},
		"a node cannot reach another": {func(fx *fixture) {
			fx.node("db2").Peers = []status.Peer{{ID: peerID("db3"), Lost: testStart}}
		}, 2 * time.Second, "warn: db2 cannot reach db3; the connection has been down", "Firewalls"},
		"a firewall on the LAN": {func(fx *fixture) {
			fx.node("db2").Notes = []string{discovery.UnreachableStatus{Way: "lan", Addrs: []string{"/ip4/10.0.0.9/tcp/4001"}}.Problem()}
			fx.node("db2").NoteCodes = []status.Code{status.CodeLANPeerUnreachable}
		}, 2 * time.Second, "warn: db2 cannot reach a node on the LAN; a node of this network announces itself on the LAN, but 10.0.0.9:4001 does not respond", "firewall"},
		"a slow state machine": {func(fx *fixture) {
			fx.node("db2").Groups[0].Notes = []string{"the state machine has been applying command 7 for 12s"}
			fx.node("db2").Groups[0].NoteCodes = []status.Code{status.CodeStateMachineSlow}
		}, 2 * time.Second, "warn: the state machine of orders is slow on db2; the state machine has been applying", "Apply"},
		"a producer waits": {func(fx *fixture) {
			fx.node("db1").Streams = []status.Stream{{ID: stream, Name: "prices", Node: peerID("db1"), Producer: true, Reason: "no consumer is connected", Code: status.CodeNoConsumer}}
		}, 5 * time.Second, "warn: the producer of prices on db1 is blocked; no consumer is connected", "Start a consumer"},
		"a consumer blocks a producer": {func(fx *fixture) {
			fx.node("db1").Streams = []status.Stream{{ID: stream, Name: "prices", Node: peerID("db1"), Producer: true, Online: true, Reason: "blocked by the consumer on db2", Code: status.CodeBackpressure}}
		}, 5 * time.Second, "warn: the producer of prices on db1 is blocked; blocked by the consumer on db2", "KeepLatest"},
		"a consumer is rejected": {func(fx *fixture) {
			fx.node("db2").Streams = []status.Stream{{ID: stream, Name: "prices", Node: peerID("db2"), Online: true,
				Refused:      []string{"db1 (0102030405): refused by the peer: schema mismatch: int64, not string"},
				RefusedCodes: []status.Code{status.CodeSchemaMismatch}}}
		}, 5 * time.Second, "warn: the consumer of prices on db2 has no connection to db1 (0102030405); db1", "same version"},
		"a stream has no producer": {func(fx *fixture) {
			for _, n := range fx.nodes[1:] {
				n.Streams = []status.Stream{{ID: stream, Name: "prices", Node: n.ID, Online: true}}
			}
		}, 5 * time.Second, "warn: prices has no producer; its consumers on db2 and db3 receive no items", "Start a node that produces"},
		"a voter was removed": {func(fx *fixture) {
			fx.nodes = fx.nodes[:2]
			for _, n := range fx.nodes {
				g := &n.Groups[0]
				g.Members, g.Voters, g.VotersExpected = g.Members[:2], 2, 3
			}
		}, 10 * time.Second, "warn: orders has 2 of 3 expected voters; the next failure of a voter can stop the group; it needs 1 more member", "Start more members"},
		"calls wait": {func(fx *fixture) {
			fx.node("db1").Functions = []status.Function{{ID: function, Name: "resize", Node: peerID("db1"), Reason: "no node serves the function", Code: status.CodeNoHandler}}
		}, 2 * time.Second, "error: calls of resize by db1 are blocked; no node serves", "Start a node that serves the function"},
		"a function is busy": {func(fx *fixture) {
			fx.node("db1").Functions = []status.Function{{ID: function, Name: "resize", Node: peerID("db1"), Serves: true, Online: true, Running: 8, Waiting: 3}}
		}, 5 * time.Second, "warn: resize has 3 calls queued on db1; it has reached its concurrency limit of 8", "Concurrency"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture("db1", "db2", "db3")
			fx.after(0)
			x.fault(fx)
			fx.after(time.Second)
			find := func() *Problem {
				for i, p := range fx.problems() {
					if strings.HasPrefix(p, x.want) {
						return &fx.state.Problems[i]
					}
				}
				return nil
			}
			if x.passes > 0 {
				fx.after(x.passes)
				if find() != nil {
					t.Errorf("the fault is already a problem after %v", x.passes)
				}
				fx.after(3 * time.Second)
				fx.after(3 * time.Second)
			}
			p := find()
			if p == nil {
				t.Fatalf("problems are\n%s\nwant %s", strings.Join(fx.problems(), "\n"), x.want)
			}
			if !strings.Contains(p.Todo, x.todo) || strings.Contains(p.Todo, "{") || len(p.About) == 0 {
				t.Errorf("got the subjects %q and the advice %q", p.About, p.Todo)
			}
		})
	}
}

// An unresponsive node is one problem. Its broken subscriptions and calls are not reported separately.
func TestUnresponsiveNodeIsOneProblem(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2")
	fx.after(0)
	gone := fx.node("db2")
	gone.problem = ProcessExited
	cause := gone.Label() + ": connection lost"
	fx.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Online: true, Refused: []string{cause},
		Channels: []status.Channel{{Peer: peerID("db3")}}}}
	fx.node("db1").Functions = []status.Function{{ID: id.ID{8}, Name: "resize", Node: peerID("db1"), Online: true, Refusals: cause}}
	fx.after(time.Second)
	fx.after(time.Minute)
	expect(t, "problems", fx.problems(), "warn: db2 does not respond; its process has exited. It was a member of orders")
}

// The problem of a lost node names its roles. Its stream remains a problem after the node is forgotten, until there is
// another producer.
func TestProducerIsLost(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2")
	ticks, upper := id.Of("ticks"), id.Of("upper")
	pub, sub := fx.node("db2"), fx.node("db1")
	pub.Streams = []status.Stream{
		{ID: ticks, Name: "ticks", Node: pub.ID, Producer: true, Online: true},
		{ID: ticks, Name: "ticks", Node: pub.ID, Producer: true, Online: true},
	}
	pub.Functions = []status.Function{{ID: upper, Name: "upper", Node: pub.ID, Serves: true, Online: true}, {ID: id.ID{9}, Name: "called", Node: pub.ID, Online: true}}
	sub.Streams = []status.Stream{{ID: ticks, Name: "ticks", Node: sub.ID, Online: true, Channels: []status.Channel{{Peer: pub.ID}}}}
	fx.after(0)
	pub.problem = ProcessExited
	sub.Groups[0].Members, sub.Groups[0].Voters = sub.Groups[0].Members[:1], 1
	fx.after(time.Second)
	fx.after(time.Minute)
	const lost = "warn: db2 does not respond; its process has exited. It produced ticks. It served upper. It was a member of orders"
	expect(t, "problems while the consumer has a channel", fx.problems(), lost)
	expect(t, "about", fx.state.Problems[0].About, aboutNode(pub.ID), "streams/"+ticks.String(), "functions/"+upper.String())

	sub.Streams[0].Channels = nil
	fx.after(time.Second)
	fx.after(2 * shortGrace)
	const starved = "warn: ticks has no producer; its consumer on db1 receives no items"
	expect(t, "problems", fx.problems(), lost, starved)
	fx.nodes = fx.nodes[:1]
	fx.after(time.Hour)
	expect(t, "problems after the node is forgotten", fx.problems(), starved)

	sub.Streams = append(sub.Streams, status.Stream{ID: ticks, Name: "ticks", Node: sub.ID, Producer: true, Online: true})
	fx.after(2 * shortGrace)
	expect(t, "problems with another producer", fx.problems())
}

// A subscriber of "mosaik web" receives the reason for a missing producer directly, so the network has no problem.
func TestSubscriberWithoutProducerIsIgnored(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "vm/web")
	fx.asker = peerID("vm/web")
	fx.node("vm/web").Streams = []status.Stream{{ID: id.ID{7}, Name: "ticks", Node: fx.asker, Reason: "no producer is connected", Code: status.CodeNoProducer}}
	fx.after(0)
	fx.after(time.Minute)
	expect(t, "problems", fx.problems())
}

// A rejected ticket is one warning, although both ends report it. Only a node that has just started gets a grace period
// to obtain a ticket.
func TestTicketIsRejected(t *testing.T) {
	t.Parallel()
	for _, starting := range []bool{false, true} {
		fx := newFixture("db1", "db2")
		pub, sub := fx.node("db1"), fx.node("db2")
		const cause = "not allowed: tickets: no valid ticket: program differs"
		pub.Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: pub.ID, Producer: true, Online: true, Refused: []string{sub.Label() + ": rejected here: " + cause}}}
		sub.Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: sub.ID, Online: true, Refused: []string{pub.Label() + ": refused by the peer: " + cause}}}
		pub.Streams[0].RefusedCodes = []status.Code{status.CodeNotAllowed}
		sub.Streams[0].RefusedCodes = []status.Code{status.CodeNotAllowed}
		if starting {
			sub.Started = testStart
			fx.after(0)
			fx.after(shortGrace)
			expect(t, "problems while the consumer starts", fx.problems())
		}
		fx.after(shortGrace)
		expect(t, "problems", fx.problems(), "warn: the consumer of prices on db2 has no connection to "+pub.Label()+"; "+sub.Streams[0].Refused[0])
	}
}

// The node that serves the page observes each collection that a user views. It does not count as a member, neither
// while it is unlisted nor after it has closed the collection.
func TestPageObserverIsNotAMember(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2", "db3")
	page := status.Member{ID: peerID("page"), Preference: "Observer", Reachable: true}
	program := status.Member{ID: peerID("db4"), Name: "db4", Preference: "Observer"}
	fx.nodes = append(fx.nodes, &testNode{ID: program.ID, Name: program.Name})
	for _, n := range fx.nodes[:3] {
		n.Groups[0].Members = append(n.Groups[0].Members, page, program)
	}
	for range 20 {
		fx.after(time.Second)
	}
	expect(t, "problems", fx.problems())
	if members := fx.state.Groups[0].Members; len(members) != 3 {
		t.Errorf("the group has %d members, want 3: %+v", len(members), members)
	}
	fx.nodes[3].problem = ProcessExited // The collection may have been open on this node.
	if members := fx.after(time.Second).Groups[0].Members; len(members) != 4 {
		t.Errorf("with an observer that does not respond the group has %d members, want 4: %+v", len(members), members)
	}
}

// A partition into two halves is one problem, although each node cannot reach half of the others.
func TestPartitionIsOneProblem(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprintf("n%02d", i))
	}
	fx := newFixture(names...)
	for i, n := range fx.nodes {
		for j, other := range fx.nodes {
			if i < 10 != (j < 10) {
				n.Peers = append(n.Peers, status.Peer{ID: other.ID, Lost: testStart})
			}
		}
	}
	fx.after(0)
	fx.after(2 * shortGrace)
	expect(t, "problems", fx.problems(), "warn: 20 nodes are unreachable for other nodes: n00, n01, n02 and 17 more; "+
		"n00: the connection has been down since 2030-01-02 15:00:00 UTC")
}

// A transient condition in a single response is not a problem, however long the poll interval is.
func TestTransientFaultNeedsTwoResponses(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2", "db3")
	fx.every = idleInterval
	fx.after(0)
	g := &fx.node("db2").Groups[0]
	last := func(d time.Duration) {
		for ; d > 0; d -= time.Second {
			fx.after(time.Second)
		}
	}
	g.Online, g.Reason = false, "joining: waiting for the leader"
	last(idleInterval)
	if len(fx.state.Problems) > 0 {
		t.Errorf("problems after one response with the fault: %q", fx.problems())
	}
	g.Online = true
	last(idleInterval)
	g.Online = false
	last(3 * idleInterval)
	if len(fx.state.Problems) != 1 {
		t.Errorf("problems after three responses with the fault: %q", fx.problems())
	}
}

// A stream is a problem only while it drops items.
func TestDroppedItemsAreReported(t *testing.T) {
	t.Parallel()
	fx := newFixture("db1", "db2")
	for range 3 {
		fx.node("db1").Streams = []status.Stream{{ID: id.ID{7}, Name: "prices", Node: peerID("db1"), Producer: true, Online: true, Dropped: 12 * uint64(fx.at.Sub(testStart).Seconds()),
			Channels: []status.Channel{{Peer: peerID("db2"), Dropped: 12 * uint64(fx.at.Sub(testStart).Seconds())}}}}
		fx.after(time.Second)
	}
	expect(t, "problems", fx.problems(), "warn: prices drops 12 items per second; db1 sends items faster than db2 can consume them")
	fx.after(time.Second)
	fx.after(10 * time.Second)
	expect(t, "problems later", fx.problems())
}

func TestAdviceHasRecoveryCommand(t *testing.T) {
	t.Parallel()
	g := status.Group{Name: "map visits", History: "h", Code: status.CodeQuorumLost, Members: []status.Member{{Name: "db1", Answered: true, Role: "follower"}}}
	s := &State{Groups: []Group{{Group: g}}}
	s.Name = "market"
	if got := newView(s, nil).offline(&s.Groups[0]).Todo; !strings.HasSuffix(got, "\n    mosaik recover market 'map visits'") {
		t.Errorf("the advice lacks the command: %s", got)
	}
}

// The advice covers all groups, so building it for each group would take quadratic time.
func TestAdviceIsBuiltOnce(t *testing.T) {
	v := newView(&State{Groups: []Group{{Name: "visits", Code: status.CodeQuorumLost}}}, nil)
	var f finding
	if n := testing.AllocsPerRun(100, func() { v.setCause(&f, status.CodeQuorumLost, "") }); n > 0 {
		t.Errorf("repeated advice takes %v allocations", n)
	}
}
