package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// asks has the driver of a leader ask for a direct round.
func (n *testNode) asks(round uint64) (question *wire.Raft, index uint64) {
	return n.out.Heartbeats.StartRound(n.cluster.now, time.Second, round)
}

// A leader's driver confirms a read by the answer of one voter, which needs no engine either.
func TestDirectRound(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.form("a", "b", "c")
	l := c.leader()
	l.read("first") // the engine asks all, and sees who is quick
	c.settle()
	question, before := l.asks(1)
	if question == nil {
		t.Fatal("there can be no direct round after one of the engine")
	}
	l.eng.Submit(c.now, &Call{Count: 1, Payload: []byte("x"), Host: "x"})
	l.flush()
	c.settle()
	if _, after := l.asks(2); after <= before || after != l.applied {
		t.Errorf("reads are served at index %d, before the last command at %d; want %d after it", after, before, l.applied)
	}

	voter := c.at(l.out.Heartbeats.DirectPeer())
	arrived, err := wire.Decode(wire.Append(nil, question))
	if err != nil {
		t.Fatal(err)
	}
	answer, later := voter.out.Heartbeats.Handle(l.peer, arrived.(*wire.Raft))
	if answer == nil || !later {
		t.Fatalf("the voter answers %v", answer)
	}
	if !IsDirectResponse(answer) || IsDirectResponse(question) {
		t.Error("an answer is not told from other messages")
	}
	if !l.out.Heartbeats.Confirms(question, answer) {
		t.Error("the answer does not confirm the round")
	}
	if other, _ := l.asks(2); l.out.Heartbeats.Confirms(other, answer) {
		t.Error("the answer confirms another round")
	}
	if voter.out.Heartbeats.Confirms(question, answer) {
		t.Error("the answer confirms the round on a follower")
	}
	next := l.out.Heartbeats
	next.term++
	if next.Confirms(question, answer) {
		t.Error("the answer confirms the round in a later term")
	}
	// A voter of an earlier release, or one whose engine has to see the question, answers by the library.
	third, _ := l.asks(3)
	voter.eng.Receive(c.now, l.peer, third)
	c.watch = func(m wire.Message) {
		if x, is := m.(*wire.Raft); is && IsDirectResponse(x) {
			answer = x
		}
	}
	voter.flush()
	c.settle()
	if !l.out.Heartbeats.Confirms(third, answer) {
		t.Error("the library's answer does not confirm the round")
	}
}

// The engine has to see reads when it does not lead, does not know who is quick, or would need more than one answer.
func TestNoDirectRound(t *testing.T) {
	t.Parallel()
	for _, members := range []int{1, 2, 3, 4, 5} {
		c := newCluster()
		var names []string
		for i := range members {
			names = append(names, fmt.Sprint(i))
		}
		c.form(names...)
		l := c.leader()
		l.read("first")
		c.settle()
		voters := len(l.eng.conf.Voters)
		if question, _ := l.asks(1); (question != nil) != (voters == 2 || voters == 3) {
			t.Errorf("%d voters: the question is %v", voters, question)
		}
		for _, f := range c.followers() {
			if question, _ := f.asks(1); question != nil {
				t.Error("a follower asks")
			}
		}
		if members != 3 {
			continue
		}
		if question, _ := l.out.Heartbeats.StartRound(c.now+confirmCompare, time.Second, 1); question != nil {
			t.Error("the engine never sees again who is quick")
		}
		l.eng.Read(c.now, &Read{Host: "unanswered", Unanswered: true})
		l.flush()
		if question, _ := l.asks(1); question != nil {
			t.Error("a voter is asked again that has not answered")
		}
		c.settle()
		if question, _ := l.asks(1); question == nil {
			t.Error("no voter is asked after a round of the engine")
		}
	}
}

// Where answers take long the engine sees all reads: its rounds ask the other voters, too, when one is late.
func TestDirectRoundsTakeNoLongAnswers(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.form("a", "b", "c")
	l := c.leader()
	l.read("first")
	l.flush()
	c.now += 10 * time.Millisecond // on the way
	c.settle()
	if question, _ := l.out.Heartbeats.StartRound(c.now, 10*time.Millisecond, 1); question != nil {
		t.Error("a voter is asked that needs 10 ms for an answer")
	}
	if question, _ := l.out.Heartbeats.StartRound(c.now, 100*time.Millisecond, 1); question == nil {
		t.Error("no voter is asked although there is time for an answer")
	}
}

