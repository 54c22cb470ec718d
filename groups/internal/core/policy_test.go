package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// request submits q and returns it, for use as a key in n.responses.
func (n *testNode) request(q *Request) *Request {
	n.eng.HandleRequest(n.cluster.now, q)
	n.flush()
	return q
}

func updateOf(parts Parts, p Policy) PolicyUpdate { return PolicyUpdate{Parts: parts, Policy: p} }

// voters returns the number of voters in the member's status.
func (n *testNode) voters() int { return n.status.Voters }

// All members adopt the policy of the bootstrapping member. Any member can change individual fields, and concurrent
// changes both take effect.
//
// defects: 21
func TestPolicyIsReplicated(t *testing.T) {
	t.Parallel()
	c := newCluster()
	maxVoters := map[string]int{"a": 5, "b": 3, "c": 4, "d": 5, "e": 5}
	c.configure = func(cfg *Config) {
		for name, limit := range maxVoters {
			if cfg.Self == c.peerID(name) {
				cfg.MaxVoters = limit
			}
		}
	}
	for name := range maxVoters {
		c.start(name, nil)
	}
	c.bondAll()
	if !c.runUntil(30*time.Second, func() bool { return c.leader() != nil && len(c.leader().status.Members) == 5 }) {
		t.Fatal("no group of five")
	}
	c.advance(5 * time.Second)
	leader := c.leader()
	want := Policy{Expect: 1, MaxVoters: maxVoters[leader.name]}
	same := func() bool {
		for _, n := range c.nodes {
			have := n.status.Policy
			have.Revision, have.Change = 0, 0
			if have != want {
				return false
			}
		}
		return true
	}
	if !same() {
		t.Fatalf("%+v on the leader, %+v on another member, want %+v", leader.status.Policy, c.followers()[0].status.Policy, want)
	}
	f := c.followers()
	one := f[0].request(&Request{Kind: RequestPolicy, Update: updateOf(PartMaxVoters, Policy{MaxVoters: 1})})
	two := f[1].request(&Request{Kind: RequestPolicy, Update: updateOf(PartExpect|PartAvailable, Policy{Expect: 5, Available: time.Minute})})
	want.MaxVoters, want.Expect, want.Available = 1, 5, time.Minute
	if !c.runUntil(20*time.Second, func() bool { return leader.voters() == 1 && same() }) {
		t.Fatalf("%d voters, policy %+v, want 1, %+v", leader.voters(), leader.status.Policy, want)
	}
	for _, x := range []struct {
		n *testNode
		q *Request
	}{{f[0], one}, {f[1], two}} {
		if a := x.n.responses[x.q]; a == nil || a.Failure != "" {
			t.Errorf("response = %+v, want success", a)
		}
	}
	f[2].request(&Request{Kind: RequestPolicy, Update: updateOf(PartMaxVoters, Policy{MaxVoters: 3})})
	if !c.runUntil(20*time.Second, func() bool { return leader.voters() == 3 }) {
		t.Errorf("%d voters, want 3 again", leader.voters())
	}
}

// A failed policy change reports whether it may still take effect.
func TestPolicyOutcomes(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l, f := c.leader(), c.followers()
	update := updateOf(PartMaxVoters, Policy{MaxVoters: 1})

	// The message is in flight when the caller cancels.
	q := f[0].request(&Request{Kind: RequestPolicy, Update: update})
	f[0].request(&Request{Kind: RequestCancel, Target: q})
	if a := f[0].responses[q]; a == nil || a.Outcome != FailedUnknown {
		t.Errorf("canceled after it was sent: %+v", a)
	}
	c.advance(time.Second)
	if l.status.Policy.MaxVoters != 1 {
		t.Error("the change that was sent had no effect")
	}

	// There is no leader to receive the change.
	c.crash(l, false)
	c.crash(f[1], false)
	c.advance(5 * time.Second)
	q = f[0].request(&Request{Kind: RequestPolicy, Update: update})
	c.advance(9 * time.Second)
	if f[0].responses[q] != nil {
		t.Fatalf("failed before Patience expired: %+v", f[0].responses[q])
	}
	c.advance(2 * time.Second)
	if a := f[0].responses[q]; a == nil || a.Outcome != FailedOffline || a.Failure == "" {
		t.Errorf("without a leader: %+v", a)
	}
	q = f[0].request(&Request{Kind: RequestPolicy, Update: update})
	f[0].request(&Request{Kind: RequestCancel, Target: q})
	if a := f[0].responses[q]; a == nil || a.Outcome != FailedCanceled {
		t.Errorf("canceled before it was sent: %+v", a)
	}
}

