package core

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// The leader's process has exited, but its connection is still open. A volatile leader is dead then, and the other
// member recovers alone. A durable leader may return, so the other member waits.
func TestRecoveryAfterProcessExit(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		c := newCluster()
		c.configure = func(cfg *Config) { cfg.Durable = durable }
		c.formGroup("a", "b")
		gone, stays := c.leader(), c.followers()[0]
		stays.submit("before", 1, false)
		c.settle()
		gone.dead = true
		stays.eng.ProcessExited(c.now, gone.eng.cfg.BootNonce)
		stays.flush()
		stays.submit("after", 1, false)
		forked := c.runUntil(time.Second, func() bool { return stays.status.Online && stays.index == 2 })
		if forked == durable {
			t.Errorf("durable %v: online %v with %d commands; %s", durable, stays.status.Online, stays.index, stays.status.Reason)
		}
		if dead := len(stays.status.Missing) > 0 && stays.status.Missing[0].Dead; durable && dead {
			t.Error("a member with a durable log is considered dead")
		}
	}
}

// A durable member can lead again after its process has exited and restarted.
func TestRestartedLeaderIsFollowed(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.Durable = true }
	c.formGroup("a", "b", "c")
	back := c.leader()
	for _, f := range c.followers() {
		f.eng.ProcessExited(c.now, back.eng.cfg.BootNonce)
		f.flush()
	}
	c.advance(time.Second)
	if c.leader() == back {
		t.Fatal("the members still follow a leader whose process has exited")
	}
	for _, f := range c.nodes {
		if f != back {
			c.unbond(f, back, true)
			c.bond(f, back)
		}
	}
	c.advance(time.Second)
	c.leader().eng.leader.transferTo(back.eng.self)
	c.leader().flush()
	c.advance(5 * time.Second)
	if c.leader() != back {
		t.Error("a member that was restarted cannot lead")
	}
}

// The exit of a process can be reported after its successor has connected, but before that has sent its hello.
func TestLateReportOfExit(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.Durable = true }
	c.formGroup("a", "b", "c")
	back, follower := c.leader(), c.followers()[0]
	c.unbond(follower, back, false)
	c.bond(follower, back)
	follower.eng.ProcessExited(c.now, back.eng.cfg.BootNonce)
	c.advance(2 * time.Second)
	for range 20 {
		c.advance(back.eng.cfg.Tick)
		if follower.eng.exited[back.eng.cfg.BootNonce] || follower.eng.lead != back.eng.self {
			t.Fatal("the member gives up on a leader that is running again")
		}
	}
}

// The processes of a majority exit. One survivor runs on the same host and detects that; the other learns it from that
// survivor.
func TestProcessExitReachesOtherSurvivors(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c", "d", "e")
	detector, notified := c.node("d"), c.node("e")
	for _, name := range []string{"a", "b", "c"} {
		c.crash(c.node(name), true)
		detector.eng.ProcessExited(c.now, c.node(name).eng.cfg.BootNonce)
		detector.flush()
	}
	if !c.runUntil(10*time.Second, func() bool {
		return detector.status.Online && notified.status.Online && len(detector.status.Members) == 2 && detector.status.HistoryID == notified.status.HistoryID
	}) {
		t.Errorf("d: %s; e: %s", detector.status.Reason, notified.status.Reason)
	}
}

// A vote is binding while an initial voter may have started the history. A volatile voter cannot once its process has
// exited.
func TestProcessExitReleasesVote(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		c := newCluster()
		n := c.start("a", func(cfg *Config) { cfg.Expect = 3 })
		r := n.eng
		voter := wire.Member{ID: 7, Peer: id.PeerID{7}, Nonce: 9, Durable: durable}
		r.bootstrapper.ballot.Voted = wire.Ballot{Round: 1, Who: 9}
		r.bootstrapper.ballot.Value = wire.Ancestry{HistoryID: wire.HistoryID{1}, Founders: []wire.Member{voter}}
		r.bootstrapper.recordVote()
		c.advance(time.Second)
		if r.bootstrapper.ballot.Voted == (wire.Ballot{}) {
			t.Fatal("the vote was released although the initial voter is only silent")
		}
		r.ProcessExited(c.now, 9)
		c.advance(time.Second)
		if released := r.bootstrapper.ballot.Voted == (wire.Ballot{}); released == durable {
			t.Errorf("durable %v: released %v", durable, released)
		}
	}
}

// A member that was paused cannot know whether the voters that have exited were replaced first.
func TestPausedSurvivorWaitsForSuccessors(t *testing.T) {
	t.Parallel()
	const absence = 10 * time.Second
	for name, want := range map[string]time.Duration{"paused": absenceGrace, "quiescent": 0} {
		c := newCluster()
		c.formGroup("a", "b", "c")
		survivor, gone := c.followers()[0], []*testNode{c.leader(), c.followers()[1]}
		r, history := survivor.eng, survivor.eng.historyID
		c.now += absence
		if name == "quiescent" {
			r.Wake(c.now, &Quiescence{ticks: int(absence / testTick)})
		}
		for _, n := range gone {
			c.crash(n, true)
			r.ProcessExited(c.now, n.eng.cfg.BootNonce)
		}
		start := c.now
		c.runUntil(time.Minute, func() bool { return r.historyID != history })
		if took := c.now - start; took < want || took > want+time.Second {
			t.Errorf("%s: the recovery took %v, want %v", name, took, want)
		}
	}
}

