package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	pauseFor      = 5 * time.Second // writes are paused after a round, unless the fork comes
	roundPatience = 2 * time.Second // for the reports of all that were asked
	roundEvery    = time.Second     // between rounds
	readingMost   = time.Minute     // for a machine to read in a newer state
	roundsMost    = 64              // at a time that a member takes part in
)

// rounds is the recovery rounds that this member takes part in. In a round one member asks all others that are
// reachable to pause writes, so that nothing is acknowledged any more, and to report how far their logs reach. The
// member whose log reaches farthest forks, see fork.go.
//
// Example: of five members c, d and e have lost their memory; a and b are left (testdata/example_two_survivors.txt).
//
//	b -> a     RecoveryRound  pause, and report; b pauses as well
//	a -> b     LogReport      the term and index of a's last entry
//	b          log            b's log reaches as far, so b forks; else it would tell a to, with Fork
//	b -> a     Founded        how the new history began
//	a          log            the same beginning: a keeps its log and its machine
//	a -> b     Join           so that the new log names it
//
// Without all reports after two seconds, or with one that refuses, b gives the round up and reports that with
// RecoveryAbort. If that is lost too, a pauses for five seconds at most. Rounds of one member begin a second apart at
// least.
type rounds struct {
	part
	own    *recoveryRound // that this member began, nil if none is under way
	next   time.Duration  // no own round before
	pauses []pause        // of all rounds that it takes part in, its own too; some may be over
}

// recoveryRound is a round that this member began: it asks the reachable members of its history to pause writes and
// report their logs.
type recoveryRound struct {
	round    uint64 // names it
	reason   wire.Reason
	peek     bool // it only looks: nothing is paused, and no fork follows
	began    time.Duration
	asked    []id.PeerID
	got      map[id.PeerID]*wire.LogReport // of those that were asked
	question *Request                      // of an operator, nil if it came about by itself
}

// pause is the promise to take part in no writes or elections because of a recovery round, and to follow the fork that
// comes of it.
type pause struct {
	round uint64
	until time.Duration
}

// paused reports whether this member takes part in a recovery round.
func (v *rounds) paused() bool {
	return slices.ContainsFunc(v.pauses, func(p pause) bool { return v.now < p.until })
}

// takesPart reports whether it takes part in the given one.
func (v *rounds) takesPart(round uint64) bool {
	return slices.ContainsFunc(v.pauses, func(p pause) bool { return p.round == round && v.now < p.until })
}

func (v *rounds) idle() bool { return v.own == nil && !v.paused() }

// begin asks the reachable members to pause writes and report their last entry.
func (v *rounds) begin(reason wire.Reason, there []id.PeerID, q *Request) {
	m := &recoveryRound{
		round: v.newRound(), reason: reason, began: v.now, asked: there, got: make(map[id.PeerID]*wire.LogReport), question: q,
	}
	m.peek = q != nil && q.Kind == RequestPlan
	v.own = m
	v.next = v.now + roundEvery
	for _, who := range there {
		v.send(who, &wire.RecoveryRound{
			HistoryID: v.historyID, Round: m.round, Reason: reason, Peek: m.peek, Known: v.handed, Ended: v.r.recovering.endedMembers(),
		})
	}
	if !m.peek {
		v.pause(m.round)
	}
	v.finish()
}

// pause stops the writes of this member because of a round.
func (v *rounds) pause(round uint64) {
	v.pauses = slices.DeleteFunc(v.pauses, func(p pause) bool { return p.round == round || v.now >= p.until })
	if len(v.pauses) >= roundsMost {
		v.pauses = v.pauses[1:]
	}
	v.pauses = append(v.pauses, pause{round, v.now + pauseFor})
	v.statusChanged()
}

// unpause resumes them when the round is over without a fork, unless another round counts on this member.
func (v *rounds) unpause(round uint64) {
	v.pauses = slices.DeleteFunc(v.pauses, func(p pause) bool { return p.round == round })
	v.statusChanged()
}

// onRecoveryRound pauses and reports the log, or refuses if this member knows better than the one that asks.
func (v *rounds) onRecoveryRound(from id.PeerID, m *wire.RecoveryRound) {
	if v.r.leaving.asked && m.Peek {
		return
	}
	for _, id := range m.Ended {
		if v.table.Get(id) != nil && id != v.self {
			v.deadMembers[id] = "has ended, as another member knows"
			v.r.membersChanged()
		}
	}
	if !v.r.upToDate() { // what came just before counts, too
		return
	}
	s := v.logReport(m.Round)
	led := v.lead != 0 && v.leaderPeer() != from // a leader that asks has given up
	switch lost := v.view().Lost(); {
	case v.r.leaving.asked:
		s.Refused = true
	case !m.Peek && (led && v.follows() || v.r.leases.promised() || v.ahead(from, m)):
		s.Refused = true
	case m.Peek:
	case v.r.fetching.readsIn() && v.r.fetching.index() > m.Known:
		s.Refused = true // it soon has more to report
	case v.joining() && !v.replaying(): // one that is only about to join has no say
	case m.Reason == wire.Proven:
		// Proof holds for all. But it may be about voters of the past, which one that knows later ones sees. One that
		// knows no more than the other must not stand in its way: it may never get the proof itself. Nor must one that
		// sees no majority without the other, which may not know that its log is committed as far as that.
		now := !v.replaying() // knows who the voters are
		s.Refused = !(now && lost) && (led || v.commits > m.Known && !(now && v.indispensable(from)))
	case m.Reason == wire.Availability:
		s.Refused = v.policy.Available == 0 || led
	default:
		s.Refused = v.r.online()
	}
	if !s.Refused && !m.Peek {
		if x := v.own; x != nil && !x.peek {
			v.abort("another member recovers the group")
		}
		v.pause(m.Round)
	}
	v.send(from, s)
}

