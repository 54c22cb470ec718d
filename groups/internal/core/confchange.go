package core

import (
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// confChanger makes configuration changes on the leader. It adds the members that ask to join and otherwise makes one
// change at a time, as package member plans from the health of the members. Its fields are zero while this member is
// not the leader. See join.go and leave.go for examples.
type changes struct {
	part
	look     bool                        // run plan in the next Flush
	looked   time.Duration               // time of the last plan
	calm     bool                        // the last plan found nothing to do or to wait for
	pending  bool                        // a change is in the log but not applied
	at       uint64                      // raft index of that change
	joins    []joiner                    // join requests, oldest first
	quitting map[uint64]bool             // members that asked to be removed
	expelled map[id.PeerID]time.Duration // peers that a user asked to remove, with the time of the last request
	silenced map[id.PeerID]time.Duration // peers that were removed for silence, with the time of removal

	intent member.Op     // change that is waiting for the members to respond; zero if none
	asked  time.Duration // time at which the members were probed
}

type joiner struct {
	peer id.PeerID
	m    *wire.Join
}

const joinsMost = 1024 // limits the join requests that a leader queues

const (
	planEvery    = 200 * time.Millisecond // between plans while a change may be due
	planCalm     = 1 * time.Second        // between plans while the membership is stable
	expelledFor  = time.Second            // how long a request to expel a peer stays valid
	silentLately = 60 * time.Second       // how long a peer that was removed for silence is on probation
	stableFor    = 5 * time.Second        // uptime of its bond before such a peer may vote again
)

func newChanges(p part) changes {
	return changes{
		part: p, look: true, quitting: make(map[uint64]bool), expelled: make(map[id.PeerID]time.Duration), silenced: make(map[id.PeerID]time.Duration),
	}
}

// schedulePlan makes the next Flush run plan.
func (c *changes) due() { c.look = true }

// queueJoin queues a peer's join request, replacing any earlier request from that peer.
func (c *changes) join(from id.PeerID, m *wire.Join) {
	if i := slices.IndexFunc(c.joins, func(j joiner) bool { return j.peer == from }); i >= 0 {
		c.joins[i].m = m
	} else if len(c.joins) < joinsMost {
		c.joins = append(c.joins, joiner{from, m})
	}
	c.due()
}

// nextJoin returns the oldest matching join request, and removes it and all older requests.
func (c *changes) next(fits func(*wire.Join) bool) (joiner, bool) {
	for len(c.joins) > 0 {
		j := c.joins[0]
		c.joins = c.joins[1:]
		if fits(j.m) {
			return j, true
		}
	}
	return joiner{}, false
}

// setLeaving records whether a member wants to be removed.
func (c *changes) leave(m uint64, wants bool) {
	if wants {
		c.quitting[m] = true
		c.due()
	} else {
		delete(c.quitting, m)
	}
}

// expel records a request to remove a disconnected peer. The requester repeats it.
func (c *changes) expel(who id.PeerID) {
	c.expelled[who] = c.now
	c.due()
}

// isExpelled reports whether a user has recently asked to remove the peer.
func (c *changes) unwanted(who id.PeerID) bool {
	at, is := c.expelled[who]
	return is && c.now-at < expelledFor
}

// startProbation records that a peer is being removed for silence.
func (c *changes) silence(who id.PeerID) {
	maps.DeleteFunc(c.silenced, func(_ id.PeerID, at time.Duration) bool { return c.now-at >= silentLately })
	c.silenced[who] = c.now
}

// onProbation reports whether a peer was removed for silence and has not been back for long enough. A flapping member
// does more harm as a voter than as a learner.
func (c *changes) onProbation(who id.PeerID) bool {
	at, was := c.silenced[who]
	if !was || c.now-at >= silentLately {
		return false
	}
	p := c.peers[who]
	return p == nil || !p.up || c.now-p.since < stableFor
}

// onAppended records that the log has a configuration change at index.
func (c *changes) logged(index uint64) { c.pending, c.at = true, index }

// onApplied records that the change op at index has been applied.
func (c *changes) made(index uint64, op member.Op) {
	if index >= c.at {
		c.pending = false
	}
	if op.Kind == member.Remove {
		delete(c.quitting, op.Member.ID)
		clear(c.expelled)
	}
}

// onDropped handles an empty entry at index. It reports whether raft put that entry in place of the pending change.
func (c *changes) ignored(index uint64) (is bool) {
	is = c.pending && index == c.at
	c.pending = c.pending && !is
	c.due()
	return is
}

func (c *changes) tick() {
	wait := planEvery
	if c.calm {
		wait = planCalm
	}
	if c.now-c.looked >= wait {
		c.due()
	}
}

// policyChanged makes the leader plan soon, because the policy determines the number of voters.
func (c *changes) policyChanged() { c.calm = false }

func (c *changes) idle() bool { return !c.look && c.calm && !c.pending && len(c.joins) == 0 }

// onJoin handles a join request. New members start as learners.
func (c *changes) onJoin(from id.PeerID, m *wire.Join) {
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
		c.sayRemoved(from, m.Member)
		return
	}
	if c.r.settings.fitsMembers(from) {
		c.join(from, m)
	}
}

