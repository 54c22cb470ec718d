package core

import (
	"bytes"
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A direct round is a read round that the driver of a leader runs without the engine. It asks one voter, with a heartbeat
// whose context is marked, and the answer of that voter makes a majority with the leader itself. So it is for groups of
// two or three voters. Answers come from the [Beats] of the voter, or from its engine.
//
//	caller -> driver of the leader    Ask        a heartbeat for one voter, and the index for the read
//	          driver of the voter     Take       the answer: it follows this leader
//	          driver of the leader    Confirms   the read is served once the index is applied
//
// Safety. The driver takes over the Beats of a Flush before it sends what that Flush gave out, or applies it. So when the
// read begins, no member has heard of a commit beyond the index, and no vote of the leader for a later one has left it. The
// voter answers after the read has begun, and has given away no such vote either, see [Beats]. A later leader needs one
// of these two votes, since majorities of configurations one change apart overlap. So it is elected after the read has
// begun, and the read may miss what it commits.
//
// The engine chooses the voter: the one that answered first when the engine last asked all, see confirming. It
// does so again every confirmCompare, and then gets a read for it.

// directRound marks the contexts of direct rounds. The library counts its own rounds from one.
const directRound = 1 << 63

// direct is what direct rounds need. The zero value allows none.
type direct struct {
	voter uint64        // that is asked
	peer  id.PeerID     // of that member
	index uint64        // raft index, with offset, for reads that begin now
	took  time.Duration // the voter's last answer to a round that asked all
	until time.Duration // by the engine's clock: the engine runs the next round then
}

// direct returns what the driver may use until the next Flush.
func (c *confirming) direct() direct {
	maxVoters, offset := 3, c.r.offset
	if c.cfg.Bugs.DirectWithFourVoters {
		maxVoters++
	}
	if c.cfg.Bugs.DirectWithoutOffset {
		offset = 0
	}
	if len(c.quick) == 0 || len(c.conf.Voters) > maxVoters || len(c.conf.VotersOutgoing) > 0 || !c.isVoter() || !c.canAsk(c.quick[0]) ||
		c.fledgling() || !c.r.leading.ownTermCommitted() && !c.cfg.Bugs.UngatedDirect {
		return direct{}
	}
	peer, _ := c.peerOf(c.quick[0])
	return direct{voter: c.quick[0], peer: peer, index: offset + c.r.commits, took: c.took, until: c.compare}
}

// Asks returns the peer that direct rounds ask, zero if there can be none.
func (b *HeartbeatState) DirectPeer() id.PeerID { return b.direct.peer }

// Ask begins the direct round with a number, for reads that have begun. It returns the question, and the raft index up to
// which the state must be applied when the answer is there. The question is nil if the engine has to see the read, as
// when the answer may take longer than patience.
func (b *HeartbeatState) StartRound(now, patience time.Duration, round uint64) (question *wire.Raft, index uint64) {
	if d := &b.direct; d.voter == 0 || now >= d.until || d.took > patience/2 {
		return nil, 0
	}
	typ, self, voter, term := raftpb.MsgHeartbeat, b.self, b.direct.voter, b.term // copies: b may be replaced before the question is encoded
	return &wire.Raft{HistoryID: b.historyID, Msg: &raftpb.Message{
		Type: &typ, From: &self, To: &voter, Term: &term, Context: binary.LittleEndian.AppendUint64(nil, directRound|round),
	}}, b.direct.index
}

// Confirms reports whether an answer confirms the round of a question, on the leader that has asked it.
func (b *HeartbeatState) Confirms(question, answer *wire.Raft) bool {
	q, a := question.Msg, answer.Msg
	return b.leader == b.self && b.term == q.GetTerm() && b.historyID == question.HistoryID &&
		answer.HistoryID == question.HistoryID && a.GetTerm() == q.GetTerm() && a.GetFrom() == q.GetTo() && a.GetTo() == q.GetFrom() &&
		bytes.Equal(a.Context, q.Context)
}

// IsDirectResponse reports whether a message is the answer to a direct round, of which the engine need not hear.
func IsDirectResponse(m *wire.Raft) bool {
	return m.Msg.GetType() == raftpb.MsgHeartbeatResp && isDirect(m.Msg)
}

// isDirect reports whether a heartbeat, or the response to one, is of a direct round.
func isDirect(m *raftpb.Message) bool {
	return len(m.Context) == 8 && contextValue(m.Context)&directRound != 0
}
