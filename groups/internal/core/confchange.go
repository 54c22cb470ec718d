package core

import (
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// confChanger makes configuration changes on the leader. It makes one change at a time. Join requests come first, and
// package member plans all other changes from the health of the members. Its fields are zero while this member is not
// the leader. See join.go and leave.go for examples.
type confChanger struct {
	component
	planDue        bool                        // run plan in the next Flush
	lastPlan       time.Duration               // time of the last plan
	stable         bool                        // the last plan found nothing to do or to wait for
	waitsForAbsent bool                        // the last plan found nothing to wait for except the removal of absent members
	pending        bool                        // a change is in the log but not applied
	pendingIndex   uint64                      // raft index of that change
	pendingMember  uint64                      // member whose role that change affects; zero if an earlier leader has proposed it
	joins          []joinRequest               // join requests, oldest first
	leaving        map[uint64]bool             // members that asked to be removed
	expelled       map[id.PeerID]time.Duration // peers that a user asked to remove, with the time of the last request
	probation      map[id.PeerID]time.Duration // peers that were removed for silence, with the time of removal
	probe          probe                       // the zero value unless a change waits for the members to respond
}

type joinRequest struct {
	peer id.PeerID
	m    *wire.Join
}

// maxIncarnations limits the members of one node. Joins precede removals, so a node in a crash loop could otherwise prevent all other changes.
const maxIncarnations = 2

const maxJoinRequests = 1024 // limits the join requests that a leader queues

const (
	planInterval       = 200 * time.Millisecond // between plans while a change may be due
	stablePlanInterval = 1 * time.Second        // between plans while the membership is stable
	expelTTL           = time.Second            // how long a request to expel a peer stays valid
	probationPeriod    = 60 * time.Second       // how long a peer that was removed for silence is on probation
	minProbationUptime = 5 * time.Second        // uptime of its bond before such a peer may vote again
)

func newConfChanger(p component) confChanger {
	return confChanger{
		component: p, planDue: true, leaving: make(map[uint64]bool), expelled: make(map[id.PeerID]time.Duration),
		probation: make(map[id.PeerID]time.Duration),
	}
}

// schedulePlan makes the next Flush run plan.
func (c *confChanger) schedulePlan() { c.planDue = true }

// queueJoin queues a peer's join request, replacing any earlier request from that peer.
func (c *confChanger) queueJoin(from id.PeerID, m *wire.Join) {
	if i := slices.IndexFunc(c.joins, func(j joinRequest) bool { return j.peer == from }); i >= 0 {
		c.joins[i].m = m
	} else if len(c.joins) < maxJoinRequests {
		c.joins = append(c.joins, joinRequest{from, m})
	}
	c.schedulePlan()
}

// nextJoin returns the oldest matching join request, and removes it and all older requests.
func (c *confChanger) nextJoin(match func(*wire.Join) bool) (joinRequest, bool) {
	for len(c.joins) > 0 {
		j := c.joins[0]
		c.joins = c.joins[1:]
		if match(j.m) {
			return j, true
		}
	}
	return joinRequest{}, false
}

// setLeaving records whether a member wants to be removed.
func (c *confChanger) setLeaving(m uint64, wants bool) {
	if wants {
		c.leaving[m] = true
		c.schedulePlan()
	} else {
		delete(c.leaving, m)
	}
}

// expel records a request to remove a disconnected peer. The requester repeats it.
func (c *confChanger) expel(peerID id.PeerID) {
	c.expelled[peerID] = c.now
	c.schedulePlan()
}

// isExpelled reports whether a user has recently asked to remove the peer.
func (c *confChanger) isExpelled(peerID id.PeerID) bool {
	at, ok := c.expelled[peerID]
	return ok && c.now-at < expelTTL
}

// startProbation records that a peer is being removed for silence.
func (c *confChanger) startProbation(peerID id.PeerID) {
	maps.DeleteFunc(c.probation, func(_ id.PeerID, at time.Duration) bool { return c.now-at >= probationPeriod })
	c.probation[peerID] = c.now
}

// onProbation reports whether a peer was removed for silence and has not been back for long enough. A flapping member
// does more harm as a voter than as a learner.
func (c *confChanger) onProbation(peerID id.PeerID) bool {
	at, ok := c.probation[peerID]
	if !ok || c.now-at >= probationPeriod {
		return false
	}
	p := c.peers[peerID]
	return !p.isUp() || c.now-p.upSince < minProbationUptime
}

// onAppended records that the log has a configuration change at index.
func (c *confChanger) onAppended(index uint64) { c.pending, c.pendingIndex = true, index }

// onApplied records that the change op at index has been applied.
func (c *confChanger) onApplied(index uint64, op member.Op) {
	if index >= c.pendingIndex {
		c.pending = false
	}
	if op.Kind == member.Remove {
		delete(c.leaving, op.Member.ID)
		clear(c.expelled)
	}
}

// onDropped handles an empty entry at index. It reports whether raft put that entry in place of the pending change.
func (c *confChanger) onDropped(index uint64) (dropped bool) {
	dropped = c.pending && index == c.pendingIndex
	c.pending = c.pending && !dropped
	c.schedulePlan()
	return dropped
}

func (c *confChanger) tick() {
	wait := planInterval
	if c.stable {
		wait = stablePlanInterval
	}
	if c.now-c.lastPlan >= wait {
		c.schedulePlan()
	}
}

// policyChanged makes the leader plan soon, because the policy determines the number of voters.
func (c *confChanger) policyChanged() { c.stable, c.waitsForAbsent = false, false }

func (c *confChanger) idle() bool {
	hasWork := c.planDue || c.pending || len(c.joins) > 0
	// An absent member may stay away for a long time, so the wait for its removal must not keep the group from quiescing.
	return !hasWork && (c.stable || c.waitsForAbsent)
}

// voterLimit returns MaxVoters, or less while members shut down. Those beyond the expected number may never return, so they give up
// their votes. Otherwise they would count as failed voters, and the next restart could cost the quorum. Followers compute it too.
func (c *confChanger) voterLimit() int {
	staying, anyClosing := 0, false
	for _, row := range c.table.All() {
		isSelf := row.ID == c.self
		mayBePromoted := (isSelf || c.bondedWith(row.Peer)) && c.preference(row) != member.Observer && !c.isVolatile(row)
		if c.isClosing(row) || (isSelf && c.r.departure.isShuttingDown()) {
			anyClosing = true
		} else if row.Voter || mayBePromoted {
			staying++
		}
	}
	if !anyClosing {
		return c.policy.MaxVoters
	}
	return min(c.policy.MaxVoters, max(staying, c.policy.Expect, minTolerantVoters))
}

// stableExceptAbsent reports whether the membership would be stable if its absent members were healthy. A learner that is
// not caught up may be needed to replace one of them.
func (c *confChanger) stableExceptAbsent(states []member.State) bool {
	states = slices.Clone(states)
	for i := range states {
		if s := &states[i]; c.r.monitor.absent(c.table.Get(s.ID)) {
			s.Healthy, s.Closing = true, false
		} else if !s.Voter && !s.Observer && !s.CaughtUp { // an observer is never promoted, so it cannot be that replacement
			return false
		}
	}
	return member.Stable(states, c.voterLimit())
}

// onJoin handles a join request. New members start as learners.
func (c *confChanger) onJoin(from id.PeerID, m *wire.Join) {
	if !c.isLeader() || !validMember(m.Member) {
		return
	}
	if row := c.table.Get(m.Member); row != nil {
		if row.Peer == from {
			c.admit(row)
		}
		return
	}
	if c.table.WasRemoved(m.Member) {
		c.sendRemoved(from, m.Member)
		return
	}
	if c.r.policies.compatible(from) && len(c.table.ByPeer(from)) < maxIncarnations {
		c.queueJoin(from, m)
	}
}

// sendRemoved notifies a member of its removal. The recipient then leaves permanently, so nothing is sent while the
// removal may not be durable here. In that case the member is notified on its next request, or by the leader.
func (c *confChanger) sendRemoved(to id.PeerID, member uint64) {
	if c.r.disk.pendingCallback() == nil {
		if p := c.peers[to]; p.introduced() && p.hello.Progress.Held != 0 {
			c.r.hellos.sendHello(to, false) // tells whether this history has the writes in the member's store
		}
		c.send(to, &wire.Removed{HistoryID: c.historyID, Member: member})
	}
}

// admit notifies a member that it has been added, and sends it the ancestry of the history.
func (c *confChanger) admit(row *member.Row) {
	c.send(row.Peer, &wire.Admitted{Ancestry: c.ancestry, Member: row.ID})
}

// onLeave handles a member's request to be removed.
func (c *confChanger) onLeave(from id.PeerID, m *wire.Leave) {
	if c.table.WasRemoved(m.Member) {
		if c.r.disk.pendingCallback() == nil { // see sendRemoved
			c.send(from, &wire.Left{HistoryID: c.historyID, Member: m.Member})
		}
		return
	}
	if h := c.peers[from].hello; h != nil && !h.Leaving {
		return // the hello that canceled the departure may have overtaken the request
	}
	if row := c.table.Get(m.Member); c.isLeader() && row != nil && row.Peer == from { // a peer may remove only its own member
		c.setLeaving(m.Member, true)
	}
}

// onLeft handles a Left message, which either confirms this member's removal or reports that the sender has left
// permanently.
func (c *confChanger) onLeft(from id.PeerID, m *wire.Left) {
	if m.Member == c.self {
		c.r.departure.confirm()
		return
	}
	if row := c.table.Get(m.Member); row != nil && row.Peer == from {
		c.departed[m.Member] = true // kept across terms, so that any later leader removes it
		c.schedulePlan()
	}
}

// plan proposes the next configuration change, if one is due and none is pending.
func (c *confChanger) plan() {
	l := &c.r.leader
	if !c.planDue || !c.isLeader() || c.r.rounds.paused() { // a recovery round relies on the log that this member has reported
		return
	}
	// An earlier leader may have left a change in this log or in another member's. Until the tail is scanned and an entry of this
	// term is committed, a second change could create two quorums that do not overlap.
	if l.TailUnknown || !l.ownTermCommitted() {
		return
	}
	// Raft treats all entries of earlier terms as possible changes, so the leader must also have applied those.
	if c.pending || c.applied < l.termStart || c.applied < c.pendingIndex {
		return // raft accepts a change only after the previous change is applied
	}
	c.planDue, c.lastPlan = false, c.now
	// The member may have been added, and even removed again, while its request was queued.
	isNew := func(m *wire.Join) bool { return c.table.Get(m.Member) == nil && !c.table.WasRemoved(m.Member) }
	if j, ok := c.nextJoin(isNew); ok {
		c.propose(member.Op{Kind: member.Add, Member: wire.Member{
			ID: j.m.Member, Peer: j.peer, Nonce: j.m.Nonce, Preference: j.m.Preference, Durable: j.m.Durable,
		}})
		return
	}
	c.notifyRemoved()
	c.expireProbe()
	states := c.r.monitor.states(0)
	op, ok := member.Plan(states, c.voterLimit())
	c.stable = !ok && member.Stable(states, c.voterLimit())
	waiting := !ok && !c.stable // no change is possible now, but one may become due
	c.waitsForAbsent = waiting && c.stableExceptAbsent(states)
	l.yieldIfSurplus(states)
	if c.cfg.Bugs.UnsafeRemoval {
		op, ok = unsafeRemovalPlan(states, op, ok)
	}
	if c.cfg.Bugs.UnsafeExpel {
		op, ok = c.unsafeExpelPlan(op, ok)
	}
	unchecked := c.cfg.Bugs.UnsafeRemoval || c.cfg.Bugs.UnsafeExpel
	// A member that looks healthy may have just failed, and a change that relies on it could cost the quorum; see probe.go.
	ok = ok && (c.confirmed(op) || unchecked)
	l.advanceCaughtUpIndex()
	if !ok {
		return
	}
	if row := c.table.Get(op.Member.ID); op.Kind == member.Remove && !c.bondedWith(row.Peer) {
		c.startProbation(row.Peer)
	}
	c.propose(op)
}

// notifyRemoved notifies removed peers that still consider themselves members. It covers only removals that are in the
// log, because an unknown member may also mean that this leader has been deposed.
func (c *confChanger) notifyRemoved() {
	for _, peerID := range c.bondedIf(func(p *peer) bool {
		return p.announcesHistory(c.historyID) && c.table.WasRemoved(p.hello.Member)
	}) {
		c.sendRemoved(peerID, c.peers[peerID].hello.Member)
	}
}

// onExpel makes the leader treat a disconnected peer as dead for expelTTL.
func (c *confChanger) onExpel(m *wire.Expel) {
	if c.isLeader() && c.table.Has(m.Peer) {
		c.expel(m.Peer)
	}
}

// propose appends a configuration change to the log. The leader plans again once it is applied.
func (c *confChanger) propose(op member.Op) {
	if last, err := c.log.LastIndex(); err == nil && c.rn.ProposeConfChange(encodeChange(op)) {
		c.onAppended(last + 1)
		c.pendingMember = op.Member.ID
	}
	c.schedulePlan()
}

// onCommitted handles a configuration change that is being delivered.
func (c *confChanger) onCommitted(index uint64, op member.Op) {
	c.r.membersChanged()
	if !c.isLeader() {
		return
	}
	c.onApplied(index, op)
	switch row := c.table.Get(op.Member.ID); {
	case op.Kind == member.Add && row != nil:
		c.admit(row)
		c.r.markers.onMemberAdded()
	case op.Kind == member.Remove:
		c.r.monitor.forget(op.Member.ID)
	}
}
