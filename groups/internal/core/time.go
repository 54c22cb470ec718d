package core

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The leader puts the group's time into the log, with the calls that it proposes. The time of a call is that of the
// latest stamp up to its entry, so it depends on the log alone. Package clock has the rule by which the leader finds
// it.
//
// Members hear the time with everything that a leader sends of the library's messages. One that has just started, and
// is about to lead, hears it from those that vote for it, and from the hellos of the others. Votes say of which leader
// it is, see [clock.Clock.Learn].

// Clocks tells the engine what the clocks of the node show, before the events of that moment.
func (r *Replica) SetClocks(at clock.Reading) { r.clocks = at }

// Learn implements Engine.
func (r *Replica) LearnTime(t clock.Time) { r.clock.Learn(r.clocks.Steady, t, 0) }

// keepTime has a leader's clock follow its wall clock.
func (l *leading) keepTime() {
	if l.isLeader() && !l.Fresh {
		l.clock.Lead(l.clocks, l.Time, l.term)
	}
}

// timeNow returns the group's time for others to hear, zero if this member cannot tell it.
func (e *env) timeNow() clock.Time {
	if !e.clock.Runs() {
		return 0
	}
	return e.clock.Leaders(e.clocks.Steady)
}

// withTime returns a message of the library as it is sent.
func (r *membership) withTime(m *raftpb.Message) *wire.Raft {
	out := &wire.Raft{HistoryID: r.historyID, Msg: m}
	if leads, votes := tellsTime(m.GetType()); leads || votes {
		out.Time = r.timeNow()
		if votes && out.Time != 0 {
			out.TimeTerm = r.clock.Term()
		}
	}
	return out
}

// tellsTime reports whether only leaders send such a message, or those who vote.
func tellsTime(t raftpb.MessageType) (leads, votes bool) {
	switch t {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		return true, false
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return false, true
	default:
		return false, false
	}
}

// hearTime takes the time that came with a message.
func (r *membership) hearTime(m *wire.Raft) {
	switch leads, votes := tellsTime(m.Msg.GetType()); {
	case leads && m.Msg.GetTerm() >= r.term && !r.isLeader():
		r.clock.Hear(r.clocks.Steady, m.Time, m.Msg.GetTerm())
	case votes:
		r.clock.Learn(r.clocks.Steady, m.Time, m.TimeTerm)
	}
}
