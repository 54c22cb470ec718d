package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	confirmPatience = time.Millisecond       // how long a read round waits for the preferred voters
	confirmCompare  = 100 * time.Millisecond // interval between rounds that go to all voters
)

// readConfirmer limits a read round to the voters that it needs. Raft sends the round's heartbeat to all members and
// confirms its leadership once a quorum has responded. readConfirmer sends the heartbeat to just enough voters for a
// quorum, and to the other voters only if the round is still unconfirmed after confirmTimeout. A read therefore needs
// the same quorum as before, and a slow member delays it by at most confirmTimeout.
//
// The preferred voters are those that responded first in the last full round, which goes to all voters. A full round
// runs every fullRoundInterval, and after any round that timed out.
type confirming struct {
	part
	opens   bool              // the heartbeats that raft is sending now belong to a new round
	first   []uint64          // voters that get the heartbeat immediately
	later   []*raftpb.Message // heartbeats held back for the other voters
	due     time.Duration     // when to send the deferred heartbeats; zero if all were sent
	quick   []uint64          // members in the order of their responses to the last full round
	compare time.Duration     // the first round at or after this time is a full round
	asked   time.Duration     // start of the last full round
	took    time.Duration     // time from that start to the first response
}

// startRound chooses the preferred voters for a new round.
func (c *confirming) begin() {
	c.opens, c.due = true, 0
	c.first, c.later = c.first[:0], emptied(c.later)
	if c.now >= c.compare || len(c.conf.VotersOutgoing) > 0 {
		c.compare, c.asked, c.quick = c.now+confirmCompare, c.now, c.quick[:0]
		return
	}
	others, need := len(c.conf.Voters), len(c.conf.Voters)/2+1
	if c.isVoter() {
		others, need = others-1, need-1
	}
	for _, from := range [...][]uint64{c.quick, c.conf.Voters} {
		for _, v := range from {
			if len(c.first) < need && c.canAsk(v) && !slices.Contains(c.first, v) {
				c.first = append(c.first, v)
			}
		}
	}
	if len(c.first) == need && need < others {
		c.due = c.now + confirmPatience
	}
}

// canAsk reports whether member is another voter with a bond to this member.
func (c *confirming) canAsk(member uint64) bool {
	peer, ok := c.peerOf(member)
	return ok && member != c.self && slices.Contains(c.conf.Voters, member) && c.bondedWith(peer)
}

// intercept reports whether an outgoing raft message is a heartbeat that must be deferred or dropped.
func (c *confirming) holds(m *raftpb.Message) bool {
	if !c.opens || m.GetType() != raftpb.MsgHeartbeat || len(m.Context) == 0 {
		return false
	}
	if !slices.Contains(c.conf.Voters, m.GetTo()) && !slices.Contains(c.conf.VotersOutgoing, m.GetTo()) {
		return true // a learner's response would not count
	}
	if c.due == 0 || slices.Contains(c.first, m.GetTo()) {
		return false
	}
	c.later = append(c.later, m)
	return true
}

// sendDeferred sends the deferred heartbeats if the round has timed out. Otherwise it returns the round's deadline, or
// zero if there is nothing to wait for.
func (c *confirming) follow() (again time.Duration) {
	c.opens = false
	switch {
	case c.due == 0:
		return 0
	case !c.isLeader() || !c.r.reads.Running():
		c.due = 0
		return 0
	case c.now < c.due:
		return c.due
	}
	c.due, c.compare = 0, 0
	for _, m := range c.later {
		if m.GetTerm() == c.term && c.canAsk(m.GetTo()) {
			c.r.sendRaft(m)
		}
	}
	return 0
}

// recordResponse records the order in which members respond to a full round.
func (c *confirming) heard(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgHeartbeatResp && c.due == 0 && c.r.reads.Running() && contextValue(m.Context) == c.r.reads.Rounds &&
		!slices.Contains(c.quick, m.GetFrom()) {
		if len(c.quick) == 0 {
			c.took = c.now - c.asked
		}
		c.quick = append(c.quick, m.GetFrom())
	}
}
