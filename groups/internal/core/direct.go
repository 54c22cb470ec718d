package core

import (
	"bytes"
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A direct round is a read round that the leader's driver runs without the engine. The driver sends one voter a
// heartbeat with a flagged context. That voter and the leader form a quorum, so direct rounds work only with two or
// three voters. The response comes from the voter's [HeartbeatState] or from its engine.
//
//	leader's driver  StartRound  returns a heartbeat for one voter, and the read index
//	voter's driver   Handle      responds that it follows this leader
//	leader's driver  Confirms    the read is served once the index is applied
//
// Safety: the driver installs the HeartbeatState of a Flush before it sends or applies the output of that Flush. So
// when the read starts, no member knows of a commit beyond the read index, and the leader has not sent a vote for a
// later term. The voter responds after the read has started and has not sent such a vote either; see [HeartbeatState].
// A later leader needs one of these two votes, because the quorums of configurations that differ by one change overlap.
// It is therefore elected after the read started, and the read need not reflect its commits.
//
// There are no direct rounds while a follower may have committed more than the leader; see earlyCommit.
//
// The engine chooses the voter that responded first in the last full round; see readConfirmer. Every fullRoundInterval,
// the driver passes a read to the engine so that it can choose again.

// directRound is the flag in the context of a direct round. Raft numbers its own rounds from one.
const directRound = 1 << 63

// maxPairVoters is the largest number of voters of which two are a quorum.
const maxPairVoters = 3

// directState holds the parameters of direct rounds. The zero value disables them.
type directState struct {
	voter   uint64        // member that receives the heartbeat
	peer    id.PeerID     // that member's node
	index   uint64        // read index for new reads, including the offset
	latency time.Duration // the voter's response time in the last full round
	until   time.Duration // engine time at which the next full round is due
}

// directState returns the parameters that the driver may use until the next Flush.
func (c *readConfirmer) directState() directState {
	offset := c.r.offset
	if c.cfg.Bugs.DirectWithoutOffset {
		offset = 0
	}
	// While a follower may have committed more than this leader, a read at the commit index could miss a completed call.
	// fastest is empty until a member responds to the latest full round, so there is no voter to choose yet.
	if len(c.fastest) == 0 || !c.formsQuorumWith(c.fastest[0]) || c.r.early.ahead() {
		return directState{}
	}
	peer, _ := c.peerOf(c.fastest[0])
	return directState{voter: c.fastest[0], peer: peer, index: offset + c.r.commitIndex, latency: c.latency, until: c.nextFullRound}
}

// formsQuorumWith reports whether this leader has committed an entry of its term, and is a quorum together with one other member.
func (c *readConfirmer) formsQuorumWith(member uint64) bool {
	maxVoters := maxPairVoters
	if c.cfg.Bugs.DirectWithFourVoters {
		maxVoters++
	}
	twoAreQuorum := len(c.conf.Voters) <= maxVoters && len(c.conf.VotersOutgoing) == 0
	if !twoAreQuorum || !c.isVoter() || !c.canAsk(member) {
		return false
	}
	// A suspended member serves no strong reads, and a new leader's commit index may be behind acknowledged commands.
	return !c.suspended() && (c.r.leader.ownTermCommitted() || c.cfg.Bugs.UngatedDirect)
}

// DirectPeer returns the peer that direct rounds go to, or zero if they are disabled.
func (s *HeartbeatState) DirectPeer() id.PeerID { return s.direct.peer }

// StartRound starts the direct round with the given number, for reads that have already started. It returns the
// heartbeat to send and the raft index that must be applied before those reads are served. The heartbeat is nil if the
// engine has to handle the reads, for example because the response may take longer than timeout.
func (s *HeartbeatState) StartRound(now, timeout time.Duration, round uint64) (request *wire.Raft, index uint64) {
	d := &s.direct
	fullRoundDue := now >= d.until
	tooSlow := d.latency > timeout/2 // the margin allows for a response that is slower than the measured one
	if d.voter == 0 || fullRoundDue || tooSlow {
		return nil, 0
	}
	return s.message(raftpb.MsgHeartbeat, s.direct.voter, directRound|round), s.direct.index
}

// message returns a heartbeat or a response in one allocation. It copies its fields, because s may be replaced before the message
// is encoded.
func (s *HeartbeatState) message(typ raftpb.MessageType, to, context uint64) *wire.Raft {
	m := &struct {
		wire.Raft
		msg            raftpb.Message
		typ            raftpb.MessageType
		from, to, term uint64
		context        [8]byte
	}{typ: typ, from: s.self, to: to, term: s.term}
	binary.LittleEndian.PutUint64(m.context[:], context)
	m.msg = raftpb.Message{Type: &m.typ, From: &m.from, To: &m.to, Term: &m.term, Context: m.context[:]}
	m.HistoryID, m.Msg = s.historyID, &m.msg
	return &m.Raft
}

// Confirms reports whether response confirms the round of request. It must be called on the leader that started the
// round.
func (s *HeartbeatState) Confirms(request, response *wire.Raft) bool {
	q, a := request.Msg, response.Msg
	// The read index is valid only for the leadership under which the round started.
	stillLeads := s.leader == s.self && s.term == q.GetTerm() && s.historyID == request.HistoryID
	sameTerm := response.HistoryID == request.HistoryID && a.GetTerm() == q.GetTerm()
	// The response to an earlier round may have been sent before the reads started.
	sameRound := a.GetFrom() == q.GetTo() && a.GetTo() == q.GetFrom() && bytes.Equal(a.Context, q.Context)
	return stillLeads && sameTerm && sameRound
}

// IsDirectResponse reports whether m is the response to a direct round. The engine does not need such messages.
func IsDirectResponse(m *wire.Raft) bool {
	return m.Msg.GetType() == raftpb.MsgHeartbeatResp && isDirect(m.Msg)
}

// isDirect reports whether a heartbeat or heartbeat response belongs to a direct round.
func isDirect(m *raftpb.Message) bool {
	return len(m.Context) == 8 && contextValue(m.Context)&directRound != 0
}