// exitProcesses lets the processes of some nodes exit. The registry of the survivor then lists only the node "x", as process 42.
func (c *cluster) exitProcesses(survivor *testNode, gone ...*testNode) {
	survivor.eng.cfg.LocalMembers = func(time.Duration) ([]LocalNode, error) { return []LocalNode{{Peer: c.peerID("x"), PID: 42}}, nil }
	for _, n := range gone {
		c.crash(n, true)
		survivor.eng.ProcessExited(c.now, n.eng.cfg.BootNonce)
	}
	survivor.flush()
}

// A survivor cannot know whether the voters that have exited were replaced first. It waits for as long as a process on its
// host may be a successor, and no longer.
func TestSurvivorWaitsForPossibleSuccessor(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"not connected", "no hello", "hello before the exits", "unreadable registry"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster()
			c.formGroup("a", "b", "c")
			survivor, gone := c.followers()[0], []*testNode{c.leader(), c.followers()[1]}
			r, history, x := survivor.eng, survivor.eng.historyID, c.start("x", func(cfg *Config) { cfg.Expect = 100 })
			if name == "hello before the exits" {
				c.bond(survivor, x)
				c.settle()
			}
			c.drop = func(m wire.Message) bool { _, hello := m.(*wire.Hello); return hello }
			if name == "no hello" {
				c.bond(survivor, x)
			}
			c.exitProcesses(survivor, gone...)
			want := "process 42 on this host"
			if name == "unreadable registry" {
				want = "too many open files"
				r.cfg.LocalMembers = func(time.Duration) ([]LocalNode, error) { return nil, errors.New(want) }
			}
			forked := func() bool { return r.historyID != history }
			if c.runUntil(time.Minute, forked) {
				t.Fatal("the survivor has forked")
			}
			if s := survivor.status; s.Code != status.CodeRecoveryBlocked || !strings.Contains(s.NextStep, want) {
				t.Errorf("status %s: %s", s.Code, s.NextStep)
			}
			if ended := r.recoverer.endedMembers(); len(ended) > 0 {
				t.Errorf("the survivor would report the exits of %v to other hosts", ended)
			}
			c.drop = nil
			if !r.bondedWith(x.peer) {
				r.cfg.LocalMembers = func(time.Duration) ([]LocalNode, error) { return nil, nil }
			}
			if !c.runUntil(time.Second, forked) {
				t.Errorf("the survivor still waits: %s", survivor.status.NextStep)
			}
		})
	}
}

// One exit needs no evidence: two of three voters elect a leader, and one of two voters cannot have missed a change.
func TestSingleExitDoesNotWait(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		c := newCluster()
		c.formGroup(names...)
		survivor, gone := c.followers()[0], c.leader()
		c.exitProcesses(survivor, gone)
		if !c.runUntil(time.Second, func() bool { return survivor.status.Online && survivor.status.Leader != gone.peer }) {
			t.Errorf("%d voters: %s; %s", len(names), survivor.status.Reason, survivor.status.NextStep)
		}
	}
}

// A Farewell can arrive before the exit is reported. The survivor then needs a list of the local members and a hello from
// each of them that are newer than the last Farewell.
func TestFarewellWaitsForPossibleSuccessor(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"no successor", "not connected", "hello between the Farewells", "list between the Farewells"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster()
			c.formGroup("a", "b", "c")
			survivor, gone := c.followers()[0], []*testNode{c.leader(), c.followers()[1]}
			r, history, x := survivor.eng, survivor.eng.historyID, c.start("x", func(cfg *Config) { cfg.Expect = 100 })
			nodes, readAt := []LocalNode{{Peer: x.peer, PID: 42}}, time.Hour
			r.cfg.LocalMembers = func(since time.Duration) ([]LocalNode, error) {
				if readAt < since {
					return nil, ErrLocalMembersPending
				}
				return nodes, nil
			}
			farewell := func(n *testNode) {
				r.Receive(c.now, n.peer, &wire.Farewell{HistoryID: history, Member: n.eng.self})
				c.crash(n, true)
			}
			farewell(gone[1])
			switch name {
			case "no successor":
				nodes = nil
			case "hello between the Farewells":
				c.bond(survivor, x)
				r.recoverer.successorObstacle()
				survivor.flush()
				if !c.runUntil(time.Second, func() bool { return r.recoverer.successorObstacle() == "" }) {
					t.Fatal("x has not responded")
				}
			case "list between the Farewells":
				nodes, readAt = nil, c.now
			}
			c.advance(time.Second)
			c.drop = func(m wire.Message) bool { _, hello := m.(*wire.Hello); return hello }
			farewell(gone[0])
			forked := func() bool { return r.historyID != history }
			if name != "no successor" {
				if c.runUntil(time.Minute, forked) {
					t.Fatal("the survivor has forked")
				}
				if ended := r.recoverer.endedMembers(); len(ended) > 0 {
					t.Errorf("the survivor would report the Farewells of %v to other hosts", ended)
				}
			}
			nodes, readAt = nil, time.Hour
			if !c.runUntil(200*time.Millisecond, forked) {
				t.Errorf("the survivor still waits: %s", survivor.status.NextStep)
			}
		})
	}
}
