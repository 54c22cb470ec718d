package core

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A program can run a function on the leader; see groups.Group.Lead. Members announce in their hellos whether they wait to run it, and
// whether it runs. A leader that cannot run it transfers leadership to a member that can. A new leader withholds its fencing token, and so
// its function, while the function of another member still runs. Commands and elections depend on neither; see decision 52.

// Work describes the calls of Lead on a member.
type Work uint8

const (
	WorkChanged Work = 1 << iota // always set, so that a Work is never zero
	WorkWanted                   // a call waits for the leadership, or runs a function that is not stuck
	WorkRunning                  // a function runs, or is about to
	WorkFailed                   // a function has failed, and no other one works; each failure is reported once
)

const (
	// minLeadership lets the member that has requested a transfer see its result, before a leader without work passes the role on.
	minLeadership = transferRetryInterval
	// FailureMemory is how long a member whose function has failed ranks below the other candidates.
	FailureMemory = yieldInterval
)

// candidacy announces this member's Work, and compares it with the Work of the other members.
type candidacy struct {
	component
	work      Work
	inUse     bool          // this member has seen a call of Lead on any member
	reports   bool          // inUse is set, or another member reports its Work
	failedAt  time.Duration // time of a recent failure of the function, or zero
	startedAt time.Duration // time at which WorkRunning was set

	transferTerm uint64    // the term that a transfer has offered to this member
	stuck        id.PeerID // a member whose function has become stuck during this member's leadership, until that is reported
}

// update handles a RequestWork. The hello must precede any transfer of the leadership, or the successor would not wait.
func (c *candidacy) update(w Work) {
	if w&WorkFailed != 0 {
		c.failedAt = max(c.now, 1)
	}
	if w&WorkFailed != 0 || c.work&WorkRunning == 0 { // tick forgets a failure only after an uninterrupted run
		c.startedAt = c.now
	}
	c.work = w
	c.inUse, c.reports = true, true
	c.r.hellos.announce()
	c.statusChanged()
}

// onHello must be called with the condition of each hello.
func (c *candidacy) onHello(from id.PeerID, peer wire.Condition) {
	if c.isLeader() && isStuck(peer) { // a closing member then disconnects at once
		c.stuck = from
	}
	// inUse does not spread from member to member, so it ends with a rollout of a program that no longer calls Lead.
	c.inUse = c.inUse || peer&(wire.Candidate|wire.Working) != 0
	if !c.reports && peer&wire.ReportsWork != 0 {
		c.reports = true
		c.r.hellos.announce()
	}
	if c.inUse {
		c.r.requests.ready = true // a RequestToken may wait for this peer
	}
}

// onRaft must be called with each raft message that this member accepts.
func (c *candidacy) onRaft(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgTimeoutNow {
		c.transferTerm = m.GetTerm() + 1
	}
}

// condition returns this member's flags. They are zero in a group without calls of Lead.
func (c *candidacy) condition() (flags wire.Condition) {
	if c.reports {
		flags |= wire.ReportsWork
	}
	if c.work&WorkWanted != 0 {
		flags |= wire.Candidate
	}
	if c.work&WorkRunning != 0 {
		flags |= wire.Working
	}
	if c.failedAt != 0 {
		flags |= wire.WorkFailed
	}
	return flags
}

// conditionOf returns the flags of a member, or zero if it is not connected.
func (c *candidacy) conditionOf(row *member.Row) wire.Condition {
	switch {
	case row.ID == c.self:
		return c.condition()
	case c.bondedWith(row.Peer):
		return c.peers[row.Peer].condition
	default:
		return 0
	}
}

// ranksKnown reports whether the candidates among the voters are known. A voter that does not report its work could take the role
// back, or be a candidate without announcing it.
func (c *candidacy) ranksKnown() bool {
	isUnknown := func(row *member.Row) bool {
		canLead := row.Voter && c.bondedWith(row.Peer)
		isSilent := canLead && c.conditionOf(row)&wire.ReportsWork == 0
		return isSilent && c.responseOverdue(row.Peer, c.peers[row.Peer].upSince, c.cfg.Heartbeat) // a restarted member first needs a hello
	}
	return c.inUse && !slices.ContainsFunc(c.table.All(), isUnknown)
}

