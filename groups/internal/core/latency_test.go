package core

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// ofType returns a function that selects the raft messages of a type.
func ofType(t raftpb.MessageType) func(wire.Message) bool {
	return func(m wire.Message) bool {
		x, ok := m.(*wire.Raft)
		return ok && x.Msg.GetType() == t
	}
}

// A large entry is sent once, however often the leader repeats its probe.
func TestProbesOmitLargeEntries(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	leader, follower := c.leader(), c.followers()[0]
	c.unbond(leader, follower, false)
	leader.submit(strings.Repeat("x", 2*maxProbeBytes), 1, false)
	c.settle()
	sent := 0
	c.onSend = func(_ *testNode, e Envelope) {
		if m, ok := e.Message.(*wire.Raft); ok && e.To == follower.peer {
			sent += len(m.Msg.Entries)
		}
	}
	c.drop = ofType(raftpb.MsgAppResp)
	c.bond(leader, follower)
	c.advance(2 * time.Second)
	c.drop = nil
	c.advance(time.Second)
	if sent != 1 || follower.index != 1 {
		t.Errorf("the entry was sent %d times and applied %d times, want once", sent, follower.index)
	}
}

// A member that acknowledges no entries is stalled only if none are in transit.
func TestReceivingMemberIsNotStalled(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	leader, member := c.leader(), c.followers()[0].eng.self
	c.drop = ofType(raftpb.MsgApp)
	leader.submit("x", 1, false)
	for _, transferring := range []bool{true, false} {
		leader.eng.cfg.Transferring = func(id.PeerID) bool { return transferring }
		c.advance(minStall + time.Second)
		if stalled := leader.eng.monitor.logStalled(member); stalled == transferring {
			t.Errorf("transferring = %v: stalled = %v", transferring, stalled)
		}
	}
}

// Heartbeats that overtake the missing entries do not bring a member online.
func TestReceivingMemberIsNotCaughtUp(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	leader, follower := c.leader(), c.followers()[0]
	c.unbond(leader, follower, true)
	leader.submit("x", 1, false)
	c.settle()
	c.drop = ofType(raftpb.MsgApp)
	follower.eng.cfg.Transferring = func(id.PeerID) bool { return true }
	c.bond(leader, follower)
	if c.runUntil(3*time.Second, func() bool { return follower.status.Online }) {
		t.Error("the member is online without the entry")
	}
}

func TestDuplicateReproposedSendsNothing(t *testing.T) {
	t.Parallel()
	into := wire.HistoryID{2}
	v := &genesis.View{MergeState: &genesis.MergeState{Phase: genesis.Frozen, Into: into, Attempt: 1}}
	m := &newBareReplica().merger.tracker
	m.merger.Next(v)
	m.merger.HandleVerdict(0, v.MergeState, wire.HistoryID{1}, &wire.Verdict{Of: into, Attempt: 1, Verdict: wire.Granted})
	m.prepare(1, make([]loggedCall, 2))
	for _, want := range []genesis.Step{genesis.SendPending, genesis.DoNothing} {
		m.onReproposed(v.MergeState, &wire.Reproposed{Of: into, Attempt: 1, At: 1})
		if got := m.merger.Next(v).Step; got != want {
			t.Fatalf("step %d, want %d", got, want)
		}
	}
}

func TestOvertakenLeaveIsIgnored(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	leader, follower := c.leader().eng, c.followers()[0]
	leader.Receive(c.now, follower.peer, &wire.Leave{HistoryID: leader.historyID, Member: follower.eng.self})
	if leader.departure.departing(leader.table.Get(follower.eng.self)) {
		t.Error("the member counts as leaving, although its latest hello says that it stays")
	}
}

func TestOvertakenAppendDoesNotSetTimeBack(t *testing.T) {
	t.Parallel()
	const now = clock.Time(time.Hour)
	r := newBareReplica()
	r.term, r.time = 2, 1
	r.observeTime(&wire.Raft{Time: now, Msg: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: &r.term}})
	r.observeTime(&wire.Raft{Time: now / 2, Msg: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: &r.term}})
	if got := r.timeNow(); got != now {
		t.Errorf("time = %v, want %v", got, now)
	}
}
