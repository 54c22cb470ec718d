package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// The first rejection aborts a recovery round without waiting for other reports, because a paused member ignores
// leaders.
func TestRejectionAbortsRound(t *testing.T) {
	t.Parallel()
	for _, dryRun := range []bool{false, true} {
		c := newCluster()
		c.formGroup("a", "b", "c")
		one := c.node("a")
		r := one.eng
		var q *Request
		if dryRun {
			q = &Request{Kind: RequestPlan}
		}
		c.unbond(c.node("b"), c.node("c"), true)
		r.rounds.start(wire.Ordered, []id.PeerID{c.node("b").peer, c.node("c").peer}, q)
		m := r.rounds.own
		r.Receive(c.now, c.node("b").peer, &wire.LogReport{HistoryID: r.historyID, Round: m.round, Member: c.node("b").eng.self, Refused: true})
		if continues := r.rounds.own == m; continues != dryRun {
			t.Errorf("dry run = %v: round continues after a rejection = %v", dryRun, continues)
		}
		if r.rounds.paused() {
			t.Errorf("dry run = %v: the member is still paused after a rejection", dryRun)
		}
		notified := 0
		for _, out := range r.out.Send {
			if d, ok := out.Message.(*wire.RecoveryAbort); ok && d.Round == m.round {
				notified++
			}
		}
		if want := len(m.participants); !dryRun && notified != want || dryRun && notified > 0 {
			t.Errorf("%d of %d participants were sent RecoveryAbort (dry run = %v)", notified, want, dryRun)
		}
	}
}

// A participant resumes when a round is aborted, unless another round has paused it too.
func TestAbortedRoundResumesWrites(t *testing.T) {
	t.Parallel()
	for _, two := range []bool{false, true} {
		v := &newBareReplica().rounds
		v.r.rounds.pause(1)
		if two {
			v.r.rounds.pause(2)
			v.r.rounds.pause(1)
		}
		v.r.rounds.unpause(3)
		if !v.r.rounds.paused() {
			t.Error("aborting an unknown round resumed the member")
		}
		v.r.rounds.unpause(1)
		if v.r.rounds.paused() != two {
			t.Errorf("second round active = %v: paused after the first was aborted = %v", two, v.r.rounds.paused())
		}
		if two {
			v.now += pauseTimeout
			v.r.rounds.pause(1)
			v.r.rounds.unpause(1)
			if v.r.rounds.paused() {
				t.Error("an expired round keeps the member paused")
			}
		}
	}
}

