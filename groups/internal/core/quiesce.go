package core

import (
	"bytes"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A group without work is quiescent: all members are present, have the whole log, know that it is committed and have
// applied it, and no member is waiting for anything. The only remaining task is failure detection, which does not need
// the engine. The driver stops ticking the engine and exchanges pulses instead. A pulse is a raft heartbeat without a
// commit index or context, and Pulsed is its response. The driver can coalesce the pulses of all groups into one frame
// per peer.
//
// A pulse carries no more information than a heartbeat: it only shows that the leader of this term is alive. A member
// that is not quiescent handles it as a heartbeat, so it is harmless if only one side is quiescent. Commits and reads
// on the leader always go through the engines and wake them. A quiescent follower treats the heartbeats of read rounds
// as pulses; see [HeartbeatState].
//
// The driver wakes the engine on any event, or when a member has been silent for two heartbeat intervals. The engine
// then replays the ticks since the last contact, so that elections and the leader's step-down happen at the same time
// as they would without quiescence.

// quiesceDelay is how long a member must be idle before it quiesces, or two heartbeat intervals if that is longer. It
// exceeds stablePlanInterval and compactInterval, so that those checks run first.
const quiesceDelay = 1200 * time.Millisecond

// quiescer decides when a group may quiesce.
type quiescer struct {
	component
	busyAt time.Duration // last time there was any work other than heartbeats
}

// idler is a component that can have pending work or timers.
type idler interface{ idle() bool }

// quiescence runs at the end of a Flush. It returns the state for the driver if the engine may quiesce, and nil
// otherwise. busy means that the Flush produced other work.
func (s *quiescer) quiescence(busy bool) *Quiescence {
	if busy || s.r.stopped || s.fatal != nil || !s.settled() {
		s.busyAt = s.now
		return nil
	}
	if s.now-s.busyAt < max(quiesceDelay, 2*s.leaderHeartbeat()) {
		return nil
	}
	every, election := int(s.leaderHeartbeat()/s.cfg.Tick), int(s.leaderTimeout()/s.cfg.Tick)
	x := &Quiescence{IsLeader: s.isLeader(), Term: s.term, Leader: s.lead, HeartbeatTicks: every, limit: min(2*every, election), contact: s.r.election.contact}
	for _, row := range s.table.All() {
		if row.ID != s.self && (x.IsLeader || row.ID == s.lead) {
			x.Peers, x.members = append(x.Peers, row.Peer), append(x.members, row.ID)
		}
	}
	x.lastHeard = make([]int, len(x.Peers))
	return x
}

// busy reports whether the output contains anything other than heartbeats and lease renewals.
func (o *Output) busy() bool {
	for i := range o.Send {
		switch m := o.Send[i].Message.(type) {
		case *wire.Lease, *wire.Leased:
		case *wire.Raft:
			if t := m.Msg.GetType(); t != raftpb.MsgHeartbeat && t != raftpb.MsgHeartbeatResp {
				return true
			}
		default:
			return true
		}
	}
	return len(o.Apply) > 0 || len(o.Failed) > 0 || len(o.Acked) > 0 || len(o.Reads) > 0 || len(o.Events) > 0 ||
		len(o.Responses) > 0 || len(o.Drop) > 0 || len(o.Diverged) > 0 || o.Fetch != nil || o.Left || o.Reset || o.LeaveCanceled
}

// settled reports whether all components are idle and this member and its peers are up to date.
func (s *quiescer) settled() bool {
	if s.rn == nil || !s.r.session.Idle() || !s.r.reads.Idle() || !s.r.online() || !s.caughtUp() {
		return false
	}
	for _, p := range [...]idler{
		s.rn, &s.r.requests, &s.r.disk, &s.r.snapshots, &s.r.markers, &s.r.fetcher, &s.r.recoverer, &s.r.rounds, &s.r.election.schedule, &s.r.departure, &s.r.fencer,
		&s.r.merger,
	} {
		if !p.idle() {
			return false
		}
	}
	for _, p := range s.peers {
		if p.up && (p.hello == nil || p.hello.HistoryID != s.historyID || p.ackedVersion != s.r.hellos.version || s.table.Get(p.hello.Member) == nil) {
			return false
		}
	}
	if s.isLeader() {
		return s.r.leader.settled()
	}
	return s.bondedWith(s.leaderPeer()) && s.table.Get(s.self) != nil && s.r.election.silence() < 2*s.leaderHeartbeat()
}

// Quiescence is the state with which the driver stands in for a quiescent engine. It is not safe for concurrent use.
type Quiescence struct {
	IsLeader       bool // this member sends pulses; otherwise it responds to them
	Term           uint64
	Leader         uint64      // member ID of the leader
	HeartbeatTicks int         // ticks between pulses
	Peers          []id.PeerID // on the leader, all other members; on a follower, the leader

	limit   int // ticks of silence after which the engine is woken
	contact leaderContact
	ticks   int // ticks since the engine quiesced
	// lastHeard holds, for each element of Peers, the value of ticks at its last message.
	lastHeard []int
	members   []uint64 // member IDs that correspond to Peers
}

// Tick counts a tick. It returns true if a peer has been silent for too long. The driver must then wake the engine and
// pass this tick to it.
func (x *Quiescence) Tick() bool {
	silent := x.contact.ticks // the leader's silence may predate the quiescence
	if x.IsLeader {
		silent = x.ticks - x.oldest()
	}
	if silent+1 > x.limit {
		return true
	}
	x.ticks++
	x.contact.tick()
	return false
}

func (x *Quiescence) oldest() int {
	oldest := x.ticks
	for _, at := range x.lastHeard {
		oldest = min(oldest, at)
	}
	return oldest
}

// HandlePulse handles a pulse. It returns true if the driver should respond with Pulsed, and false if the message must
// go to the engine.
func (x *Quiescence) HandlePulse(from id.PeerID, m *wire.Pulse) bool {
	if x.IsLeader || m.Term != x.Term || m.Member != x.Leader || from != x.Peers[0] {
		return false
	}
	return x.MarkAlive(from)
}

// HandlePulsed handles the response to a pulse. It returns false if the message must go to the engine.
func (x *Quiescence) HandlePulsed(from id.PeerID, m *wire.Pulsed) bool {
	return x.IsLeader && m.Term == x.Term && x.MarkAlive(from)
}

// MarkAlive records a message of the current term from a peer. It returns false if the peer is not in Peers.
func (x *Quiescence) MarkAlive(from id.PeerID) bool {
	for i, who := range x.Peers {
		if who == from {
			x.lastHeard[i] = x.ticks
			if !x.IsLeader {
				x.contact.record(x.Leader, x.Term, x.HeartbeatTicks)
			}
			return true
		}
	}
	return false
}

// Wake implements Engine.
func (r *Replica) Wake(now time.Duration, x *Quiescence) {
	r.advance(now)
	if r.stopped || r.fatal != nil || r.rn == nil || r.term != x.Term || x.IsLeader != r.isLeader() {
		return
	}
	r.guard(func() { r.quiescer.wake(x) })
}

// wake replays to raft the heartbeats and ticks that it missed during quiescence.
func (s *quiescer) wake(x *Quiescence) {
	s.r.election.contact = x.contact
	oldest := x.oldest()
	for i, who := range x.Peers {
		if p := s.peers[who]; p != nil && p.up && x.lastHeard[i] > 0 {
			p.lastSeen = max(p.lastSeen, s.now-time.Duration(x.ticks-x.lastHeard[i])*s.cfg.Tick)
			if !x.IsLeader {
				s.lastLeaderContact = max(s.lastLeaderContact, p.lastSeen)
			}
			s.stepHeartbeat(x.IsLeader, x.members[i])
		}
	}
	for range x.ticks - oldest {
		s.r.election.tickRaft()
	}
	for i, at := range x.lastHeard {
		if x.IsLeader && at > oldest {
			s.stepHeartbeat(true, x.members[i])
		}
	}
}

// stepHeartbeat passes raft a synthetic heartbeat or heartbeat response.
func (s *quiescer) stepHeartbeat(response bool, from uint64) {
	typ, to, term := raftpb.MsgHeartbeat, s.self, s.term
	if response {
		typ = raftpb.MsgHeartbeatResp
	}
	s.rn.Step(&raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term})
}

