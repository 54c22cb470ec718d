package core

import (
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// changes is who is a member and who votes. The leader decides: it takes in those that ask, and changes one member at a
// time as the policy plans (package member), from what it sees of the others. The fields are zero while this member
// does not lead. join.go and leave.go have examples.
type changes struct {
	part
	look     bool                        // at the members, with the next Flush
	looked   time.Duration               // when the leader last did
	calm     bool                        // there was nothing to do, nor to wait for
	pending  bool                        // a change is in the log and not applied
	at       uint64                      // its raft index
	joins    []joiner                    // requests to join, oldest first
	quitting map[uint64]bool             // members that asked to be taken out
	expelled map[id.PeerID]time.Duration // peers that a user wants to be taken out, and when that was last said
	silenced map[id.PeerID]time.Duration // peers that were taken out because they were silent, and when

	intent member.Op     // a change that waits for the members to show that they are there; the zero value: none does
	asked  time.Duration // when they were asked to
}

type joiner struct {
	peer id.PeerID
	m    *wire.Join
}

const joinsMost = 1024 // bounds the requests to join that a leader holds

const (
	planEvery    = 200 * time.Millisecond // the leader looks at the members while something may be due
	planCalm     = 1 * time.Second        // and while nothing is
	expelledFor  = time.Second            // a leader heeds the wish that a peer is taken out
	silentLately = 60 * time.Second       // a peer that was taken out for its silence is on probation for this long:
	stableFor    = 5 * time.Second        // it becomes a voter again only after this long a bond
)

func newChanges(p part) changes {
	return changes{
		part: p, look: true, quitting: make(map[uint64]bool), expelled: make(map[id.PeerID]time.Duration), silenced: make(map[id.PeerID]time.Duration),
	}
}

// due has the leader look at the members with the next Flush.
func (c *changes) due() { c.look = true }

// join notes that a peer wants to be a member. Its latest request counts.
func (c *changes) join(from id.PeerID, m *wire.Join) {
	if i := slices.IndexFunc(c.joins, func(j joiner) bool { return j.peer == from }); i >= 0 {
		c.joins[i].m = m
	} else if len(c.joins) < joinsMost {
		c.joins = append(c.joins, joiner{from, m})
	}
	c.due()
}

// next returns the oldest request to join that fits, and removes it and those before it.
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

// leave notes that a member wants to be taken out, or wants that no longer.
func (c *changes) leave(m uint64, wants bool) {
	if wants {
		c.quitting[m] = true
		c.due()
	} else {
		delete(c.quitting, m)
	}
}

// expel notes that a peer that is not connected is to be taken out. The member that wants it repeats the request.
func (c *changes) expel(who id.PeerID) {
	c.expelled[who] = c.now
	c.due()
}

// unwanted reports whether a user wants a peer to be taken out.
func (c *changes) unwanted(who id.PeerID) bool {
	at, is := c.expelled[who]
	return is && c.now-at < expelledFor
}

// silence notes that a peer is taken out because it is silent.
func (c *changes) silence(who id.PeerID) {
	maps.DeleteFunc(c.silenced, func(_ id.PeerID, at time.Duration) bool { return c.now-at >= silentLately })
	c.silenced[who] = c.now
}

// onProbation reports whether a peer was taken out for its silence and has not been back for long enough: one that
// comes and goes does more harm as a voter than as a learner.
func (c *changes) onProbation(who id.PeerID) bool {
	at, was := c.silenced[who]
	if !was || c.now-at >= silentLately {
		return false
	}
	p := c.peers[who]
	return p == nil || !p.up || c.now-p.since < stableFor
}

// logged notes that the log has a change at a raft index.
func (c *changes) logged(index uint64) { c.pending, c.at = true, index }

// made notes that the changes up to a raft index are made.
func (c *changes) made(index uint64, op member.Op) {
	if index >= c.at {
		c.pending = false
	}
	if op.Kind == member.Remove {
		delete(c.quitting, op.Member.ID)
		clear(c.expelled)
	}
}

// ignored notes that the library has put an empty entry in the place of a change, if there is one at that raft index.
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

// policyChanged has the leader look at the members soon: the policy says how many may vote.
func (c *changes) policyChanged() { c.calm = false }

func (c *changes) idle() bool { return !c.look && c.calm && !c.pending && len(c.joins) == 0 }

// onJoin takes in a new member, as a learner at first.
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

// sayRemoved tells a member that it was taken out, unless this one may still forget that: who hears it goes for good.
// It will be told when it asks again, or by the leader.
func (c *changes) sayRemoved(to id.PeerID, member uint64) {
	if c.r.disk.pledge() == nil {
		c.send(to, &wire.Removed{HistoryID: c.historyID, Member: member})
	}
}

// admit tells a member that it is in the log, and how the history began.
func (c *changes) admit(row *member.Row) {
	c.send(row.Peer, &wire.Admitted{Ancestry: c.ancestry, Member: row.ID})
}

// onLeave notes that a member wants to go.
func (c *changes) onLeave(from id.PeerID, m *wire.Leave) {
	if c.table.WasRemoved(m.Member) {
		if c.r.disk.pledge() == nil { // as in sayRemoved
			c.send(from, &wire.Left{HistoryID: c.historyID, Member: m.Member})
		}
		return
	}
	if row := c.table.Get(m.Member); c.isLeader() && row != nil && row.Peer == from {
		c.leave(m.Member, true)
	}
}

// onLeft notes that a member is gone for good, or, if it is this one, that it may go.
func (c *changes) onLeft(from id.PeerID, m *wire.Left) {
	if m.Member == c.self {
		c.r.leaving.agreed()
		return
	}
	if row := c.table.Get(m.Member); row != nil && row.Peer == from {
		c.leavers[m.Member] = true // the next leader takes it out, if there is another one by then
		c.due()
	}
}

// plan makes the next change of members, if one is due and none is under way.
func (c *changes) plan() {
	l := &c.r.leading
	if !c.look || !c.isLeader() || l.Fresh || c.r.rounds.paused() || !c.r.leading.ownTermCommitted() {
		return
	}
	if c.pending || c.applied < l.begin || c.applied < c.at {
		return // the library takes one at a time, and only once the one before is applied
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

// confirmed reports whether a change is still right when only members count that were heard from since it was first
// considered. Silence is noticed late, and a change of voters must not be built on members that are gone already: with
// the next loss the majority would be lost for good.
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

// tellRemoved tells peers that believe to be members that they were taken out, in case they have not heard. Only those
// are meant whose end is in the log: that this leader does not know a member may also mean that it leads no more.
func (c *changes) tellRemoved() {
	for _, who := range c.bondedIf(func(p *peer) bool {
		return p.hello != nil && p.hello.HistoryID == c.historyID && c.table.WasRemoved(p.hello.Member)
	}) {
		c.sayRemoved(who, c.peers[who].hello.Member)
	}
}

// onExpel has a leader take a peer that is not connected for dead, for a moment.
func (c *changes) onExpel(m *wire.Expel) {
	if c.isLeader() && c.table.Has(m.Peer) {
		c.expel(m.Peer)
	}
}

// propose puts a change of members into the log. The leader looks again once it is applied.
func (c *changes) propose(op member.Op) {
	if last, err := c.log.LastIndex(); err == nil && c.rn.ProposeConfChange(encodeChange(op)) {
		c.logged(last + 1)
	}
	c.due()
}

// committed follows up on a change of members that was just handed out.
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
