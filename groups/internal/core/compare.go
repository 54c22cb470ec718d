package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	// An automatic comparison starts compareDelay after a change, plus a part of compareSpread that depends on the history,
	// so that the groups of a node do not all hash at once. See also firstPause.
	compareDelay  = 20 * time.Second
	compareSpread = 15 * time.Second

	// Once half of the members have sent a hash, the others get stragglerTimeout plus stragglerFactor times as long.
	stragglerTimeout = 10 * time.Second
	stragglerFactor  = 4
	maxCompareTime   = 5 * time.Minute // limits a round until then

	compareRetryInterval = time.Second

	// firstPauseDelay is shorter than quiesceDelay, so that the first comparison starts before the group quiesces.
	firstPauseDelay = quiesceDelay * 2 / 3
)

// comparer compares the states of the members. A round appends nothing to the log, and keeps a quiescent group awake
// only while it handles a message.
//
// Example: b is the leader, and its log ends at index 21.
//
//	b -> a, c  HashRequest   index 21; it arrives before entry 22, so no member has passed that index
//	a, b, c    each hashes its state after entry 21 (stateHasher)
//	a, c -> b  HashResponse
//	b -> a, c  Comparison    the members that differ from the majority or were not compared (judge)
//
// Before b reports a difference, it runs a second round in which each member encodes its state several times. That
// distinguishes an unstable encoding from different states. A member whose request or response is lost is reported as late.
// Rounds repeat while a member is late or fails to hash, and once after a report has changed, in case a Comparison was lost.
type comparer struct {
	component

	// All members maintain these fields, so that a new leader does not repeat the last comparison.
	last     *wire.Comparison // nil before the first comparison
	stale    bool             // a comparison is needed even without new commands
	suspects []id.PeerID      // members that have differed from the majority, and have not been found equal since

	round     *compareRound // in progress on the leader, or nil
	requested bool          // a member is waiting for a new round
	dueAt     time.Duration // start of the next automatic round, or zero
	notBefore time.Duration // end of the members' cooldowns
}

// compareRound is the leader's state of one comparison.
type compareRound struct {
	request  *wire.HashRequest
	members  []memberHash
	waiting  int // members that were asked and have not responded
	hashed   int // members that have sent a hash
	commands Index
	agreed   Index
	start    time.Duration
	deadline time.Duration
	first    *wire.Comparison // the difference that this round examines, or nil
}

// invalidate records that a member may have another state than in the last comparison.
func (c *comparer) invalidate() { c.stale = true }

func (c *comparer) diverged() bool { return c.last != nil && c.last.Diverged() }

// unresolved reports whether the last comparison did not find all members equal.
func (c *comparer) unresolved() bool { return c.last != nil && len(c.last.Exceptions) > 0 }

// onMemberChange handles a committed configuration change. A new member has not been compared yet, and the removal of a member can
// end a report.
func (c *comparer) onMemberChange(kind member.OpKind) {
	if kind == member.Add || (kind == member.Remove && c.unresolved()) {
		c.invalidate()
	}
}

// agreed returns the last index at which all members were found equal, or zero.
func (c *comparer) agreed() Index {
	if c.last == nil {
		return 0
	}
	return c.last.Agreed
}

// needed reports whether an automatic comparison could have a new result.
func (c *comparer) needed() bool {
	if !c.cfg.CompareStates || c.userIndex == 0 {
		return false
	}
	changed := c.last == nil || c.stale || c.last.Commands != c.userIndex
	// A single member has no other state to compare with, but only another round can end the report about a removed member.
	return changed && (len(c.conf.Voters)+len(c.conf.Learners) > 1 || c.unresolved())
}

// work finishes, schedules and starts rounds on the leader.
func (c *comparer) work() {
	if !c.isLeader() || !c.cfg.Snapshots {
		return
	}
	if x := c.round; x != nil && (x.waiting == 0 || c.now >= x.deadline) {
		c.finish()
	}
	switch {
	case c.round != nil:
	case c.requested:
		c.requested = false
		c.start(true, nil)
	case c.dueAt != 0 && (c.now >= c.dueAt || c.firstPause()): // a scheduled round starts early if the group is about to quiesce
		c.start(false, nil)
	case c.dueAt == 0 && c.needed():
		c.dueAt = max(c.now+compareDelay+compareSpread*time.Duration(c.historyID[0])/256, c.notBefore)
	}
}

