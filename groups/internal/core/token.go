package core

import "github.com/mosaik-go/mosaik/groups/internal/clock"

// A leader's fencing token is a group time that is later than every stamp in its log. The leader issues the token once it
// has committed a stamp of at least that time in the same term. Every later leader has that stamp, so its token is higher.
// Unlike the term, the time continues in a group that starts from this group's state.

// processToken takes the next step of a RequestToken.
func (k *timekeeper) processToken(q *Request) (a Response, done bool) {
	switch {
	case q.canceled:
		return Response{Request: q, Outcome: FailedCanceled, Failure: "the request was canceled"}, true
	// A token belongs to one leadership. Terms are comparable only within a history, so the history must be the same too.
	case !k.isLeader() || q.history != k.historyID || k.tokenOutdated(q):
		return Response{Request: q, Outcome: FailedOffline, Failure: "the leader has changed"}, true
	case q.Token != 0 && k.time >= q.Token: // the stamp is committed
		var wait bool
		q.Overlaps, wait = k.r.candidacy.predecessor(q.MaxWait)
		return Response{Request: q}, !wait
	case !k.mayStamp():
		return Response{}, false
	}
	if q.Token == 0 {
		at, ok := k.stampCommands()
		if !ok {
			return Response{}, false
		}
		at = max(at, max(k.r.leader.Time, k.token)+clock.Resolution)
		k.token = at - at%clock.Resolution
		q.Token, q.term = k.token, k.term
	}
	if k.r.leader.Time < q.Token {
		k.proposeStamp()
	}
	return Response{}, false
}

// tokenOutdated reports whether a request has a token from an earlier term. Another leader may have issued a higher token since.
func (k *timekeeper) tokenOutdated(q *Request) bool { return q.Token != 0 && q.term != k.term }

// awaitsStamp reports whether a RequestToken may be waiting for the next committed stamp.
func (k *timekeeper) awaitsStamp() bool { return k.token > k.time }
