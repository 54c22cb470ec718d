package core

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// newLeasedCluster returns a group of three durable members whose leader has a lease.
func newLeasedCluster(t *testing.T) *cluster {
	c := newCluster()
	c.configure = func(cfg *Config) {
		cfg.Durable = true
		cfg.LeaseClock, cfg.LeaseError = func() time.Duration { return c.now + time.Hour }, 10*time.Millisecond
	}
	c.formGroup("a", "b", "c")
	c.leader().read("first")
	c.advance(testTick)
	c.advance(testTick) // a durable member writes its record before its first promise
	if !c.leader().hasLease() {
		t.Fatal("the leader has no lease")
	}
	return c
}

func (n *testNode) hasLease() bool { return n.cluster.now+time.Hour < n.out.Lease.Until }

// grantsVote reports whether r, after losing its bond to the leader, accepts a vote request from the other follower.
// handedOver marks the request as part of a leadership transfer.
func grantsVote(now time.Duration, r *Replica, leader, other *testNode, handedOver bool) bool {
	r.PeerDown(now, leader.peer, true)
	r.PeerUp(now, other.peer, "")
	var out Output
	r.Flush(now, &out)
	typ, from, to, term, last := raftpb.MsgVote, other.eng.self, r.self, r.term+1, uint64(1<<20)
	m := &raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term, Index: &last, LogTerm: &term}
	if handedOver {
		m.Context = transferContext
	}
	r.Receive(now, other.peer, &wire.Raft{HistoryID: r.historyID, Msg: m})
	r.Flush(now, &out)
	return r.term == term
}

// A member that has granted a lease does not vote for another candidate until the promise expires, except in a
// leadership transfer. The promise survives a restart.
func TestPromiseBlocksVotes(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name                  string
		restarted, handedOver bool
		after                 time.Duration
		want                  bool
	}{
		{"immediately", false, false, 0, false},
		{"just before expiry", false, false, leaseDuration - 1, false},
		{"at expiry", false, false, leaseDuration, true},
		{"for a successor", false, true, 0, true},
		{"immediately after a restart", true, false, 0, false},
		{"just before expiry after a restart", true, false, leaseDuration - 1, false},
		{"at expiry after a restart", true, false, leaseDuration, true},
	} {
		c := newLeasedCluster(t)
		leader, fs := c.leader(), c.followers()
		r := fs[0].eng
		if x.restarted {
			again, err := New(r.cfg, r.log)
			if err != nil {
				t.Fatal(err)
			}
			r = again
			r.Tick(c.now)
		}
		if got := grantsVote(c.now+x.after, r, leader, fs[1], x.handedOver); got != x.want {
			t.Errorf("%s: votes %v, want %v", x.name, got, x.want)
		}
	}
}

// A durable member makes no promise until its record is durable, because it would otherwise vote immediately after a
// restart.
func TestPromiseWaitsForDisk(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.Durable = true }
	c.formGroup("a", "b", "c")
	leader, f := c.leader(), c.followers()[0]
	promises := 0
	c.onMessage = func(m wire.Message) {
		if _, ok := m.(*wire.Leased); ok {
			promises++
		}
	}
	disk := &slowLog{Log: f.eng.log}
	f.eng.log = disk
	ask := func() int {
		f.eng.Receive(c.now, leader.peer, &wire.Lease{HistoryID: f.eng.historyID, Term: f.eng.term, At: 1})
		f.flush()
		return promises
	}
	ask()
	if ask() > 0 { // not on a retry either
		t.Error("the member promised before its record was durable")
	}
	f.eng.Persisted(c.now, disk.seq, nil)
	if ask() != 1 {
		t.Errorf("got %d promises after the record became durable, want 1", promises)
	}
}

// A leader keeps its lease only while a quorum responds, and gives it up for the rest of its term when it starts a
// leadership transfer.
func TestLease(t *testing.T) {
	t.Parallel()
	c := newLeasedCluster(t)
	leader, fs := c.leader(), c.followers()
	c.unbond(leader, fs[0], false)
	c.advance(time.Second)
	if !leader.hasLease() {
		t.Error("no lease with one of two followers")
	}
	for _, f := range fs {
		c.unbond(leader, f, false)
	}
	if !leader.hasLease() {
		t.Error("the lease ended as soon as the connections did")
	}
	c.advance(leaseDuration)
	if leader.hasLease() {
		t.Error("the lease did not expire without followers")
	}

	c = newLeasedCluster(t)
	leader, fs = c.leader(), c.followers()
	consent := false
	c.onSend = func(_ *testNode, e Envelope) {
		if m, ok := e.Message.(*wire.Raft); ok && m.Msg.GetType() == raftpb.MsgTimeoutNow {
			consent = true
			if leader.hasLease() {
				t.Error("the leader kept its lease during a transfer")
			}
		}
	}
	leader.eng.leader.transferTo(fs[0].eng.self)
	leader.flush()
	c.queue = nil // drop the message, so that the leader stays in office
	c.advance(4 * time.Second)
	if !consent || leader != c.leader() || leader.hasLease() {
		t.Errorf("asked the successor: %v; leads: %v; with a lease: %v", consent, leader == c.leader(), leader.hasLease())
	}
}

