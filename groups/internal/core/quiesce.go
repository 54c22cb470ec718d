package core

import (
	"bytes"
	"cmp"
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A group without work is quiescent: all members that are not absent have the whole log, know that it is committed and
// have applied it, and no member is waiting for anything. A member is absent if it has no bond, so that the leader can
// only wait for its return or for a timeout. The only remaining task is failure detection, which does not need the
// engine. The driver stops ticking the engine and exchanges pulses instead. A pulse is a raft heartbeat without a
// commit index or context, and Pulsed is its response. The driver can coalesce the pulses of all groups into one frame
// per peer.
//
// A pulse carries no more information than a heartbeat: it only shows that the leader of this term is alive. A member
// that is not quiescent handles it as a heartbeat, so it is harmless if only one side is quiescent. Commits and reads
// on the leader always go through the engines and wake them. A quiescent follower treats the heartbeats of read rounds
// as pulses; see [HeartbeatState].
//
// The driver wakes the engine on any event, when a member has been silent for two heartbeat intervals, or when an absent
// member is due for replacement or removal. The engine then replays the ticks since the last contact, so that elections
// and the leader's step-down happen at the same time as they would without quiescence.

// quiesceDelay is how long a member must be idle before it quiesces, or two heartbeat intervals if that is longer. It
// exceeds stablePlanInterval and compactInterval, so that those checks run first.
const quiesceDelay = 1200 * time.Millisecond

// maxAbsentQuiescence limits the quiescence of a leader with an absent member. Ticks can be lost, so counting them for the
// whole removal timeout could delay the removal.
const maxAbsentQuiescence = 2 * time.Minute

// quiescer decides when a group may quiesce.
type quiescer struct {
	component
	busyAt time.Duration // last time there was any work other than heartbeats
}

// idler is a component that can have pending work or timers.
type idler interface{ idle() bool }

// quiescence runs at the end of a Flush. It returns the state for the driver if the engine may quiesce, and nil
// otherwise. busy means that the Flush produced other work.
func (q *quiescer) quiescence(busy bool) *Quiescence {
	// The driver must not exchange pulses for a halted engine, because the peers would consider the member alive.
	if busy || q.halted() || !q.settled() {
		q.busyAt = q.now
		return nil
	}
	if q.now-q.busyAt < max(quiesceDelay, 2*q.leaderHeartbeat()) {
		return nil
	}
	every, election := int(q.leaderHeartbeat()/q.cfg.Tick), int(q.leaderTimeout()/q.cfg.Tick)
	x := &Quiescence{IsLeader: q.isLeader(), Term: q.term, Leader: q.lead, HeartbeatTicks: every,
		limit: min(2*every, election), contact: q.r.election.contact}
	if q.r.timekeeper.provisional {
		x.wakeAt = int(wallPollInterval / q.cfg.Tick) // NTP may confirm the wall clock without setting it
	}
	if q.r.hellos.announced.Delays().Sync != 0 {
		x.wakeWithin(int(syncMemory / q.cfg.Tick)) // to announce that the measurement has expired
	}
	if s := &q.r.snapshots; s.failing() {
		x.wakeWithin(int((s.failedAt+snapshotFailureMemory-q.now)/q.cfg.Tick) + 1) // to withdraw the announcement
	}
	for _, at := range [...]time.Duration{q.r.comparer.wakeAt(), q.r.stores.reportAt()} {
		if at != 0 {
			x.wakeWithin(int((at-q.now)/q.cfg.Tick) + 1)
		}
	}
	for _, row := range q.table.All() {
		if x.IsLeader && q.r.monitor.absent(row) {
			remaining := min(q.r.monitor.untilNextPlan(row), maxAbsentQuiescence)
			x.wakeWithin(int(remaining / q.cfg.Tick))
		} else if row.ID != q.self && (x.IsLeader || row.ID == q.lead) {
			// The leader exchanges pulses with all other members, and a follower only with the leader.
			x.Peers, x.members = append(x.Peers, row.Peer), append(x.members, row.ID)
		}
	}
	x.lastHeard = make([]int, len(x.Peers))
	return x
}

// busy reports whether the output contains anything other than heartbeats, lease renewals and comparisons.
func (o *Output) busy() bool {
	for i := range o.Send {
		switch m := o.Send[i].Message.(type) {
		case *wire.Lease, *wire.Leased, *wire.HashRequest, *wire.HashResponse, *wire.Comparison:
		case *wire.Raft:
			if t := m.Msg.GetType(); t != raftpb.MsgHeartbeat && t != raftpb.MsgHeartbeatResp {
				return true
			}
		default:
			return true
		}
	}
	for i := range o.Apply {
		// A batch that only requests a hash belongs to a comparison.
		if a := &o.Apply[i]; a.Hash == nil || len(a.Items) > 0 {
			return true
		}
	}
	return len(o.Failed) > 0 || len(o.Acked) > 0 || len(o.Reads) > 0 || len(o.Events) > 0 ||
		len(o.Responses) > 0 || len(o.Drop) > 0 || len(o.Diverged) > 0 || o.Fetch != nil || o.Left || o.Reset || o.LeaveCanceled
}

// settled reports whether all components are idle and this member and its peers are up to date.
func (q *quiescer) settled() bool {
	if !q.inHistory() || !q.r.session.Idle() || !q.r.reads.Idle() {
		return false // calls and reads need ticks for their retries and timeouts
	}
	if !q.r.online() || !q.caughtUp() {
		return false // pulses carry no commit index, so they would not bring this member up to date
	}
	for _, p := range [...]idler{
		q.rn, &q.r.requests, &q.r.disk, &q.r.snapshots, &q.r.markers, &q.r.fetcher, &q.r.recoverer, &q.r.rounds,
		&q.r.election.schedule, &q.r.departure, &q.r.fencer,
		q.r.merger, &q.r.reclaimer, q.r.lag, q.r.voterChange, q.r.candidacy,
	} {
		if !p.idle() {
			return false
		}
	}
	for _, p := range q.peers {
		switch {
		case !p.isUp():
		case !p.announcesHistory(q.historyID) || q.table.Get(p.hello.Member) == nil:
			return false // the peer still has to join, merge or learn of its removal
		case p.ackedVersion != q.r.hellos.version:
			return false // only ticks resend the hello
		}
	}
	if q.isLeader() {
		return q.r.leader.settled()
	}
	// A follower that has lost its leader needs ticks for an election, and the leader sends pulses only to members.
	return q.bondedWith(q.leaderPeer()) && q.table.Get(q.self) != nil && q.r.election.silence() < 2*q.leaderHeartbeat()
}

// Quiescence is the state with which the driver stands in for a quiescent engine. It is not safe for concurrent use.
type Quiescence struct {
	IsLeader       bool // this member sends pulses; otherwise it responds to them
	Term           uint64
	Leader         uint64      // member ID of the leader
	HeartbeatTicks int         // ticks between pulses
	Peers          []id.PeerID // on the leader, all other members; on a follower, the leader

	limit   int // ticks of silence after which the engine is woken
	wakeAt  int // value of ticks at which the engine is woken; zero means never
	contact leaderContact
	ticks   int // ticks since the engine quiesced
	// lastHeard holds, for each element of Peers, the value of ticks at its last message.
	lastHeard []int
	members   []uint64 // member IDs that correspond to Peers
}

// wakeWithin makes the driver wake the engine after at most the given number of ticks.
func (q *Quiescence) wakeWithin(ticks int) {
	q.wakeAt = min(cmp.Or(q.wakeAt, math.MaxInt), max(ticks, 1))
}

// Tick counts a tick. It returns true if a peer has been silent for too long or a timer is due. The driver must then wake
// the engine and pass this tick to it.
func (q *Quiescence) Tick() bool {
	silent := q.contact.ticks // the leader's silence may predate the quiescence
	if q.IsLeader {
		silent = q.ticks - q.oldest()
	}
	timerDue := q.wakeAt != 0 && q.ticks+1 >= q.wakeAt
	if silent+1 > q.limit || timerDue {
		return true
	}
	q.ticks++
	q.contact.tick()
	return false
}

// MaxSilence returns the ticks of a peer's silence after which the engine must be woken.
func (q *Quiescence) MaxSilence() int { return q.limit }

// Silence returns the ticks since the last message from Peers[i].
func (q *Quiescence) Silence(i int) int {
	if q.IsLeader {
		return q.ticks - q.lastHeard[i]
	}
	return q.contact.ticks
}

// Deadline returns the ticks after which a timer of the engine is due, and false if there is no timer.
func (q *Quiescence) Deadline() (ticks int, ok bool) { return q.wakeAt - q.ticks, q.wakeAt != 0 }

// Skip counts ticks for which the driver has not called Tick, because it has monitored the pulses by other means. None of
// them may have been late. silence returns the new value of Silence.
func (q *Quiescence) Skip(ticks int, silence func(i int) int) {
	q.ticks += ticks
	q.contact.skip(ticks)
	for i := range q.Peers {
		// Tick stops at the limit too. Replaying more ticks could make a leader step down although it has a quorum.
		silent := min(silence(i), q.limit)
		q.lastHeard[i] = max(q.lastHeard[i], q.ticks-silent)
		if !q.IsLeader {
			q.contact.leader = q.Leader
			q.contact.term = q.Term
			q.contact.ticks = silent
		}
	}
}

func (q *Quiescence) oldest() int {
	oldest := q.ticks
	for _, at := range q.lastHeard {
		oldest = min(oldest, at)
	}
	return oldest
}

// HandlePulse handles a pulse. It returns true if the driver should respond with Pulsed, and false if the message must
// go to the engine.
func (q *Quiescence) HandlePulse(from id.PeerID, m *wire.Pulse) bool {
	if q.IsLeader || m.Term != q.Term {
		return false // raft must see a leader of another term, because one of the two sides has to step down
	}
	if m.Member != q.Leader || from != q.Peers[0] {
		return false // only a pulse from the known leader shows that it is alive
	}
	return q.MarkAlive(from)
}

// HandlePulsed handles the response to a pulse. It returns false if the message must go to the engine.
func (q *Quiescence) HandlePulsed(from id.PeerID, m *wire.Pulsed) bool {
	// Only a leader sends pulses, and a response of another term does not show that the peer still follows this leader.
	return q.IsLeader && m.Term == q.Term && q.MarkAlive(from)
}

// MarkAlive records a message of the current term from a peer. It returns false if the peer is not in Peers.
func (q *Quiescence) MarkAlive(from id.PeerID) bool {
	for i, peerID := range q.Peers {
		if peerID == from {
			q.lastHeard[i] = q.ticks
			if !q.IsLeader {
				q.contact.record(q.Leader, q.Term, q.HeartbeatTicks)
			}
			return true
		}
	}
	return false
}

// Wake implements Engine.
func (r *Replica) Wake(now time.Duration, x *Quiescence) {
	r.now = max(r.now, min(now, r.now+time.Duration(x.ticks)*r.cfg.Tick)) // only the remaining time is a pause
	r.advance(now)
	r.uptime.onWake(time.Duration(x.ticks) * r.cfg.Tick)
	if r.halted() || !r.inHistory() {
		return
	}
	if r.term != x.Term || x.IsLeader != r.isLeader() {
		return // the recorded pulses do not apply to the current term and role
	}
	r.guard(func() { r.quiescer.wake(x) })
}

// wake replays to raft the heartbeats and ticks that it missed during quiescence.
func (q *quiescer) wake(x *Quiescence) {
	q.r.election.contact = x.contact
	oldest := x.oldest()
	for i, peerID := range x.Peers {
		// Zero means that the peer has sent nothing during the quiescence, so there is no heartbeat to replay.
		if p := q.peers[peerID]; p.isUp() && x.lastHeard[i] > 0 {
			p.lastSeen = max(p.lastSeen, q.now-time.Duration(x.ticks-x.lastHeard[i])*q.cfg.Tick)
			if !x.IsLeader {
				q.lastLeaderContact = max(q.lastLeaderContact, p.lastSeen)
			}
			q.stepHeartbeat(x.IsLeader, x.members[i])
		}
	}
	for range x.ticks - oldest {
		q.r.election.tickRaft()
	}
	for i, at := range x.lastHeard {
		// These members have responded after the first replayed tick, so raft must not count them as inactive.
		if x.IsLeader && at > oldest {
			q.stepHeartbeat(true, x.members[i])
		}
	}
}

// stepHeartbeat passes raft a synthetic heartbeat or heartbeat response.
func (q *quiescer) stepHeartbeat(response bool, from uint64) {
	typ := raftpb.MsgHeartbeat
	to := q.self
	term := q.term
	if response {
		typ = raftpb.MsgHeartbeatResp
	}
	q.rn.Step(&raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term})
}

