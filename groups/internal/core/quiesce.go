package core

import (
	"bytes"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A group without work is at rest: every member has the whole log, knows it to be committed, and has applied it; no
// member waits for anything, and none is missing. All that is left to do then is to make sure, again and again, that
// the leader and the others are there, and that needs no engine. The driver stops ticking it and exchanges pulses
// instead: a pulse is a heartbeat of the library without commit index and context, and its answer is the response to
// that. The driver can put those of all groups into one frame per peer.
//
// A pulse makes a follower no promise that a heartbeat would not: it says that the leader of this term is there, and
// nothing else. A member that is not at rest takes it for such a heartbeat. So it does no harm if only one of the two
// believes that there is no work. Commits always go through the engines, which wakes them, and so do reads on the
// leader. The heartbeats of read rounds are pulses for a follower at rest, see [Beats].
//
// When anything happens, or a member is not heard for two heartbeats, the engine is woken. It makes up for the ticks
// since it, or its members, were last heard, so that elections and the leader's stepping down come at the time at which
// they would have come otherwise.

// restAfter is how long nothing must have gone on before a member rests, or two heartbeats if that is longer. It is
// more than the pauses between the looks that a leader takes at members and log.
const restAfter = 1200 * time.Millisecond

// resting decides when a group rests.
type resting struct {
	part
	busyAt time.Duration // last moment at which there was more to do than heartbeats
}

// idler is a part of the engine that can have something to do by itself some time, or wait for something.
type idler interface{ idle() bool }

// allow decides, at the end of a Flush, whether the driver may let the engine allow. busy says that there is something
// else to be done.
func (s *resting) allow(busy bool) *Quiescence {
	if busy || s.r.ended || s.fatal != nil || !s.settled() {
		s.busyAt = s.now
		return nil
	}
	if s.now-s.busyAt < max(restAfter, 2*s.leaderBeat()) {
		return nil
	}
	every, election := int(s.leaderBeat()/s.cfg.Tick), int(s.leaderTimeout()/s.cfg.Tick)
	x := &Quiescence{IsLeader: s.isLeader(), Term: s.term, Leader: s.lead, HeartbeatTicks: every, limit: min(2*every, election), hearing: s.r.electing.hearing}
	for _, row := range s.table.All() {
		if row.ID != s.self && (x.IsLeader || row.ID == s.lead) {
			x.Peers, x.members = append(x.Peers, row.Peer), append(x.members, row.ID)
		}
	}
	x.heard = make([]int, len(x.Peers))
	return x
}

// busy reports whether what is about to be handed out is more than heartbeats.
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

// settled reports whether all parts are idle, and this member and its peers know all that they should.
func (s *resting) settled() bool {
	if s.rn == nil || !s.r.session.Idle() || !s.r.reads.Idle() || !s.r.online() || !s.caughtUp() {
		return false
	}
	for _, p := range [...]idler{
		s.rn, &s.r.asking, &s.r.disk, &s.r.snapshots, &s.r.markers, &s.r.fetching, &s.r.recovering, &s.r.rounds, &s.r.electing.campaign, &s.r.leaving, &s.r.fence,
		&s.r.merging,
	} {
		if !p.idle() {
			return false
		}
	}
	for _, p := range s.peers {
		if p.up && (p.hello == nil || p.hello.HistoryID != s.historyID || p.heard != s.r.hellos.version || s.table.Get(p.hello.Member) == nil) {
			return false
		}
	}
	if s.isLeader() {
		return s.r.leading.settled()
	}
	return s.bondedWith(s.leaderPeer()) && s.table.Get(s.self) != nil && s.r.electing.silent() < 2*s.leaderBeat()
}

// Rest is what the driver does in the place of an engine that is at rest. It is not safe for concurrent use.
type Quiescence struct {
	IsLeader       bool // this member sends pulses and gets answers; otherwise it is the other way round
	Term           uint64
	Leader         uint64      // the leader
	HeartbeatTicks int         // ticks from one pulse to the next
	Peers          []id.PeerID // the other members if this one leads, else the leader

	limit   int // ticks of silence after which the engine is woken
	hearing hearing
	ticks   int // since the rest began
	heard   []int
	members []uint64 // the other members, as Peers
}

// Tick counts a tick. It returns true if the engine must be woken since a peer is silent; then the tick is the
// engine's.
func (x *Quiescence) Tick() bool {
	silent := x.hearing.ticks // of the leader, which may be since before the rest
	if x.IsLeader {
		silent = x.ticks - x.oldest()
	}
	if silent+1 > x.limit {
		return true
	}
	x.ticks++
	x.hearing.tick()
	return false
}

func (x *Quiescence) oldest() int {
	oldest := x.ticks
	for _, at := range x.heard {
		oldest = min(oldest, at)
	}
	return oldest
}

// Pulse takes a pulse. It returns true if it is to be answered by Pulsed, and false if it is something for the engine.
func (x *Quiescence) HandlePulse(from id.PeerID, m *wire.Pulse) bool {
	if x.IsLeader || m.Term != x.Term || m.Member != x.Leader || from != x.Peers[0] {
		return false
	}
	return x.MarkAlive(from)
}

// Pulsed takes an answer. It returns false if it is something for the engine.
func (x *Quiescence) HandlePulsed(from id.PeerID, m *wire.Pulsed) bool {
	return x.IsLeader && m.Term == x.Term && x.MarkAlive(from)
}

// Hear notes a sign of life from a peer with which pulses are exchanged, under the same term. It returns false if from
// is none.
func (x *Quiescence) MarkAlive(from id.PeerID) bool {
	for i, who := range x.Peers {
		if who == from {
			x.heard[i] = x.ticks
			if !x.IsLeader {
				x.hearing.heard(x.Leader, x.Term, x.HeartbeatTicks)
			}
			return true
		}
	}
	return false
}

// Wake ends a rest: it tells the engine what it has missed. It comes before anything else is told.
func (r *Replica) Wake(now time.Duration, x *Quiescence) {
	r.advance(now)
	if r.ended || r.fatal != nil || r.rn == nil || r.term != x.Term || x.IsLeader != r.isLeader() {
		return
	}
	r.guard(func() { r.resting.wake(x) })
}

// wake tells the library what a rest has kept from it: who was heard, and how many ticks have passed.
func (s *resting) wake(x *Quiescence) {
	s.r.electing.hearing = x.hearing
	oldest := x.oldest()
	for i, who := range x.Peers {
		if p := s.peers[who]; p != nil && p.up && x.heard[i] > 0 {
			p.seen = max(p.seen, s.now-time.Duration(x.ticks-x.heard[i])*s.cfg.Tick)
			if !x.IsLeader {
				s.heardLead = max(s.heardLead, p.seen)
			}
			s.stepBeat(x.IsLeader, x.members[i])
		}
	}
	for range x.ticks - oldest {
		s.r.electing.tickLibrary()
	}
	for i, at := range x.heard {
		if x.IsLeader && at > oldest {
			s.stepBeat(true, x.members[i])
		}
	}
}

// stepBeat gives the library a heartbeat of the leader, or a member's response to one.
func (s *resting) stepBeat(response bool, from uint64) {
	typ, to, term := raftpb.MsgHeartbeat, s.self, s.term
	if response {
		typ = raftpb.MsgHeartbeatResp
	}
	s.rn.Step(&raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term})
}