// A member pauses for another member's round, unless it knows more of the log and sees no proof, or its own round has
// priority.
func TestBetterInformedMemberRejectsRound(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		more     int // how many more entries the coordinator has delivered
		proof    bool
		replays  bool // the participant has one committed entry left to replay
		unseen   bool // the participant has not reached its own addition in the log
		own      bool // the participant is coordinating its own round
		first    bool // the participant has the lower peer ID
		rejected bool
	}{
		"knows more":                     {more: -1, rejected: true},
		"knows as much":                  {},
		"knows less":                     {more: 1},
		"knows more, and sees the proof": {more: -1, proof: true},
		"replays more, and sees an outdated proof":           {proof: true, replays: true, rejected: true},
		"replays more, and has not reached its own addition": {proof: true, replays: true, unseen: true, rejected: true},
		"is about to join":                                 {proof: true, unseen: true},
		"replays less":                                     {more: 1, proof: true, replays: true},
		"has a round too, and knows more":                  {more: -1, proof: true, own: true, rejected: true},
		"has a round too, and knows less":                  {more: 1, proof: true, own: true, first: true},
		"has a round too, knows as much, has the lower ID": {proof: true, own: true, first: true, rejected: true},
		"has a round too, knows as much, has a higher ID":  {proof: true, own: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster()
			c.formGroup("a", "b", "c")
			one, other := c.node("a"), c.node("b")
			if (one.peer.Compare(other.peer) < 0) != x.first {
				one, other = other, one
			}
			for i, n := range c.nodes {
				for _, o := range c.nodes[i+1:] {
					c.unbond(n, o, true)
				}
			}
			if !c.runUntil(10*time.Second, func() bool { return one.eng.lead == 0 && other.eng.lead == 0 }) {
				t.Fatal("there is a leader without a quorum")
			}
			c.bond(one, other)
			r := one.eng
			if x.proof {
				for _, n := range c.nodes {
					if n != one {
						r.deadMembers[n.eng.self] = "said farewell"
					}
				}
			}
			if x.own {
				r.rounds.start(wire.Proven, []id.PeerID{other.peer}, nil)
			}
			var response *wire.LogReport
			c.onMessage = func(m wire.Message) {
				if s, ok := m.(*wire.LogReport); ok {
					response = s
				}
			}
			if x.replays {
				r.commitIndex++
			}
			if x.unseen {
				r.table.Apply(member.Op{Kind: member.Remove, Member: wire.Member{ID: r.self}})
			}
			const round = 7
			r.Receive(c.now, other.peer, &wire.RecoveryRound{HistoryID: r.historyID, Round: round, Reason: wire.Proven, Known: r.delivered + uint64(x.more)})
			one.flush()
			if response == nil || response.Refused != x.rejected {
				t.Fatalf("unexpected report %+v", response)
			}
			if still := r.rounds.pausedBy(round); still == x.rejected {
				t.Errorf("paused by the other round = %v", still)
			}
			if rounds := r.rounds.own != nil; rounds != (x.own && x.rejected) {
				t.Errorf("own round in progress = %v", rounds)
			}
		})
	}
}

// A member with a live leader knows that there is a quorum, even if it has proof to the contrary, because its list of
// voters may be outdated. It neither starts a round nor pauses for one.
func TestFollowersStartNoRound(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c", "d")
	l := c.leader()
	f := c.followers()[0]
	for _, n := range c.nodes {
		if n != f {
			f.eng.deadMembers[n.eng.self] = "said farewell"
		}
	}
	f.eng.recoverer.recheck = true
	rounds := 0
	c.onMessage = func(m wire.Message) {
		if _, ok := m.(*wire.RecoveryRound); ok {
			rounds++
		}
	}
	c.advance(10 * time.Second)
	if rounds > 0 || f.eng.rounds.paused() {
		t.Fatalf("%d rounds, paused: %v", rounds, f.eng.rounds.paused())
	}
	rejected := false
	c.onMessage = func(m wire.Message) {
		if s, ok := m.(*wire.LogReport); ok {
			rejected = s.Refused
		}
	}
	f.eng.Receive(c.now, c.followers()[1].peer, &wire.RecoveryRound{HistoryID: f.eng.historyID, Round: 1, Reason: wire.Proven})
	f.flush()
	if !rejected || f.eng.rounds.paused() || l.status.Role != RoleLeader {
		t.Fatalf("rejected: %v, paused: %v", rejected, f.eng.rounds.paused())
	}
}

// A member that is replaying its log may see dead voters that were replaced long ago. It starts no recovery until it
// knows the current voters.
func TestNoRoundWhileReplaying(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	one := c.node("a")
	for _, n := range c.nodes {
		if n != one {
			c.unbond(one, n, true)
			one.eng.deadMembers[n.eng.self] = "said farewell"
		}
	}
	if !c.runUntil(10*time.Second, func() bool { return one.eng.lead == 0 }) {
		t.Fatal("there is a leader without a quorum")
	}
	r, historyID := one.eng, one.eng.historyID
	r.commitIndex++ // pretend that an entry is left to replay
	c.advance(10 * time.Second)
	if r.historyID != historyID || r.rounds.own != nil {
		t.Fatal("the member started a recovery while replaying its log")
	}
	r.commitIndex--
	if !c.runUntil(10*time.Second, func() bool { return r.historyID != historyID }) {
		t.Fatal("the member did not recover the group")
	}
}

