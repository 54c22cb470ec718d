package core

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	confirmTimeout    = time.Millisecond       // how long a read round waits for the preferred voters
	fullRoundInterval = 100 * time.Millisecond // interval between rounds that go to all voters
)

// readConfirmer limits a read round to the voters that it needs. Raft sends the round's heartbeat to all members and
// confirms its leadership once a quorum has responded. readConfirmer sends the heartbeat to just enough voters for a
// quorum, and to the other voters only if the round is still unconfirmed after confirmTimeout. A read therefore needs
// the same quorum as before, and a slow member delays it by at most confirmTimeout.
//
// The preferred voters are those that responded first in the last full round, which goes to all voters. A full round
// runs every fullRoundInterval, and after any round that timed out.
type readConfirmer struct {
	component
	starting       bool              // the heartbeats that raft is sending now belong to a new round
	preferred      []uint64          // voters that get the heartbeat immediately
	deferred       []*raftpb.Message // heartbeats held back for the other voters
	deadline       time.Duration     // when to send the deferred heartbeats; zero if all were sent
	fastest        []uint64          // members in the order of their responses to the last full round
	nextFullRound  time.Duration     // the first round at or after this time is a full round
	fullRoundStart time.Duration     // start of the last full round
	latency        time.Duration     // time from that start to the first response
}

// startRound chooses the preferred voters for a new round.
func (c *readConfirmer) startRound() {
	c.starting, c.deadline = true, 0
	c.preferred, c.deferred = c.preferred[:0], emptied(c.deferred)
	if c.now >= c.nextFullRound || len(c.conf.VotersOutgoing) > 0 {
		c.nextFullRound = c.now + fullRoundInterval
		c.fullRoundStart = c.now
		c.fastest = c.fastest[:0]
		return
	}
	others, need := len(c.conf.Voters), len(c.conf.Voters)/2+1
	if c.isVoter() {
		others, need = others-1, need-1
	}
	for _, from := range [...][]uint64{c.fastest, c.conf.Voters} {
		for _, v := range from {
			if len(c.preferred) < need && c.canAsk(v) && !slices.Contains(c.preferred, v) {
				c.preferred = append(c.preferred, v)
			}
		}
	}
	if len(c.preferred) == need && need < others { // otherwise the preferred voters are too few, or there is no heartbeat to save
		c.deadline = c.now + confirmTimeout
	}
}

// canAsk reports whether member is another voter with a bond to this member.
func (c *readConfirmer) canAsk(member uint64) bool {
	peer, ok := c.peerOf(member)
	isOtherVoter := member != c.self && slices.Contains(c.conf.Voters, member)
	return isOtherVoter && ok && c.bondedWith(peer)
}

// intercept reports whether an outgoing raft message is a heartbeat that must be deferred or dropped.
func (c *readConfirmer) intercept(m *raftpb.Message) bool {
	// Only the heartbeats that start a read round may omit members. A member that missed the periodic ones would campaign.
	// A heartbeat without a context belongs to no round.
	if !c.starting || m.GetType() != raftpb.MsgHeartbeat || len(m.Context) == 0 {
		return false
	}
	if !slices.Contains(c.conf.Voters, m.GetTo()) && !slices.Contains(c.conf.VotersOutgoing, m.GetTo()) {
		return true // a learner's response would not count
	}
	if c.deadline == 0 || slices.Contains(c.preferred, m.GetTo()) {
		return false
	}
	c.deferred = append(c.deferred, m)
	return true
}

// sendDeferred sends the deferred heartbeats if the round has timed out. Otherwise it returns the round's deadline, or
// zero if there is nothing to wait for.
func (c *readConfirmer) sendDeferred() (deadline time.Duration) {
	c.starting = false
	switch {
	case c.deadline == 0:
		return 0
	case !c.isLeader() || !c.r.reads.RoundInFlight():
		c.deadline = 0
		return 0
	case c.now < c.deadline:
		return c.deadline
	}
	c.deadline, c.nextFullRound = 0, 0
	for _, m := range c.deferred {
		if m.GetTerm() == c.term && c.canAsk(m.GetTo()) {
			c.r.sendRaft(m)
		}
	}
	return 0
}

// recordResponse records the order in which members respond to a full round.
func (c *readConfirmer) recordResponse(m *raftpb.Message) {
	// While heartbeats are deferred, the order of the responses does not reflect the speed of the voters.
	if m.GetType() != raftpb.MsgHeartbeatResp || c.deadline != 0 {
		return
	}
	ofCurrentRound := c.r.reads.RoundInFlight() && contextValue(m.Context) == c.r.reads.Rounds
	if ofCurrentRound && !slices.Contains(c.fastest, m.GetFrom()) {
		if len(c.fastest) == 0 {
			c.latency = c.now - c.fullRoundStart
		}
		c.fastest = append(c.fastest, m.GetFrom())
	}
}