// The lease expires before the members may vote, even if the leader's clock is a tenth too slow and theirs are a tenth
// too fast.
func TestLeaseToleratesClockDrift(t *testing.T) {
	t.Parallel()
	c := newCluster()
	slow := func(now time.Duration) time.Duration { return now * 9 / 11 }
	c.configure = func(cfg *Config) {
		cfg.LeaseClock, cfg.LeaseError = func() time.Duration { return slow(c.now) }, MinLeaseError
	}
	c.formGroup("a", "b", "c")
	c.advance(time.Second)
	until := c.leader().out.Lease.Until
	if until <= slow(c.now) {
		t.Fatal("the leader has no lease")
	}
	for _, f := range c.followers() {
		if end := slow(f.eng.leases.promise.until); end < until {
			t.Errorf("%s may vote %v before the lease ends", f.name, until-end)
		}
	}
}

// A delayed vote request from an earlier leadership transfer does not end the promise, because the current leader has
// not consented.
func TestStaleTransferDoesNotEndPromise(t *testing.T) {
	t.Parallel()
	c := newLeasedCluster(t)
	leader, fs := c.leader(), c.followers()
	r := fs[0].eng
	typ, from, to, term := raftpb.MsgVote, fs[1].eng.self, r.self, r.term
	late := &raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term, Context: transferContext}
	r.Receive(c.now, fs[1].peer, &wire.Raft{HistoryID: r.historyID, Msg: late})
	if grantsVote(c.now, r, leader, fs[1], false) {
		t.Error("the member voted despite its promise")
	}
}

// A new leader has no lease until it has committed an entry of its term.
func TestNewLeaderHasNoLeaseYet(t *testing.T) {
	t.Parallel()
	c := newLeasedCluster(t)
	c.drop = func(m wire.Message) bool { // drop acknowledgments of the new leader's entries
		x, ok := m.(*wire.Raft)
		return ok && x.Msg.GetType() == raftpb.MsgAppResp
	}
	c.crash(c.leader(), true)
	if !c.runUntil(5*time.Second, func() bool { return c.leader() != nil && len(c.leader().eng.leases.held.granted) > 0 }) {
		t.Fatal("no new leader received a promise")
	}
	if c.leader().hasLease() {
		t.Error("the new leader has a lease before its first commit")
	}
	c.drop = nil
	if !c.runUntil(5*time.Second, func() bool { return c.leader().hasLease() }) {
		t.Error("the new leader never got a lease")
	}
}

// A member that has voted for another candidate grants no lease to the previous leader, even if both messages arrive
// before the same Flush.
func TestNoPromiseAfterVote(t *testing.T) {
	t.Parallel()
	c := newLeasedCluster(t)
	leader, fs := c.leader(), c.followers()
	voter, rival := fs[0], fs[1]
	promises := 0
	c.onMessage = func(m wire.Message) {
		if _, ok := m.(*wire.Leased); ok {
			promises++
		}
	}
	for range voter.eng.cfg.ElectionTimeout / testTick { // no messages from the leader
		c.now += testTick
		voter.eng.rn.Tick()
	}
	typ, from, to, term, last := raftpb.MsgVote, rival.eng.self, voter.eng.self, voter.eng.term+1, uint64(1<<20)
	vote := &raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term, Index: &last, LogTerm: &term}
	voter.eng.Receive(c.now, rival.peer, &wire.Raft{HistoryID: voter.eng.historyID, Msg: vote})
	voter.eng.Receive(c.now, leader.peer, &wire.Lease{HistoryID: voter.eng.historyID, Term: term - 1, At: uint64(c.now)})
	voter.flush()
	if voter.eng.term != term {
		t.Fatal("test setup: the member did not vote")
	}
	if promises > 0 {
		t.Error("the member granted a lease after voting for another candidate")
	}
}
