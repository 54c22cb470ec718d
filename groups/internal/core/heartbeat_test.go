package core

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// heartbeatMsg returns a heartbeat or heartbeat response for a read round.
func heartbeatMsg(history byte, typ raftpb.MessageType, from, to, term, round uint64) *wire.Raft {
	m := &raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term}
	if round > 0 {
		m.Context = binary.LittleEndian.AppendUint64(nil, round)
	}
	return &wire.Raft{HistoryID: wire.HistoryID{history}, Msg: m}
}

// A follower confirms only the read rounds of its own leader.
func TestFollowerConfirmsOnlyItsLeadersRounds(t *testing.T) {
	t.Parallel()
	leader, other := id.PeerID{1}, id.PeerID{2}
	for _, c := range []struct {
		name string
		from id.PeerID
		m    *wire.Raft
		want bool
	}{
		{"a read round", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 20, 5, 7), true},
		{"a heartbeat without a read", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 20, 5, 0), false},
		{"an earlier term", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 20, 4, 7), false},
		{"a later term", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 20, 6, 7), false},
		{"another history", leader, heartbeatMsg(2, raftpb.MsgHeartbeat, 10, 20, 5, 7), false},
		{"another member", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 11, 20, 5, 7), false},
		{"another peer", other, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 20, 5, 7), false},
		{"to another member", leader, heartbeatMsg(1, raftpb.MsgHeartbeat, 10, 21, 5, 7), false},
		{"a response", leader, heartbeatMsg(1, raftpb.MsgHeartbeatResp, 10, 20, 5, 7), false},
	} {
		if none, later := new(HeartbeatState).Handle(c.from, c.m); none != nil || later {
			t.Errorf("%s: a member without a leader responded", c.name)
		}
		b := HeartbeatState{historyID: wire.HistoryID{1}, peer: leader, self: 20, leader: 10, term: 5}
		response, later := b.Handle(c.from, c.m)
		if (response != nil) != c.want || later != c.want {
			t.Errorf("%s: response %v, later %v; want %v", c.name, response, later, c.want)
		}
		if response == nil {
			continue
		}
		b = HeartbeatState{} // the driver may replace it before the response is encoded
		if r := response.Msg; r.GetType() != raftpb.MsgHeartbeatResp || r.GetFrom() != 20 || r.GetTo() != 10 || r.GetTerm() != 5 || contextValue(r.Context) != 7 {
			t.Errorf("%s: unexpected response %v", c.name, r)
		}
	}
}

// Responses that no read is waiting for do not wake the leader's engine.
func TestLeaderDefersConfirmedResponses(t *testing.T) {
	t.Parallel()
	b := HeartbeatState{historyID: wire.HistoryID{1}, self: 10, leader: 10, term: 5, confirmed: 7}
	for round, want := range map[uint64]bool{0: false, 6: true, 7: true, 8: false} {
		if response, later := b.Handle(id.PeerID{2}, heartbeatMsg(1, raftpb.MsgHeartbeatResp, 20, 10, 5, round)); response != nil || later != want {
			t.Errorf("response to round %d: response %v, later %v; want %v", round, response, later, want)
		}
	}
}

// The first leader of a group, which has never been a follower, defers responses too.
func TestFirstLeaderDefersConfirmedResponses(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	l := c.leader()
	l.read("r")
	c.settle()
	if got, want := l.out.Heartbeats.confirmed, l.eng.reads.Rounds; got != want || want == 0 {
		t.Errorf("responses up to round %d are deferred, want %d", got, want)
	}
}