// onPulse handles a pulse while this member is not quiescent.
func (s *quiescer) onPulse(from id.PeerID, m *wire.Pulse) {
	if s.rn == nil {
		return
	}
	typ, to := raftpb.MsgHeartbeat, s.self
	s.r.filter.onRaft(from, &wire.Raft{HistoryID: s.historyID, Msg: &raftpb.Message{Type: &typ, From: &m.Member, To: &to, Term: &m.Term}})
}

// onPulsed handles the response to a pulse while this member is not quiescent.
func (s *quiescer) onPulsed(from id.PeerID, m *wire.Pulsed) {
	if !s.isLeader() || m.Term != s.term {
		return
	}
	for _, row := range s.table.ByPeer(from) {
		s.stepHeartbeat(true, row.ID)
	}
}

// HeartbeatState lets the driver handle the heartbeats of read rounds without the engine. A strong read is confirmed by
// a heartbeat that carries the round number and by responses from a quorum; see [calls.Reads]. A response only asserts
// that the member has not voted in a later term, which a driver that knows the term can do itself.
//
// Safety: the driver installs the HeartbeatState of a Flush before it sends the messages of that Flush. So when it
// responds to a heartbeat of the current term, this member has sent no vote or vote request for a later term. A later
// leader needs such a vote from a member of every quorum. It is therefore elected after the response, and so after the
// read started, and the read need not reflect its commits.
//
// The engine still needs the heartbeats and responses for failure detection. It receives them with the next event, or
// with the next tick at the latest. The zero value handles no messages.
type HeartbeatState struct {
	historyID          wire.HistoryID
	peer               id.PeerID // on a follower, the leader's node
	self, leader, term uint64
	confirmed          uint64      // on a leader, the last read round that needs no more responses
	direct             directState // on a leader, the parameters of direct rounds
}

