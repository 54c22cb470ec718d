package core

import "time"

// During a hold, the leader queues calls instead of appending them, so that a backup can determine the ends of the logs
// of several groups at one point in time. Elections, replication and reads continue. A hold ends at its deadline, with
// the leader's term, or with the next RequestHold.

// LogEnd identifies the last command in a leader's log.
type LogEnd struct {
	History HistoryID
	Term    uint64 // the leader's term
	Index   Index
}

// hold handles a RequestHold.
func (l *leaderState) hold(q *Request) Response {
	if !l.knowsTail() {
		return Response{Request: q, Failure: "the leader has changed"}
	}
	l.heldUntil = l.now + q.Hold
	return Response{Request: q, End: LogEnd{History: l.historyID, Term: l.term, Index: l.Last}}
}

// held reports whether a hold is in effect.
func (l *leaderState) held() bool { return l.heldUntil > l.now }

// flushDeadline returns the earlier of a deadline, which is zero if there is none, and the end of the hold.
func (l *leaderState) flushDeadline(other time.Duration) time.Duration {
	if l.held() && (other == 0 || l.heldUntil < other) {
		return l.heldUntil
	}
	return other
}