// firstPause reports whether a group that has not been compared is about to quiesce. Comparing it now saves waking it
// later, which matters on a node that opens thousands of groups and leaves them idle.
func (c *comparer) firstPause() bool {
	return c.last == nil && c.now >= c.notBefore && c.now-c.r.quiescer.busyAt >= firstPauseDelay
}

// wakeAt returns the time at which work must run without an event, or zero.
func (c *comparer) wakeAt() time.Duration {
	switch {
	case c.round == nil:
		return c.dueAt
	case c.round.waiting == 0:
		return c.now
	default:
		return c.round.deadline
	}
}

// stepDown drops the leader's state. Members repeat their requests to the next leader.
func (c *comparer) stepDown() {
	c.stale = c.stale || c.round != nil
	c.round = nil
	c.requested = false
	c.dueAt = 0
}

// start asks all members for the hash of their state at the end of the log.
func (c *comparer) start(onDemand bool, first *wire.Comparison) {
	index, err := c.log.LastIndex()
	if err != nil {
		return
	}
	request := &wire.HashRequest{
		HistoryID: c.historyID, Round: c.newRoundID(), Index: index, OnDemand: onDemand, Repeat: first != nil || c.diverged(),
	}
	x := &compareRound{request: request, commands: c.userIndex, agreed: c.agreed(), start: c.now, deadline: c.now + maxCompareTime, first: first}
	c.round = x
	c.stale = false
	c.dueAt = 0
	for _, row := range c.table.All() {
		if x.member(row.Peer) != nil {
			continue // the table also has an earlier incarnation of the node
		}
		m := memberHash{peer: row.Peer, finding: wire.Late}
		switch p := c.peers[row.Peer]; {
		case row.Peer == c.cfg.Self:
			m.waiting = true
		case !p.isUp():
			m.finding = wire.Disconnected
		case c.isOutsider(p):
		case !p.comparesStates():
			m.finding = wire.Unsupported
		default:
			m.waiting = true
			c.send(row.Peer, request)
		}
		if m.waiting {
			x.waiting++
		}
		x.members = append(x.members, m)
	}
	c.r.hasher.onRequest(c.cfg.Self, request)
}

// comparesStates reports whether a peer, which may be nil, has announced wire.ComparesStates on its current bond.
func (p *peer) comparesStates() bool {
	return p.introduced() && p.hello.Condition&wire.ComparesStates != 0
}

// member returns the record of a node, or nil.
func (x *compareRound) member(peerID id.PeerID) *memberHash {
	i := slices.IndexFunc(x.members, func(m memberHash) bool { return m.peer == peerID })
	if i < 0 {
		return nil
	}
	return &x.members[i]
}

// onResponse records the response of a member.
func (c *comparer) onResponse(from id.PeerID, response *wire.HashResponse) {
	c.notBefore = max(c.notBefore, c.now+response.Cooldown) // also if the response is late
	if c.dueAt != 0 {
		c.dueAt = max(c.dueAt, c.notBefore)
	}
	x := c.round
	if x == nil || x.request.Round != response.Round {
		return
	}
	m := x.member(from)
	if m == nil || !m.waiting {
		return
	}
	*m = memberHash{peer: from, finding: response.Finding, hash: response.Hash, encoding: response.Encoding}
	m.suspect = slices.Contains(c.suspects, from)
	x.waiting--
	x.agreed = max(x.agreed, response.Agreed)
	if m.finding == wire.Equal || m.finding == wire.Unstable {
		x.hashed++
		x.commands = response.Commands
	}
	if x.hashed >= x.waiting {
		x.deadline = min(x.deadline, c.now+stragglerTimeout+stragglerFactor*(c.now-x.start))
	}
}