// indispensable reports whether the voters that this member knows have no majority without a peer, as the member that
// it is now, so that it holds whatever they may have acknowledged.
func (v *rounds) indispensable(who id.PeerID) bool {
	h := v.peers[who].hello
	if h == nil || h.HistoryID != v.historyID {
		return false
	}
	row, voters := v.table.Get(h.Member), v.table.Voters()
	return row != nil && row.Voter && row.Peer == who && voters-1 < voters/2+1
}

// ahead reports whether this member's own round has priority over that of another one, so that not both lead to a fork:
// that of the member that knows more of the log has, then that of the one with the lower id.
func (v *rounds) ahead(from id.PeerID, m *wire.RecoveryRound) bool {
	x := v.own
	if x == nil || x.peek || !slices.Contains(x.asked, from) {
		return false
	}
	return v.handed > m.Known || v.handed == m.Known && v.cfg.Self.Compare(from) < 0
}

// onRecoveryAbort resumes, since the round has ended without a fork.
func (v *rounds) onRecoveryAbort(m *wire.RecoveryAbort) {
	v.unpause(m.Round)
}

// onLogReport takes the report of a member into this member's round.
func (v *rounds) onLogReport(from id.PeerID, m *wire.LogReport) {
	x := v.own
	if x == nil || m.Round != x.round || !slices.Contains(x.asked, from) {
		return
	}
	x.got[from] = m
	if m.Refused && !x.peek {
		// At once: while this member is paused it hears no leader, and the other one may know of a leader.
		v.abort("member " + v.cfg.PeerName(from) + " does not see the majority as lost, or recovers the group itself")
		return
	}
	v.finish()
}

// tick gives up a round in which not all have reported.
func (v *rounds) tick() {
	m := v.own
	if m == nil || v.now-m.began < roundPatience {
		return
	}
	if m.peek {
		v.abort("")
		return
	}
	v.abort("not every survivor answered")
}

// abort ends a round without a fork. Those that were asked resume at once: the vote of one of them may
// be what a leader lacks.
func (v *rounds) abort(failure string) {
	m := v.own
	v.own = nil
	if !m.peek {
		v.unpause(m.round)
		for _, who := range m.asked {
			v.send(who, &wire.RecoveryAbort{HistoryID: v.historyID, Round: m.round})
		}
	}
	if m.question != nil {
		a := Response{Request: m.question, Failure: failure}
		if m.peek {
			a.Plan = v.planOf(m)
		}
		v.answer(a)
	}
}

// finish forks, or has another member fork, once all have reported.
func (v *rounds) finish() {
	m := v.own
	if len(m.got) < len(m.asked) {
		return
	}
	if m.peek {
		v.abort("")
		return
	}
	plan := v.planOf(m)
	v.own = nil
	if m.question != nil {
		v.answer(Response{Request: m.question})
	}
	if plan.Founder == v.cfg.Self {
		v.r.forking.fork(m.reason, m.round, !plan.Lossless)
		return
	}
	v.send(plan.Founder, &wire.Fork{HistoryID: v.historyID, Round: m.round, Reason: m.reason, Lossy: !plan.Lossless})
}

// endQuestion ends the round that a user has asked for, since the engine ends.
func (v *rounds) endQuestion(why string) {
	if m := v.own; m != nil && m.question != nil {
		v.answer(Response{Request: m.question, Failure: why})
		v.own = nil
	}
}

// planOf decides from the reports of a round.
func (v *rounds) planOf(m *recoveryRound) *Plan {
	reports := []Survivor{survivor(v.cfg.Self, v.logReport(m.round))}
	for _, who := range m.asked {
		if s := m.got[who]; s != nil {
			reports = append(reports, survivor(who, s))
		}
	}
	return v.plan(reports, len(m.got) == len(m.asked))
}

func survivor(who id.PeerID, s *wire.LogReport) Survivor {
	return Survivor{Peer: who, Member: s.Member, Term: s.Term, Last: s.Last, Commands: s.Commands}
}

// plan decides what a recovery does. all says that every member that was asked has reported.
func (v *rounds) plan(reports []Survivor, all bool) *Plan {
	votes, _, err := v.r.recovering.pendingChanges()
	p := recovery.Decide(v.view(), votes, reports, all && err == nil)
	p.HistoryID, p.Needed = v.historyID, p.Needed && !v.r.online()
	return &p
}
