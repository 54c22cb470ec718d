package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// startDirect starts a direct round, as the leader's driver would.
func (n *testNode) startDirect(round uint64) (request *wire.Raft, index uint64) {
	return n.out.Heartbeats.StartRound(n.cluster.now, time.Second, round)
}

// The leader's driver confirms a read with the response of one voter, and neither side needs its engine.
func TestDirectRound(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.read("first") // the engine runs a full round to find the fastest voter
	c.settle()
	request, before := l.startDirect(1)
	if request == nil {
		t.Fatal("no direct round is possible after a full round")
	}
	l.eng.Submit(c.now, &Call{Count: 1, Payload: []byte("x"), Host: "x"})
	l.flush()
	c.settle()
	if _, after := l.startDirect(2); after <= before || after != l.applied {
		t.Errorf("read index = %d after the command and %d before it, want %d after it", after, before, l.applied)
	}

	voter := c.byPeer(l.out.Heartbeats.DirectPeer())
	arrived, err := wire.Decode(wire.Append(nil, request))
	if err != nil {
		t.Fatal(err)
	}
	response, later := voter.out.Heartbeats.Handle(l.peer, arrived.(*wire.Raft))
	if response == nil || !later {
		t.Fatalf("voter's response = %v, want a response with deferred delivery", response)
	}
	if !IsDirectResponse(response) || IsDirectResponse(request) {
		t.Error("IsDirectResponse does not distinguish the response from the request")
	}
	if !l.out.Heartbeats.Confirms(request, response) {
		t.Error("the response does not confirm the round")
	}
	if other, _ := l.startDirect(2); l.out.Heartbeats.Confirms(other, response) {
		t.Error("the response confirms another round")
	}
	if voter.out.Heartbeats.Confirms(request, response) {
		t.Error("the response confirms the round on a follower")
	}
	next := l.out.Heartbeats
	next.term++
	if next.Confirms(request, response) {
		t.Error("the response confirms the round in a later term")
	}
	// A voter whose engine has to handle the heartbeat responds through raft.
	third, _ := l.startDirect(3)
	voter.eng.Receive(c.now, l.peer, third)
	c.onMessage = func(m wire.Message) {
		if x, ok := m.(*wire.Raft); ok && IsDirectResponse(x) {
			response = x
		}
	}
	voter.flush()
	c.settle()
	if !l.out.Heartbeats.Confirms(third, response) {
		t.Error("raft's response does not confirm the round")
	}
}

// Direct rounds are disabled on followers, before the fastest voter is known, and when a quorum needs more than one
// response.
func TestDirectRoundPreconditions(t *testing.T) {
	t.Parallel()
	for _, members := range []int{1, 2, 3, 4, 5} {
		c := newCluster()
		var names []string
		for i := range members {
			names = append(names, fmt.Sprint(i))
		}
		c.formGroup(names...)
		l := c.leader()
		l.read("first")
		c.settle()
		voters := len(l.eng.conf.Voters)
		if request, _ := l.startDirect(1); (request != nil) != (voters == 2 || voters == 3) {
			t.Errorf("%d voters: unexpected request %v", voters, request)
		}
		for _, f := range c.followers() {
			if request, _ := f.startDirect(1); request != nil {
				t.Error("a follower started a direct round")
			}
		}
		if members != 3 {
			continue
		}
		if request, _ := l.out.Heartbeats.StartRound(c.now+fullRoundInterval, time.Second, 1); request != nil {
			t.Error("a direct round started although a full round is due")
		}
		l.eng.Read(c.now, &Read{Host: "unanswered", DirectTimedOut: true})
		l.flush()
		if request, _ := l.startDirect(1); request != nil {
			t.Error("a direct round went to a voter that had not responded")
		}
		c.settle()
		if request, _ := l.startDirect(1); request == nil {
			t.Error("no direct round is possible after a full round")
		}
	}
}

// On a slow link the engine handles all reads, because its rounds fall back to the other voters.
func TestNoDirectRoundOnSlowLink(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.read("first")
	l.flush()
	c.now += 10 * time.Millisecond // network delay
	c.settle()
	if request, _ := l.out.Heartbeats.StartRound(c.now, 10*time.Millisecond, 1); request != nil {
		t.Error("a direct round started although the latency equals the timeout")
	}
	if request, _ := l.out.Heartbeats.StartRound(c.now, 100*time.Millisecond, 1); request == nil {
		t.Error("no direct round started although the timeout is long enough")
	}
}