// onPeerDown stops waiting for a member.
func (c *comparer) onPeerDown(peerID id.PeerID) {
	if c.round != nil {
		c.onResponse(peerID, &wire.HashResponse{Round: c.round.request.Round, Finding: wire.Disconnected})
	}
}

// finish publishes the result of the round, or starts a second round to examine a difference.
func (c *comparer) finish() {
	x := c.round
	c.round = nil
	result := &wire.Comparison{
		HistoryID: c.historyID, Commands: x.commands, Agreed: x.agreed, Members: len(x.members), Exceptions: judge(x.members),
	}
	switch {
	case result.Diverged() && !x.request.Repeat:
		c.start(x.request.OnDemand, result)
		return
	case !result.Diverged() && x.first != nil: // later commands have overwritten the difference, or its member has failed
		result = x.first
	case len(result.Exceptions) == 0:
		result.Agreed = result.Commands
	}
	result.Round = x.request.Round
	for _, m := range x.members {
		if c.peers[m.peer].comparesStates() {
			c.send(m.peer, result)
		}
	}
	c.publish(result)
}

// onComparison handles the result of the leader's round.
func (c *comparer) onComparison(from id.PeerID, result *wire.Comparison) {
	if from == c.leaderPeer() {
		c.stale = false
		c.publish(result)
	}
}

// publish passes a result to the driver and to the requests that are waiting for it.
func (c *comparer) publish(result *wire.Comparison) {
	changed := c.last == nil || !slices.Equal(result.Exceptions, c.last.Exceptions)
	newReport := changed && (result.Diverged() || c.diverged()) // a member that has missed it would keep the previous report
	incomplete := len(result.With(wire.Late)) > 0 || len(result.With(wire.HashFailed)) > 0
	c.stale = c.stale || newReport || incomplete
	c.last = result
	c.suspects = slices.DeleteFunc(c.suspects, func(peerID id.PeerID) bool {
		f := result.FindingOf(peerID) // Equal also for a removed member
		return f == wire.Equal || f == wire.Differs
	})
	c.suspects = append(c.suspects, result.With(wire.Differs)...)
	c.out.Comparisons = append(c.out.Comparisons, result)
	c.r.requests.onCompared(result)
}

// onRequest handles a request for a comparison on demand.
func (c *comparer) onRequest(m *wire.CompareRequest) {
	// A member repeats its request until it has the result, so a request that names the round in progress needs no further round.
	if c.isLeader() && (c.round == nil || c.round.request.Round != m.Round) {
		c.requested = true
	}
}

// process takes the next step of a RequestCompare.
func (c *comparer) process(q *Request) (response Response, done bool) {
	leader, reachable := c.reachableLeader()
	// Without the leader's hello, the request would fail below as if the leader could not compare states.
	knowsRelease := c.isLeader() || c.peers[leader].introduced()
	// An offline member is still catching up or serves no calls, so the request waits until its state is current.
	ready := reachable && c.r.online() && knowsRelease
	justSent := q.sent && c.now-q.lastAttempt < compareRetryInterval
	switch {
	case q.Comparison != nil:
		return Response{Request: q}, true
	case q.canceled:
		return Response{Request: q, Outcome: FailedCanceled, Failure: "the request was canceled"}, true
	case !ready && c.now-q.lastAttempt >= c.cfg.Patience:
		return Response{Request: q, Outcome: FailedOffline, Failure: cmp.Or(c.r.reporter.offlineText(), "the leader is unreachable")}, true
	case !ready || justSent:
		return Response{}, false
	}
	q.sent = true
	q.lastAttempt = c.now
	m := &wire.CompareRequest{HistoryID: c.historyID, Round: q.round}
	switch {
	case c.isLeader():
		c.onRequest(m)
	case c.peers[leader].comparesStates():
		c.send(leader, m)
	default:
		text := "the leader, " + c.cfg.PeerName(leader) + ", has no snapshots, and cannot compare states"
		return Response{Request: q, Outcome: FailedClosed, Failure: text}, true
	}
	return Response{}, false
}