// onPulse handles a pulse while this member is not quiescent.
func (q *quiescer) onPulse(from id.PeerID, m *wire.Pulse) {
	if !q.inHistory() {
		return
	}
	typ, to := raftpb.MsgHeartbeat, q.self
	q.r.filter.onRaft(from, &wire.Raft{HistoryID: q.historyID,
		Msg: &raftpb.Message{Type: &typ, From: &m.Member, To: &to, Term: &m.Term}})
}

// onPulsed handles the response to a pulse while this member is not quiescent.
func (q *quiescer) onPulsed(from id.PeerID, m *wire.Pulsed) {
	if !q.isLeader() || m.Term != q.term {
		return
	}
	for _, row := range q.table.ByPeer(from) {
		q.stepHeartbeat(true, row.ID)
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

// roundContextBytes is the size of the context in the heartbeats of a read round, which is the round number.
const roundContextBytes = 8

// answeredContext replaces the context of a heartbeat that the driver has already responded to. Raft copies it into its
// own response, which is then dropped.
var answeredContext = bytes.Repeat([]byte{0xff}, roundContextBytes)

func isAnswered(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp && bytes.Equal(m.Context, answeredContext)
}

// heartbeatState returns the state that the driver may use until the next Flush.
func (q *quiescer) heartbeatState() (b HeartbeatState) {
	if !q.r.takesPartInReads() {
		return b
	}
	b = HeartbeatState{historyID: q.historyID, self: q.self, leader: q.lead, term: q.term}
	if !q.isLeader() {
		b.peer = q.leaderPeer()
	} else {
		b.confirmed = q.r.reads.Rounds
		if q.r.reads.RoundInFlight() && b.confirmed > 0 {
			b.confirmed-- // only one round runs at a time
		}
	}
	if q.isLeader() {
		b.direct = q.r.confirmer.directState()
	}
	return b
}

// Handle inspects a raft message from a peer and may modify it. It returns the response to send, if any, and whether
// delivery of the message to the engine can be deferred.
func (s *HeartbeatState) Handle(from id.PeerID, m *wire.Raft) (response *wire.Raft, later bool) {
	if s.term == 0 || len(m.Msg.Context) != roundContextBytes {
		return nil, false // s is the zero value, or the message is not part of a read round
	}
	if m.HistoryID != s.historyID || m.Msg.GetTerm() != s.term || m.Msg.GetTo() != s.self {
		return nil, false // the safety argument covers only this member in this term
	}
	switch m.Msg.GetType() {
	case raftpb.MsgHeartbeat:
		if from != s.peer || m.Msg.GetFrom() != s.leader {
			return nil, false
		}
		response = s.message(raftpb.MsgHeartbeatResp, s.leader, contextValue(m.Msg.Context))
		m.Msg.Context = answeredContext
		return response, true
	case raftpb.MsgHeartbeatResp:
		// A response to a round that is still open must reach the engine at once, because reads wait for it.
		return nil, s.leader == s.self && contextValue(m.Msg.Context) <= s.confirmed
	default:
		return nil, false
	}
}
