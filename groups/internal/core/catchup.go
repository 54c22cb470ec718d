package core

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// catchUp obtains the catch-up index, which is the leader's commit index at first contact. A follower is online once it has
// reached that index.
//
// The first append of a term carries the index. A heartbeat does not, because its commit index is capped at the follower's match
// index, and an append that follows an interruption may have waited in a buffer. In these cases, the follower asks for a read index.
//
// A new leader's commit index can be behind acknowledged commands until it has committed an entry of its term, most of all after a
// crash of all members. Before a member is first online in a history, it therefore also applies such an entry.
type catchUp struct {
	component
	indexTerm   uint64        // the term of the latest catch-up index
	request     uint64        // ID of the request for a read index, or zero
	requestedAt time.Duration // time at which that request was last sent
	firstTarget uint64        // the index to apply before the member is first online; zero if unknown
	current     bool          // that index has been applied
}

// work determines firstTarget, and records when it has been applied.
func (c *catchUp) work() {
	if c.current {
		return
	}
	// Until a follower has its catch-up index, leaderCommit may be outdated, and the target would be too low.
	knowsLeaderCommit := c.isLeader() || (c.following() && c.catchUpIndex != 0)
	if c.firstTarget == 0 && knowsLeaderCommit {
		if index, term := c.lastCommitted(); term == c.term {
			c.firstTarget = max(index, c.leaderCommit)
		}
	}
	c.current = c.firstTarget != 0 && c.applied >= c.firstTarget
}

// restart discards the catch-up index.
func (c *catchUp) restart() { c.catchUpIndex, c.request = 0, 0 }

// onLeaderMessage handles an append or a heartbeat of the current or a later term.
func (c *catchUp) onLeaderMessage(from id.PeerID, m *raftpb.Message) {
	c.leaderCommit = max(c.leaderCommit, m.GetCommit())
	if m.GetFrom() != c.lead || m.GetTerm() != c.term {
		// Raft may have accepted this leader since the last Flush.
		if s := c.rn.BasicStatus(); m.GetFrom() != s.Lead || m.GetTerm() != s.GetTerm() {
			c.restart()
		}
	}
	switch {
	case c.catchUpIndex != 0:
	// Only the first append of a term is known to carry a recent commit index.
	case m.GetType() == raftpb.MsgApp && m.GetTerm() != c.indexTerm && c.coversCompletedCalls(from, m):
		c.setIndex(m.GetTerm())
	case c.request == 0 || c.now-c.requestedAt >= c.cfg.Heartbeat:
		if c.request == 0 {
			c.request = ^uint64(c.now) // the IDs of strong reads are in the lower half
		}
		c.requestedAt = c.now
		c.send(from, &wire.Read{HistoryID: c.historyID, ID: c.request})
	}
}

// coversCompletedCalls reports whether no voter can have completed a call of this term beyond the commit index of an append. A leader
// announces nothing before it has committed an entry of its term; see earlyCommit.
func (c *catchUp) coversCompletedCalls(leader id.PeerID, m *raftpb.Message) bool {
	if !c.peers[leader].announces(wire.WantsEarlyCommit) {
		return true // its followers complete no call before it has committed the call
	}
	// The commit index is at or before an entry of an earlier term, so the leader has announced nothing yet.
	return m.GetLogTerm() < m.GetTerm() && m.GetCommit() <= m.GetIndex()
}

// onReadIndex handles the response to any read request of this member.
func (c *catchUp) onReadIndex(m *wire.ReadIndex) {
	c.leaderCommit = max(c.leaderCommit, m.Index)
	if c.request != 0 && m.ID == c.request {
		c.setIndex(c.term)
	}
}

func (c *catchUp) setIndex(term uint64) {
	c.catchUpIndex = max(c.leaderCommit, firstIndex)
	c.indexTerm, c.request = term, 0
}