func (c *candidacy) rankOf(row *member.Row) member.Rank {
	switch flags := c.conditionOf(row); {
	case flags&wire.Candidate == 0, flags&wire.Lagging != 0: // a lagging leader would pass the role back
		return member.NoCandidate
	case flags&wire.WorkFailed != 0:
		return member.FailedCandidate
	default:
		return member.Candidate
	}
}

// setRanks completes the leader's view of the members. A member that is about to lose its vote is no candidate.
func (c *candidacy) setRanks(states []member.State) {
	if !c.ranksKnown() {
		return
	}
	for i := range states {
		if s := &states[i]; !s.Observer {
			s.Rank = c.rankOf(c.table.Get(s.ID))
		}
	}
}

// hasVoterAbove reports whether a connected voter, which may be this member, has a higher rank.
func (c *candidacy) hasVoterAbove(rank member.Rank) bool {
	return slices.ContainsFunc(c.table.All(), func(row *member.Row) bool { return row.Voter && c.rankOf(row) > rank })
}

// outranked reports whether this member leads although another voter is a better candidate.
func (c *candidacy) outranked() bool {
	if !c.isLeader() || !c.ranksKnown() {
		return false
	}
	self := c.table.Get(c.self)
	return self != nil && c.hasVoterAbove(c.rankOf(self))
}

// unattended reports whether the group has had a candidate, and now has none that can become the leader.
func (c *candidacy) unattended() bool { return c.ranksKnown() && !c.hasVoterAbove(member.NoCandidate) }

func (c *candidacy) idle() bool { return c.failedAt == 0 && !c.outranked() }

// tick forgets an old failure, and transfers leadership to a better candidate.
func (c *candidacy) tick() {
	hasRecovered := c.work&WorkRunning != 0 && c.now-c.startedAt >= yieldDelay
	if hasRecovered || c.now-c.failedAt >= FailureMemory {
		c.failedAt = 0
	}
	l := &c.r.leader
	// A transfer that fails blocks the commands for an election timeout.
	mayTransfer := l.lastTransfer == 0 || c.now-l.lastTransfer >= 2*c.r.election.timeout()
	// Until a new leader has committed an entry, it does not know which members are current enough to succeed it.
	if !c.outranked() || !mayTransfer || !l.ownTermCommitted() {
		return
	}
	states := c.r.monitor.states(0)
	to, _ := member.Successor(states)
	successor, delay := member.Find(states, to), minLeadership
	if successor.Rank == member.FailedCandidate {
		delay = yieldDelay // if all functions fail, the role would otherwise circle at full speed
	}
	if successor.Rank > member.Find(states, c.self).Rank && c.now-l.since >= delay {
		l.transferTo(to)
	}
}

func isStuck(c wire.Condition) bool { return c&(wire.Working|wire.Candidate) == wire.Working }

// predecessor returns a member whose function still runs, or zero, and whether this leader must wait for it.
func (c *candidacy) predecessor(maxWait time.Duration) (working id.PeerID, wait bool) {
	works := func(p *peer) bool {
		return p.announcesHistory(c.historyID) && p.announces(wire.Working)
	}
	for _, peerID := range c.bondedIf(works) {
		if !c.canReportEnd(peerID) {
			continue
		}
		// A stuck function may never return, so the leader reports it instead of waiting.
		if !isStuck(c.peers[peerID].condition) && c.now-c.r.leader.since < maxWait {
			return peerID, true
		}
		working = peerID
	}
	working, c.stuck = cmp.Or(working, c.stuck), id.PeerID{}
	return working, false
}

// canReportEnd reports whether this leader would learn that the function of a peer has returned. That is not so after a crash or in a
// partition, where a wait would only delay the failover.
func (c *candidacy) canReportEnd(peerID id.PeerID) bool {
	p := c.peers[peerID]
	if p.hello.Leaving || p.announces(wire.Closing) { // it gets no heartbeats, and closes its bond when it has stopped
		return true
	}
	// Followers exchange no messages, so after a transfer each member gets the time to respond to its new leader.
	since := c.r.leader.since
	isFailover := c.transferTerm != c.term && p.lastSeen < since
	return !isFailover && !c.responseOverdue(peerID, max(p.lastSeen, since), maxMissedHeartbeats*c.cfg.Heartbeat)
}
