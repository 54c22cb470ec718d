package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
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
