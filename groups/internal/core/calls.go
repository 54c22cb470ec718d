package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// callsEnv is what package calls needs of a member.
type callsEnv struct{ *env }

func (e callsEnv) Now() time.Duration { return e.now }

func (e callsEnv) HistoryID() wire.HistoryID { return e.historyID }

func (e callsEnv) Member() uint64 { return e.self }

func (e callsEnv) Send(to id.PeerID, m wire.Message) { e.send(to, m) }

func (e callsEnv) Out() *calls.Outcomes { return &e.out.Outcomes }

// callsOf returns the surroundings of a member's calls and reads.
func callsOf(e *env) *calls.Env {
	c := &e.cfg
	return &calls.Env{Of: callsEnv{e}, Settings: calls.Settings{
		Self: c.Self, MaxEntryBytes: c.MaxEntryBytes, MaxPendingCalls: c.MaxPendingCalls, MaxPendingBytes: c.MaxPendingBytes,
		Patience: c.Patience, Heartbeat: c.Heartbeat, Typed: c.Type != "", Rewrite: c.Rewrite,
		TakeAgain: c.Bugs.AcceptDuplicates, TakeGaps: c.Bugs.AcceptGaps,
	}}
}

// Submit implements Engine: the call gets its number in the session of this member, and is sent with the next Flush.
func (r *Replica) Submit(now time.Duration, c *Call) {
	r.advance(now)
	if r.ended || r.fatal != nil || r.leaving.asked {
		r.session.Refuse(c, FailedClosed)
		return
	}
	r.session.Submit(c)
}

// Cancel implements Engine.
func (r *Replica) Cancel(now time.Duration, c *Call) {
	r.advance(now)
	r.session.Cancel(c)
}

// tickSession looks after the calls.
func (r *Replica) tickSession() {
	if r.session.Idle() {
		return
	}
	if r.rn != nil {
		r.checkSession()
	}
	leader, ok := r.reachableLeader()
	r.session.Tick(leader, ok && !r.fledgling() && r.watching.blocked.since == 0, max(r.leaderless(), r.watching.blocked.since))
}

// checkSession begins a new session if the log does not know the present one.
func (r *Replica) checkSession() {
	if r.table.Get(r.self) != nil && r.session.Lost(r.table.Sessions.Calls(r.session.ID)) {
		r.session.Renew(r.newID())
	}
}

// leaderless returns since when no leader can be reached. Time that slow discovery has taken does not count.
func (r *Replica) leaderless() time.Duration { return max(r.leaderLostAt(), r.bootstrap.delayedTo) }

func (r *Replica) leaderLostAt() time.Duration {
	if r.rn == nil {
		return r.bootstrap.unjoinedSince
	}
	if r.lead == 0 {
		return r.leadAt
	}
	if p := r.peers[r.leaderPeer()]; p != nil && !p.up {
		return p.seen
	}
	return r.leadAt
}

// Read implements Engine: the leader is asked for an index with the next Flush.
func (r *Replica) Read(now time.Duration, x *Read) {
	r.advance(now)
	if r.ended || r.fatal != nil {
		r.out.Reads = append(r.out.Reads, ReadReady{Read: x})
		return
	}
	if x.Unanswered {
		r.confirming.compare = 0 // another voter may be quicker
	}
	r.reads.Add(x)
}

// startReadRound begins a round for all that wait, unless one is under way, the leader does not know yet what its
// predecessors committed, or others may still found another history with the state that this one began with.
func (r *Replica) startReadRound() {
	q := &r.reads
	if !q.Asked() || !r.isLeader() || r.fledgling() {
		return
	}
	if f := r.cfg.Bugs; f.UnconfirmedReads || f.UngatedReads && !r.leading.ownTermCommitted() {
		q.AnswerAll(r.commits, r.offset)
		return
	}
	if !r.leading.ownTermCommitted() {
		return
	}
	if l := r.leases.current(); l.Until > 0 && r.cfg.LeaseClock() < l.Until {
		q.AnswerAll(r.commits, r.offset)
		return
	}
	r.leases.ask()
	if context := q.Begin(len(r.conf.Voters)); context != nil {
		r.confirming.begin()
		r.rn.ReadIndex(context)
	}
}