// A direct round carries no commit index, so a voter that has just started must not derive its catch-up index from it.
func TestStartingVoterIgnoresDirectRound(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.read("first")
	c.settle()
	voter := c.byPeer(l.out.Heartbeats.DirectPeer())
	voter.eng.catchUpIndex = 0 // as after a restart
	c.onMessage = func(m wire.Message) {
		if x, ok := m.(*wire.Raft); ok && IsDirectResponse(x) {
			t.Error("the voter responded")
		}
	}
	request, _ := l.startDirect(1)
	voter.eng.Receive(c.now, l.peer, request)
	voter.flush()
	if voter.eng.catchUpIndex != 0 {
		t.Errorf("catchUpIndex = %d, want 0", voter.eng.catchUpIndex)
	}
	c.advance(time.Second)
	if got, want := voter.eng.catchUpIndex, l.eng.commitIndex; got != want {
		t.Errorf("catchUpIndex after a heartbeat = %d, want %d", got, want)
	}
}

// directChecks test the safety conditions of direct rounds. Each check is paired with the bug that it must catch.
var directChecks = []struct {
	name  string
	check func(*testing.T, *cluster) (violated bool)
	bugs  InjectedBugs
}{
	{"four voters", allowsDirectWithFourVoters, InjectedBugs{DirectWithFourVoters: true}},
	{"before the first commit of a term", allowsDirectBeforeFirstCommit, InjectedBugs{UngatedDirect: true}},
	{"after a change of history", readsTooEarlyAfterMerge, InjectedBugs{DirectWithoutOffset: true}},
}

func TestDirectRoundSafety(t *testing.T) {
	t.Parallel()
	for _, x := range directChecks {
		t.Run(x.name, func(t *testing.T) {
			if x.check(t, newCluster()) {
				t.Error("a direct round can return a stale read")
			}
			c := newCluster()
			c.configure = func(cfg *Config) { cfg.Bugs = x.bugs }
			if !x.check(t, c) {
				t.Error("the injected bug was not caught")
			}
		})
	}
}

// allowsDirect reports whether the driver may start a direct round, however long ago the engine ran its last one.
func (n *testNode) allowsDirect() bool {
	request, _ := n.out.Heartbeats.StartRound(0, time.Hour, 1)
	return request != nil
}

// stepUntil delivers messages one by one until cond holds, and advances time while there are none.
func (c *cluster) stepUntil(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for end := c.now + time.Minute; !cond(); {
		if c.deliver() {
			continue
		}
		c.now += testTick
		if c.now > end {
			t.Fatalf("timed out waiting for %s", what)
		}
		for _, n := range c.nodes {
			n.eng.Tick(c.now)
			n.flush()
		}
	}
}

// transfer requests a leadership transfer to n.
func (n *testNode) transfer() {
	n.eng.HandleRequest(n.cluster.now, &Request{Kind: RequestTransfer, Peer: n.peer})
	n.flush()
}

// allowsDirectWithFourVoters reports whether a leader with four voters allows direct rounds.
//
// A group has four voters while it grows from three to five. The leader and one voter are not a quorum then.
func allowsDirectWithFourVoters(t *testing.T, c *cluster) bool {
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.read("first")
	c.settle()
	for _, name := range []string{"d", "e"} {
		n := c.start(name, nil)
		for _, other := range c.nodes[:len(c.nodes)-1] {
			c.bond(n, other)
		}
	}
	c.stepUntil(t, "four voters", func() bool { return len(l.eng.conf.Voters) == 4 })
	return l.allowsDirect()
}

// allowsDirectBeforeFirstCommit reports whether a leader allows direct rounds before it has committed in its term.
//
// A reelected leader still knows the fastest voter, but not the commit index of its predecessor.
func allowsDirectBeforeFirstCommit(t *testing.T, c *cluster) bool {
	c.formGroup("a", "b", "c")
	l, other := c.leader(), c.followers()[0]
	l.read("first")
	c.settle()
	other.transfer()
	c.stepUntil(t, "another leader", func() bool { return c.leader() == other && len(c.queue) == 0 })
	l.transfer()
	c.stepUntil(t, "the first leader", l.eng.isLeader)
	if l.eng.leader.ownTermCommitted() {
		t.Fatal("the leader has already committed in its term")
	}
	return l.allowsDirect()
}

// readsTooEarlyAfterMerge reports whether a direct read can miss a command after a merge.
//
// The driver's raft indices keep growing across a merge. A read index without that offset lets a read run before the
// latest command is applied.
func readsTooEarlyAfterMerge(t *testing.T, c *cluster) bool {
	winner, loser := c.start("a", nil), c.start("b", nil)
	c.stepUntil(t, "two histories", func() bool { return winner.status.Online && loser.status.Online })
	winner.submit("x", 1, false)
	c.advance(time.Second)
	c.bondAll()
	c.stepUntil(t, "the merge", func() bool { return c.converged(2) && loser.eng.isVoter() && len(c.queue) == 0 })
	loser.transfer()
	c.stepUntil(t, "the transfer", func() bool { return c.leader() == loser && len(c.queue) == 0 })
	loser.submit("y", 1, false)
	loser.read("first")
	c.settle()
	request, index := loser.startDirect(1)
	if request == nil || loser.eng.offset == 0 {
		t.Fatalf("request = %v, offset = %d; want both to be nonzero", request, loser.eng.offset)
	}
	return index != loser.applied
}