// sendRemoved notifies a member of its removal, unless the removal may not be durable here yet, because the recipient
// leaves permanently. The member is then notified on its next request, or by the leader.
func (c *changes) sayRemoved(to id.PeerID, member uint64) {
	if c.r.disk.pledge() == nil {
		c.send(to, &wire.Removed{HistoryID: c.historyID, Member: member})
	}
}

// admit notifies a member that it has been added, and sends it the ancestry of the history.
func (c *changes) admit(row *member.Row) {
	c.send(row.Peer, &wire.Admitted{Ancestry: c.ancestry, Member: row.ID})
}

// onLeave handles a member's request to be removed.
func (c *changes) onLeave(from id.PeerID, m *wire.Leave) {
	if c.table.WasRemoved(m.Member) {
		if c.r.disk.pledge() == nil { // see sendRemoved
			c.send(from, &wire.Left{HistoryID: c.historyID, Member: m.Member})
		}
		return
	}
	if row := c.table.Get(m.Member); c.isLeader() && row != nil && row.Peer == from {
		c.leave(m.Member, true)
	}
}

// onLeft handles a Left message, which either confirms this member's removal or reports that the sender has left
// permanently.
func (c *changes) onLeft(from id.PeerID, m *wire.Left) {
	if m.Member == c.self {
		c.r.leaving.agreed()
		return
	}
	if row := c.table.Get(m.Member); row != nil && row.Peer == from {
		c.leavers[m.Member] = true // kept across terms, so that any later leader removes it
		c.due()
	}
}

// plan proposes the next configuration change, if one is due and none is pending.
func (c *changes) plan() {
	l := &c.r.leading
	if !c.look || !c.isLeader() || l.Fresh || c.r.rounds.paused() || !c.r.leading.ownTermCommitted() {
		return
	}
	if c.pending || c.applied < l.begin || c.applied < c.at {
		return // raft accepts a change only after the previous change is applied
	}
	c.look, c.looked = false, c.now
	if j, ok := c.next(func(m *wire.Join) bool { return c.table.Get(m.Member) == nil && !c.table.WasRemoved(m.Member) }); ok {
		c.propose(member.Op{Kind: member.Add, Member: wire.Member{
			ID: j.m.Member, Peer: j.peer, Nonce: j.m.Nonce, Preference: j.m.Preference, Durable: j.m.Durable,
		}})
		return
	}
	c.tellRemoved()
	states := c.r.watching.states(0)
	op, ok := member.Plan(states, c.policy.MaxVoters)
	c.calm = !ok && member.Calm(states, c.policy.MaxVoters)
	if c.cfg.Bugs.UnsafeRemoval {
		op, ok = hastyPlan(states, op, ok)
	}
	if c.cfg.Bugs.UnsafeExpel {
		op, ok = c.rashPlan(op, ok)
	}
	ok = ok && (c.confirmed(op) || c.cfg.Bugs.UnsafeRemoval || c.cfg.Bugs.UnsafeExpel)
	if c.now-l.committedAt >= c.cfg.Tick {
		l.commit, l.committedAt = c.commits, c.now
	}
	if !ok {
		return
	}
	if row := c.table.Get(op.Member.ID); op.Kind == member.Remove && !c.bondedWith(row.Peer) {
		c.silence(row.Peer)
	}
	c.propose(op)
}

// confirmed reports whether op is still the right change if only the members that have responded since it was first
// planned count as healthy. Failures are detected late, and a change of voters that relies on dead members could make
// the next failure a permanent quorum loss.
func (c *changes) confirmed(op member.Op) bool {
	if op.Kind == member.Remove && !c.table.Get(op.Member.ID).Voter {
		return true
	}
	if c.intent == op {
		if again, ok := member.Plan(c.r.watching.states(c.asked), c.policy.MaxVoters); ok && again == op {
			c.intent = member.Op{}
			return true
		}
		if c.now-c.asked < planEvery {
			return false
		}
	}
	c.intent, c.asked = op, c.now
	for _, who := range c.bonded() {
		c.r.hellos.tell(who, true)
	}
	return false
}

// notifyRemoved notifies removed peers that still consider themselves members. It covers only removals that are in the
// log, because an unknown member may also mean that this leader has been deposed.
func (c *changes) tellRemoved() {
	for _, who := range c.bondedIf(func(p *peer) bool {
		return p.hello != nil && p.hello.HistoryID == c.historyID && c.table.WasRemoved(p.hello.Member)
	}) {
		c.sayRemoved(who, c.peers[who].hello.Member)
	}
}

// onExpel makes the leader treat a disconnected peer as dead for expelTTL.
func (c *changes) onExpel(m *wire.Expel) {
	if c.isLeader() && c.table.Has(m.Peer) {
		c.expel(m.Peer)
	}
}

// propose appends a configuration change to the log. The leader plans again once it is applied.
func (c *changes) propose(op member.Op) {
	if last, err := c.log.LastIndex(); err == nil && c.rn.ProposeConfChange(encodeChange(op)) {
		c.logged(last + 1)
	}
	c.due()
}

// onCommitted handles a configuration change that is being delivered.
func (c *changes) committed(index uint64, op member.Op) {
	c.r.membersChanged()
	if !c.isLeader() {
		return
	}
	c.made(index, op)
	switch row := c.table.Get(op.Member.ID); {
	case op.Kind == member.Add && row != nil:
		c.admit(row)
		c.r.markers.newcomer()
	case op.Kind == member.Remove:
		c.r.watching.forget(op.Member.ID)
	}
}