// answeredContext replaces the context of a heartbeat that the driver has already responded to. Raft copies it into its
// own response, which is then dropped.
var answeredContext = bytes.Repeat([]byte{0xff}, 8)

func isAnswered(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp && bytes.Equal(m.Context, answeredContext)
}

// heartbeatState returns the state that the driver may use until the next Flush.
func (s *quiescer) heartbeatState() (b HeartbeatState) {
	if s.rn == nil || s.lead == 0 || !s.isLeader() && s.catchUpIndex == 0 || s.fatal != nil || s.r.stopped || s.muted || s.r.rounds.paused() {
		return b
	}
	b = HeartbeatState{historyID: s.historyID, self: s.self, leader: s.lead, term: s.term}
	if !s.isLeader() {
		b.peer = s.leaderPeer()
	} else if b.confirmed = s.r.reads.Rounds; s.r.reads.Running() && b.confirmed > 0 {
		b.confirmed-- // only one round runs at a time
	}
	if s.isLeader() {
		b.direct = s.r.confirmer.directState()
	}
	return b
}

// Handle inspects a raft message from a peer and may modify it. It returns the response to send, if any, and whether
// delivery of the message to the engine can be deferred.
func (b *HeartbeatState) Handle(from id.PeerID, m *wire.Raft) (response *wire.Raft, later bool) {
	if b.term == 0 || m.HistoryID != b.historyID || m.Msg.GetTerm() != b.term || m.Msg.GetTo() != b.self || len(m.Msg.Context) != 8 {
		return nil, false
	}
	switch m.Msg.GetType() {
	case raftpb.MsgHeartbeat:
		if from != b.peer || m.Msg.GetFrom() != b.leader {
			return nil, false
		}
		// copy, because b may be replaced before the response is encoded
		typ, self, leader, term := raftpb.MsgHeartbeatResp, b.self, b.leader, b.term
		response := &raftpb.Message{Type: &typ, From: &self, To: &leader, Term: &term, Context: m.Msg.Context}
		m.Msg.Context = answeredContext
		return &wire.Raft{HistoryID: b.historyID, Msg: response}, true
	case raftpb.MsgHeartbeatResp:
		return nil, b.leader == b.self && contextValue(m.Msg.Context) <= b.confirmed
	default:
		return nil, false
	}
}