// A plan reports that recovery is needed only if the recovery would be accepted. That is not the case while a leader
// that has just lost its quorum has not stepped down.
func TestPlanOnLeaderWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	ask := func(q *Request) Response {
		l.eng.HandleRequest(c.now, q)
		for _, a := range l.eng.out.Responses {
			if a.Request == q {
				return a
			}
		}
		t.Fatal("no response")
		return Response{}
	}
	for _, n := range c.followers() {
		c.crash(n, true)
	}
	recovers := func() (needed, done bool) {
		plan := ask(&Request{Kind: RequestPlan}).Plan
		return plan.Needed, ask(&Request{Kind: RequestRecover, Plan: plan}).Failure == ""
	}
	if needed, done := recovers(); needed || done {
		t.Errorf("before stepping down: needed = %v, recovered = %v", needed, done)
	}
	if !c.runUntil(10*time.Second, func() bool { return l.eng.lead == 0 }) {
		t.Fatal("the leader does not step down")
	}
	if needed, done := recovers(); !needed || !done {
		t.Errorf("after stepping down: needed = %v, recovered = %v", needed, done)
	}
}

// The Lossless flag of a plan matches the Lossy flag that the resulting fork records.
func TestPlanAndForkAgreeOnLosses(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		c := newCluster()
		c.formGroup(names...)
		a := c.node("a")
		for _, gone := range names[1:] { // silence proves nothing
			c.unbond(a, c.node(gone), false)
		}
		if !c.runUntil(30*time.Second, func() bool { return a.eng.lead == 0 }) {
			t.Fatal("a leader without a quorum")
		}
		ask := func(q *Request) (got Response) {
			a.eng.HandleRequest(c.now, q)
			var out Output
			a.eng.Flush(c.now, &out)
			for _, x := range out.Responses {
				got = x
			}
			return got
		}
		plan := ask(&Request{Kind: RequestPlan}).Plan
		if plan == nil || !plan.Needed {
			t.Fatalf("1 of %d members remains: plan = %+v, want Needed", len(names), plan)
		}
		if want := len(names) == 2; plan.Lossless != want {
			t.Errorf("%d of %d voters are away, but Lossless = %v", len(names)-1, len(names), plan.Lossless)
		}
		if reason := ask(&Request{Kind: RequestRecover, Plan: plan}).Failure; reason != "" {
			t.Fatal(reason)
		}
		parents := a.eng.ancestry.Parents
		if len(parents) != 1 || parents[0].Lossy == plan.Lossless {
			t.Errorf("1 of %d members remains: Lossless = %v, but the parents are %+v", len(names), plan.Lossless, parents)
		}
	}
}

// A member that has left is never chosen as the leader's successor.
func TestSuccessorIsNotLeaving(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	leaver := c.followers()[0].eng.self
	l.eng.departed[leaver] = true
	for range 20 {
		if to, _ := member.Successor(l.eng.monitor.states(0)); to == 0 || to == leaver {
			t.Fatalf("successor = %x, want a member other than %x, which is leaving", to, leaver)
		}
		c.advance(testTick)
	}
}

// On a slow link, a member whose round was rejected stays able to vote for as long as an election takes.
func TestRejectedRoundLeavesTimeForElection(t *testing.T) {
	t.Parallel()
	const rtt = 600 * time.Millisecond
	c := newCluster()
	c.formGroup("a", "b", "c")
	r, b := c.node("a").eng, c.node("b")
	r.cfg.RTT = func(id.PeerID) time.Duration { return rtt }
	r.rounds.start(wire.Proven, []id.PeerID{b.peer}, nil)
	r.Receive(c.now+rtt, b.peer, &wire.LogReport{HistoryID: r.historyID, Round: r.rounds.own.round, Member: b.eng.self, Refused: true})
	if wait := r.rounds.notBefore - r.now; wait < 3*rtt {
		t.Errorf("the next round may start after %v", wait)
	}
}