// onPulse takes a pulse while this member is not at rest.
func (s *resting) onPulse(from id.PeerID, m *wire.Pulse) {
	if s.rn == nil {
		return
	}
	typ, to := raftpb.MsgHeartbeat, s.self
	s.r.gate.onRaft(from, &wire.Raft{HistoryID: s.historyID, Msg: &raftpb.Message{Type: &typ, From: &m.Member, To: &to, Term: &m.Term}})
}

// onPulsed takes an answer to one while this member is not at rest.
func (s *resting) onPulsed(from id.PeerID, m *wire.Pulsed) {
	if !s.isLeader() || m.Term != s.term {
		return
	}
	for _, row := range s.table.ByPeer(from) {
		s.stepBeat(true, row.ID)
	}
}

// Beats lets the driver deal with heartbeats without the engine. A strong read is confirmed by a heartbeat that carries
// the number of the read round, and by the responses of a majority, see [reads]. The response says one thing: the
// member has not voted in a later term. A driver that knows the term can say so.
//
// Safety: the driver replaces its Beats by those of a Flush before it sends what that Flush gave out. So when it
// answers a heartbeat of the term, no vote, and no request for votes, of a later term has left this member. A later
// leader needs such a vote from a member of every majority. It is elected after the answer, which is after the read
// began, so the read may miss what that leader commits.
//
// The engine still gets the heartbeats and the responses, but later: with whatever wakes it next, at the latest the
// next tick. It needs them to know that the other member is there. The zero value answers nothing.
type HeartbeatState struct {
	historyID          wire.HistoryID
	peer               id.PeerID // of the leader that this member follows
	self, leader, term uint64
	confirmed          uint64 // on a leader: the last read round for which no more responses are needed
	direct             direct // on a leader: for read rounds of the driver
}

// answeredContext stands in heartbeats that were answered, and so in the library's response to them, which is not sent.
var answeredContext = bytes.Repeat([]byte{0xff}, 8)

func isAnswered(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp && bytes.Equal(m.Context, answeredContext)
}

// beats returns what the driver may do until the next Flush.
func (s *resting) beats() (b HeartbeatState) {
	if s.rn == nil || s.lead == 0 || !s.isLeader() && s.target == 0 || s.fatal != nil || s.r.ended || s.mute || s.r.rounds.paused() {
		return b
	}
	b = HeartbeatState{historyID: s.historyID, self: s.self, leader: s.lead, term: s.term}
	if !s.isLeader() {
		b.peer = s.leaderPeer()
	} else if b.confirmed = s.r.reads.Rounds; s.r.reads.Running() && b.confirmed > 0 {
		b.confirmed-- // there is one round at a time
	}
	if s.isLeader() {
		b.direct = s.r.confirming.direct()
	}
	return b
}

// Take looks at a message from a peer, which it may change. It returns the answer if there is one, and whether the
// engine can have the message later.
func (b *HeartbeatState) Handle(from id.PeerID, m *wire.Raft) (answer *wire.Raft, later bool) {
	if b.term == 0 || m.HistoryID != b.historyID || m.Msg.GetTerm() != b.term || m.Msg.GetTo() != b.self || len(m.Msg.Context) != 8 {
		return nil, false
	}
	switch m.Msg.GetType() {
	case raftpb.MsgHeartbeat:
		if from != b.peer || m.Msg.GetFrom() != b.leader {
			return nil, false
		}
		typ, self, leader, term := raftpb.MsgHeartbeatResp, b.self, b.leader, b.term // copies: b may be replaced before the answer is encoded
		answer := &raftpb.Message{Type: &typ, From: &self, To: &leader, Term: &term, Context: m.Msg.Context}
		m.Msg.Context = answeredContext
		return &wire.Raft{HistoryID: b.historyID, Msg: answer}, true
	case raftpb.MsgHeartbeatResp:
		return nil, b.leader == b.self && contextValue(m.Msg.Context) <= b.confirmed
	default:
		return nil, false
	}
}
