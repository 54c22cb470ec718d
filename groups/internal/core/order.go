package core

import (
	"maps"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// An operator ends a conflict with an order to merge, which names the history to keep.
//
// Example: a leads one history and c the other. An operator asks b, a follower of a, to merge them.
//
//	a <-> c    Hello       each reports writes that the other lacks, so both detect the conflict
//	b -> a, c  MergeOrder  repeated until the histories have merged or the operator cancels
//	a <-> c    the protocol in merge.go

const (
	orderInterval = 300 * time.Millisecond // a pending merge order is repeated at this interval
	orderTTL      = 2 * time.Second        // and expires after this time
)

// order is the last MergeOrder for this history and another one.
type order struct {
	keep wire.HistoryID
	at   time.Duration
}

// isOrdered reports whether an operator wants this history to merge with another.
func (c *conflictDetector) isOrdered(other wire.HistoryID) bool {
	o, ordered := c.orders[other]
	return ordered && c.now-o.at < orderTTL
}

// orderedToKeep reports whether that order keeps the given history.
func (c *conflictDetector) orderedToKeep(keep, other wire.HistoryID) bool {
	return c.isOrdered(other) && c.orders[other].keep == keep
}

// onOrder records that an operator wants this history to merge with another.
func (c *conflictDetector) onOrder(from id.PeerID, m *wire.MergeOrder) {
	if from != c.cfg.Self && !c.peers[from].announces(wire.KeepsApart) {
		return // the order does not say which history to keep
	}
	other := m.Drop
	if other == c.historyID {
		other = m.Keep
	} else if m.Keep != c.historyID {
		return
	}
	if !c.inHistory() || len(c.bondedIf(func(p *peer) bool { return p.announcesHistory(other) })) == 0 {
		return
	}
	if c.orders == nil {
		c.orders = make(map[wire.HistoryID]order)
	}
	maps.DeleteFunc(c.orders, func(_ wire.HistoryID, o order) bool { return c.now-o.at >= orderTTL })
	c.orders[other] = order{m.Keep, c.now}
}

// process repeats the order for a RequestMerge until the two histories have merged.
func (c *conflictDetector) process(q *Request) (a Response, done bool) {
	fail := func(outcome Failure, reason string) (Response, bool) {
		return Response{Request: q, Outcome: q.outcome(outcome), Failure: reason}, true
	}
	_, led := c.reachableLeader()
	other, otherLed := c.r.merger.leaderOf(q.History)
	bothLed := led && otherLed
	if bothLed && (c.mergeState.Phase == genesis.Frozen || c.peers[other].hello.Frozen) {
		q.since = c.now // the merge is in progress, so the request must not time out
	}
	late := c.now-q.since >= max(c.cfg.Patience, 2*orderTTL)
	switch {
	case c.mergedInto(q.history) == c.mergedInto(q.History):
		return Response{Request: q}, true
	case q.canceled:
		return fail(FailedCanceled, "the request was canceled")
	case c.historyID != q.history:
		return fail(FailedOffline, "this member has left its history")
	case c.dissolution != nil: // the history has ended, and this member is saving its copy
		return a, false
	case late && bothLed:
		return fail(FailedOffline, "the leaders have not started the merge; they must be connected, and all members of both histories must run the same version of the program and of mosaik")
	case late:
		return fail(FailedOffline, "a merge needs the leaders of both histories, and this member cannot reach one of them")
	case !bothLed || !c.r.merger.leadersAnnounce(c.peers[other], wire.KeepsApart) || c.now-q.lastAttempt < orderInterval:
		return a, false
	}
	q.lastAttempt, q.sent = c.now, true
	m := &wire.MergeOrder{Keep: q.history, Drop: q.History}
	if q.Keep == q.History {
		m.Keep, m.Drop = m.Drop, m.Keep
	}
	c.onOrder(c.cfg.Self, m)
	for _, peerID := range c.bondedIf(func(p *peer) bool { return p.introduced() && p.announces(wire.KeepsApart) }) {
		c.send(peerID, m)
	}
	return a, false
}