// A direct round does not name what is committed, so a voter that has just started does not learn from it how far the log
// reaches.
func TestDirectRoundOfAStartingVoter(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.form("a", "b", "c")
	l := c.leader()
	l.read("first")
	c.settle()
	voter := c.at(l.out.Heartbeats.DirectPeer())
	voter.eng.target = 0 // as after a restart
	c.watch = func(m wire.Message) {
		if x, is := m.(*wire.Raft); is && IsDirectResponse(x) {
			t.Error("the voter answers")
		}
	}
	question, _ := l.asks(1)
	voter.eng.Receive(c.now, l.peer, question)
	voter.flush()
	if voter.eng.target != 0 {
		t.Errorf("the voter takes the log to be committed up to %d", voter.eng.target)
	}
	c.pass(time.Second)
	if got, want := voter.eng.target, l.eng.commits; got != want {
		t.Errorf("after a heartbeat the voter takes the log to be committed up to %d, want %d", got, want)
	}
}

// directChecks test the conditions for the safety of direct rounds. Each comes with the bug that it has to catch.
var directChecks = []struct {
	name  string
	check func(*testing.T, *cluster) (violated bool)
	flaw  InjectedBugs
}{
	{"four voters", asksOneOfFour, InjectedBugs{DirectWithFourVoters: true}},
	{"before the first commit of a term", asksBeforeFirstCommit, InjectedBugs{UngatedDirect: true}},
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
			c.tune = func(cfg *Config) { cfg.Bugs = x.flaw }
			if !x.check(t, c) {
				t.Error("the injected bug was not caught")
			}
		})
	}
}

// allowsDirect reports whether the driver may start a direct round, however long ago the engine ran its last one.
func (n *testNode) allowsDirect() bool {
	question, _ := n.out.Heartbeats.StartRound(0, time.Hour, 1)
	return question != nil
}

// stepUntil delivers messages one by one until cond holds, and lets time pass while there are none.
func (c *cluster) stepUntil(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for end := c.now + time.Minute; !cond(); {
		if c.deliver() {
			continue
		}
		if c.now += testTick; c.now > end {
			t.Fatalf("timed out waiting for %s", what)
		}
		for _, n := range c.nodes {
			n.eng.Tick(c.now)
			n.flush()
		}
	}
}

// transfer asks for n to become the leader.
func (n *testNode) transfer() {
	n.eng.HandleRequest(n.cluster.now, &Request{Kind: RequestTransfer, Peer: n.peer})
	n.flush()
}

// A group has four voters on its way from three to five. The leader and one voter are not a quorum then.
func asksOneOfFour(t *testing.T, c *cluster) bool {
	c.form("a", "b", "c")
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

// A member that leads again still knows a quick voter, but not what its predecessor has committed.
func asksBeforeFirstCommit(t *testing.T, c *cluster) bool {
	c.form("a", "b", "c")
	l, other := c.leader(), c.followers()[0]
	l.read("first")
	c.settle()
	other.transfer()
	c.stepUntil(t, "another leader", func() bool { return c.leader() == other && len(c.queue) == 0 })
	l.transfer()
	c.stepUntil(t, "the first leader", l.eng.isLeader)
	if l.eng.leading.ownTermCommitted() {
		t.Fatal("the leader has already committed in its term")
	}
	return l.allowsDirect()
}

// The raft indices that the driver sees continue over a merge. A read index without that offset lets a read run before
// the latest command is applied.
func readsTooEarlyAfterMerge(t *testing.T, c *cluster) bool {
	winner, loser := c.start("a", nil), c.start("b", nil)
	c.stepUntil(t, "two histories", func() bool { return winner.status.Online && loser.status.Online })
	winner.submit("x", 1, false)
	c.pass(time.Second)
	c.bondAll()
	c.stepUntil(t, "the merge", func() bool { return c.whole(2) && loser.eng.isVoter() && len(c.queue) == 0 })
	loser.transfer()
	c.stepUntil(t, "the transfer", func() bool { return c.leader() == loser && len(c.queue) == 0 })
	loser.submit("y", 1, false)
	loser.read("first")
	c.settle()
	question, index := loser.asks(1)
	if question == nil || loser.eng.offset == 0 {
		t.Fatalf("the question is %v and the offset %d", question, loser.eng.offset)
	}
	return index != loser.applied
}
