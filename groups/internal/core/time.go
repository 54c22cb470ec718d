package core

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The leader stamps the entries that it proposes with the group time. A call has the time of the latest stamp at or
// before its entry, so its time depends only on the log. Package clock and [timekeeper] define how the leader
// computes the time.
//
// Followers learn the time from the leader's appends, heartbeats and snapshots. A member that has just started and is
// about to be elected learns it from vote responses and hellos. A vote response includes the term of the leader that
// its time came from; see [clock.Clock.ObservePeer].

// SetClocks implements Engine.
func (r *Replica) SetClocks(at clock.Reading) { r.clocks = at }

// LearnTime implements Engine.
func (r *Replica) LearnTime(t clock.Time) { r.clock.ObservePeer(r.clocks.Monotonic, t, 0) }

// advanceClock moves the leader's group time toward the wall clocks of the voters.
func (l *leaderState) advanceClock() {
	if l.isLeader() && !l.TailUnknown { // the time must not fall behind the latest stamp in the tail of the log
		l.r.timekeeper.lead()
	}
}

// timeNow returns the group time to send to peers, or zero if this member does not know it.
func (e *env) timeNow() clock.Time {
	if !e.clock.Running() {
		return 0
	}
	return e.clock.LeaderTime(e.clocks.Monotonic)
}

// settledTime returns the group time for votes and hellos. It is zero until this member knows of a committed time, because
// the leader may have set the time back without reaching this member.
func (ms *membership) settledTime() clock.Time {
	if ms.time == 0 {
		return 0
	}
	return ms.timeNow()
}

// withTime wraps a raft message for sending, and adds the group time if its type carries one.
func (ms *membership) withTime(m *raftpb.Message) *wire.Raft {
	out := &wire.Raft{HistoryID: ms.historyID, Msg: m}
	switch leads, votes := carriesTime(m.GetType()); {
	case leads:
		out.Time = ms.timeNow()
	case votes:
		out.Time = ms.settledTime()
		if out.Time != 0 {
			out.TimeTerm = ms.clock.Term()
		}
	}
	return out
}

// carriesTime reports whether a message type carries the time of a leader or the time of a voter.
func carriesTime(t raftpb.MessageType) (leads, votes bool) {
	switch t {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		return true, false
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return false, true
	default:
		return false, false
	}
}

// mayCarryOlderTime reports whether urgent messages of the leader that has set the clock may have overtaken m.
func (ms *membership) mayCarryOlderTime(m *wire.Raft) bool {
	return m.Msg.GetTerm() == ms.clock.Term() && !wire.Urgent(m)
}

// observeTime updates the group time from a message.
func (ms *membership) observeTime(m *wire.Raft) {
	switch leads, votes := carriesTime(m.Msg.GetType()); {
	case leads && (m.Msg.GetTerm() < ms.term || ms.isLeader()):
		// The sender may have been deposed, and a leader keeps its own time.
	case leads && ms.mayCarryOlderTime(m) && ms.time != 0:
		// A delayed message must not set the clock back. While the log has no time, however, the leader may really have done that.
		ms.clock.ObservePeer(ms.clocks.Monotonic, m.Time, m.Msg.GetTerm())
	case leads:
		ms.clock.ObserveLeader(ms.clocks.Monotonic, m.Time, m.Msg.GetTerm())
	case votes:
		ms.clock.ObservePeer(ms.clocks.Monotonic, m.Time, m.TimeTerm)
	}
}