// If members expect different group sizes, the largest applies, and neither member bootstraps alone.
func TestLargestExpectWins(t *testing.T) {
	t.Parallel()
	c := newCluster()
	a := c.start("a", func(cfg *Config) { cfg.Expect = 5 })
	b := c.start("b", nil)
	c.bond(a, b)
	c.advance(20 * time.Second)
	if a.status.Role != RoleUnjoined || b.status.Role != RoleUnjoined {
		t.Fatalf("two members, of which one expects five, have bootstrapped a history: %+v", b.status.Policy)
	}
	if want := "waiting for 3 of 5 expected members to connect, 2 so far; this member expects 1, but another member expects more"; b.status.Reason != want {
		t.Errorf("reason %q, want %q", b.status.Reason, want)
	}
	d := c.start("d", nil)
	c.bond(b, d)
	c.bond(a, d)
	if !c.runUntil(20*time.Second, func() bool { return a.status.Online && b.status.Online && d.status.Online }) {
		t.Fatal("three members have not bootstrapped a history")
	}
	if a.status.HistoryID != b.status.HistoryID || b.status.Policy.Expect != 5 {
		t.Errorf("histories %x and %x, policy %+v", a.status.HistoryID, b.status.HistoryID, b.status.Policy)
	}
}

// A member does not vote in a bootstrap whose quorum is smaller than the quorum it expects.
func TestNoVoteForSmallerQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster()
	a := c.start("a", func(cfg *Config) { cfg.Expect = 5 })
	b := c.start("b", func(cfg *Config) { cfg.Expect = 5 })
	c.bond(a, b)
	c.settle()
	sent := len(c.queue)
	value := ancestryOf(wire.HistoryID{1}, 5)
	for _, m := range []wire.Message{
		&wire.Prepare{Ballot: wire.Ballot{Round: 1, Who: 1}, Expect: 3}, &wire.Accept{Ballot: wire.Ballot{Round: 1, Who: 1}, Expect: 3, Value: value},
	} {
		a.eng.Receive(c.now, b.peer, m)
		a.flush()
		if len(c.queue) > sent || a.eng.bootstrapper.ballot.Promised.Round != 0 {
			t.Errorf("the member responded to %T", m)
		}
	}
	a.eng.Receive(c.now, b.peer, &wire.Accept{Ballot: wire.Ballot{Round: 1, Who: 1}, Expect: 4, Value: value})
	if a.eng.bootstrapper.ballot.Voted.Round != 1 {
		t.Error("no vote in a bootstrap with an equal quorum")
	}
}

// A member whose election timeout is shorter than the leader's heartbeat interval does not disrupt the group. It still
// detects a silent leader.
//
// defects: 21
func TestShortElectionTimeoutIsExtended(t *testing.T) {
	t.Parallel()
	c := newCluster()
	slow := func(cfg *Config) { cfg.Heartbeat, cfg.ElectionTimeout = 20*testTick, 40*testTick }
	quick := func(cfg *Config) { cfg.Heartbeat, cfg.ElectionTimeout = testTick, 2*testTick }
	a := c.start("a", slow)
	c.advance(5 * time.Second)
	if !a.status.Online {
		t.Fatal("the first member has not bootstrapped the group")
	}
	term := a.status.Term
	b, d := c.start("b", quick), c.start("d", quick)
	c.bondAll()
	if !c.runUntil(20*time.Second, func() bool { return a.voters() == 3 }) {
		t.Fatal("no group of three")
	}
	if a.status.Role != RoleLeader || a.status.Term != term {
		t.Fatalf("the first member lost its leadership: term = %d, was %d", a.status.Term, term)
	}
	for end := c.now + time.Minute; c.now < end; {
		c.advance(testTick)
		if !b.status.Online || !d.status.Online || a.eng.term != term || b.eng.term != term {
			t.Fatalf("term %d after %d, online: %v and %v", b.eng.term, term, b.status.Online, d.status.Online)
		}
	}
	if want := 40 * testTick; b.status.ExtendedTimeout != want {
		t.Errorf("ExtendedTimeout = %v, want %v", b.status.ExtendedTimeout, want)
	}
	c.crash(a, false)
	if !c.runUntil(10*time.Second, func() bool { return b.status.Online && b.status.Leader != a.peer }) {
		t.Error("no new leader after the old one fell silent")
	}
	if b.status.ExtendedTimeout != 0 {
		t.Errorf("ExtendedTimeout = %v, want 0", b.status.ExtendedTimeout)
	}
}
