package core

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	pauseTimeout   = 5 * time.Second // how long a round pauses writes if no fork follows
	roundTimeout   = 2 * time.Second // for all log reports to arrive
	roundInterval  = time.Second     // minimum time between a member's rounds
	restoreTimeout = time.Minute     // how long recovery waits for a snapshot to be restored
	maxRounds      = 64              // limits the concurrent rounds that a member takes part in
)

// recoveryRounds tracks the recovery rounds that this member takes part in. In a round, a coordinator asks all
// reachable members to pause writes, so that no further entries are acknowledged, and to report their last entry. The
// member with the most up-to-date log then forks the history; see fork.go.
//
// Example: c, d and e have lost their logs, and a and b survive (testdata/example_two_survivors.txt).
//
//	b -> a     RecoveryRound  pause and report; b pauses as well
//	a -> b     LogReport      the term and index of a's last entry
//	b          log            b's log is as up to date, so b forks; otherwise it would send Fork to a
//	b -> a     Founded        the ancestry of the new history
//	a          log            a follows the fork and keeps its log and state machine
//	a -> b     Join           adds a to the new history
//
// If a member rejects the round or a report is still missing after two seconds, b aborts the round and sends
// RecoveryAbort. If that message is lost too, a resumes after at most five seconds. A member starts at most one round
// per second.
type recoveryRounds struct {
	component
	own       *recoveryRound // round that this member is coordinating, or nil
	notBefore time.Duration  // earliest time of this member's next round
	pauses    []pause        // one per round, including its own; some may have expired
}

// recoveryRound is a round that this member coordinates.
type recoveryRound struct {
	round     uint64 // ID of the round
	reason    wire.Reason
	dryRun    bool // only collect reports; do not pause or fork
	startedAt time.Duration
	asked     []id.PeerID
	reports   map[id.PeerID]*wire.LogReport // reports from the peers in asked
	request   *Request                      // the operator's request, or nil for an automatic recovery
}

// pause is a member's promise to take no part in writes or elections during a recovery round, and to follow the
// resulting fork.
type pause struct {
	round uint64
	until time.Duration
}

// paused reports whether this member is paused by any recovery round.
func (v *recoveryRounds) paused() bool {
	return slices.ContainsFunc(v.pauses, func(p pause) bool { return v.now < p.until })
}

// pausedBy reports whether this member is paused by the given round.
func (v *recoveryRounds) pausedBy(round uint64) bool {
	return slices.ContainsFunc(v.pauses, func(p pause) bool { return p.round == round && v.now < p.until })
}

func (v *recoveryRounds) idle() bool { return v.own == nil && !v.paused() }

// start asks the reachable members to pause writes and report their last entry.
func (v *recoveryRounds) start(reason wire.Reason, survivors []id.PeerID, q *Request) {
	m := &recoveryRound{
		round: v.newRoundID(), reason: reason, startedAt: v.now, asked: survivors, reports: make(map[id.PeerID]*wire.LogReport), request: q,
	}
	m.dryRun = q != nil && q.Kind == RequestPlan
	v.own = m
	v.notBefore = v.now + roundInterval
	for _, who := range survivors {
		v.send(who, &wire.RecoveryRound{
			HistoryID: v.historyID, Round: m.round, Reason: reason, Peek: m.dryRun, Known: v.delivered, Ended: v.r.recoverer.endedMembers(),
		})
	}
	if !m.dryRun {
		v.pause(m.round)
	}
	v.finish()
}

// pause pauses this member's writes for a round.
func (v *recoveryRounds) pause(round uint64) {
	v.pauses = slices.DeleteFunc(v.pauses, func(p pause) bool { return p.round == round || v.now >= p.until })
	if len(v.pauses) >= maxRounds {
		v.pauses = v.pauses[1:]
	}
	v.pauses = append(v.pauses, pause{round, v.now + pauseTimeout})
	v.statusChanged()
}

// unpause removes the pause of a round that ended without a fork. Other rounds may keep the member paused.
func (v *recoveryRounds) unpause(round uint64) {
	v.pauses = slices.DeleteFunc(v.pauses, func(p pause) bool { return p.round == round })
	v.statusChanged()
}

// onRecoveryRound pauses this member and reports its log. It rejects the round if this member has more recent
// information than the coordinator.
func (v *recoveryRounds) onRecoveryRound(from id.PeerID, m *wire.RecoveryRound) {
	if v.r.departure.active && m.Peek {
		return
	}
	for _, id := range m.Ended {
		if v.table.Get(id) != nil && id != v.self {
			v.deadMembers[id] = "has ended, as another member knows"
			v.r.membersChanged()
		}
	}
	if !v.r.syncRaft() { // take the latest messages into account
		return
	}
	s := v.logReport(m.Round)
	hasLeader := v.lead != 0 && v.leaderPeer() != from // a leader that starts a round has stepped down
	switch lost := v.view().Lost(); {
	case v.r.departure.active:
		s.Refused = true
	case !m.Peek && (hasLeader && v.following() || v.r.leases.promised() || v.hasPriority(from, m)):
		s.Refused = true
	case m.Peek:
	case v.r.fetcher.restoring() && v.r.fetcher.index() > m.Known:
		s.Refused = true // it will soon have more to report
	case v.joining() && !v.replaying(): // a member that is still joining cannot reject a round
	case m.Reason == wire.Proven:
		// A proof is valid for all members, but it may concern outdated voters, which only a member with a higher
		// commit index can notice. A member that knows no more than the coordinator must not reject the round, because
		// it may never obtain the proof itself. Neither must a member that has no quorum without the coordinator, whose
		// log may be committed further than it knows.
		current := !v.replaying() // this member knows the current voters
		s.Refused = !(current && lost) && (hasLeader || v.commitIndex > m.Known && !(current && v.indispensable(from)))
	case m.Reason == wire.Availability:
		s.Refused = v.policy.Available == 0 || hasLeader
	default:
		s.Refused = v.r.online()
	}
	if !s.Refused && !m.Peek {
		if x := v.own; x != nil && !x.dryRun {
			v.abort("another member is recovering the group")
		}
		v.pause(m.Round)
	}
	v.send(from, s)
}

// indispensable reports whether every quorum of the known voters includes the peer's current member. If so, that member
// has every acknowledged entry.
func (v *recoveryRounds) indispensable(who id.PeerID) bool {
	h := v.peers[who].hello
	if h == nil || h.HistoryID != v.historyID {
		return false
	}
	row, voters := v.table.Get(h.Member), v.table.Voters()
	return row != nil && row.Voter && row.Peer == who && voters-1 < voters/2+1
}

// hasPriority reports whether this member's own round takes priority over another member's round, so that only one of
// them forks. The coordinator that has delivered more entries wins, and then the lower peer ID.
func (v *recoveryRounds) hasPriority(from id.PeerID, m *wire.RecoveryRound) bool {
	x := v.own
	if x == nil || x.dryRun || !slices.Contains(x.asked, from) {
		return false
	}
	return v.delivered > m.Known || v.delivered == m.Known && v.cfg.Self.Compare(from) < 0
}

// onRecoveryAbort resumes writes after a round has ended without a fork.
func (v *recoveryRounds) onRecoveryAbort(m *wire.RecoveryAbort) {
	v.unpause(m.Round)
}

// onLogReport records a member's report for this member's round.
func (v *recoveryRounds) onLogReport(from id.PeerID, m *wire.LogReport) {
	x := v.own
	if x == nil || m.Round != x.round || !slices.Contains(x.asked, from) {
		return
	}
	x.reports[from] = m
	if m.Refused && !x.dryRun {
		// Abort immediately. A paused member ignores leaders, and the sender may know of one.
		v.abort("member " + v.cfg.PeerName(from) + " has not lost its quorum or is recovering the group itself")
		return
	}
	v.finish()
}

// tick aborts a round whose reports have timed out.
func (v *recoveryRounds) tick() {
	m := v.own
	if m == nil || v.now-m.startedAt < roundTimeout {
		return
	}
	if m.dryRun {
		v.abort("")
		return
	}
	v.abort("not every survivor responded")
}

// abort ends a round without a fork. The participants resume immediately, because a leader may need their votes.
func (v *recoveryRounds) abort(failure string) {
	m := v.own
	v.own = nil
	if !m.dryRun {
		v.unpause(m.round)
		for _, who := range m.asked {
			v.send(who, &wire.RecoveryAbort{HistoryID: v.historyID, Round: m.round})
		}
	}
	if m.request != nil {
		a := Response{Request: m.request, Failure: failure}
		if m.dryRun {
			a.Plan = v.planOf(m)
		}
		v.addResponse(a)
	}
}

// finish forks the history, or asks the best survivor to do so, once all reports have arrived.
func (v *recoveryRounds) finish() {
	m := v.own
	if len(m.reports) < len(m.asked) {
		return
	}
	if m.dryRun {
		v.abort("")
		return
	}
	plan := v.planOf(m)
	v.own = nil
	if m.request != nil {
		v.addResponse(Response{Request: m.request})
	}
	if plan.Founder == v.cfg.Self {
		v.r.forker.fork(m.reason, m.round, !plan.Lossless)
		return
	}
	v.send(plan.Founder, &wire.Fork{HistoryID: v.historyID, Round: m.round, Reason: m.reason, Lossy: !plan.Lossless})
}

// failRequest fails the round that a user requested, because the engine is stopping.
func (v *recoveryRounds) failRequest(why string) {
	if m := v.own; m != nil && m.request != nil {
		v.addResponse(Response{Request: m.request, Failure: why})
		v.own = nil
	}
}

// planOf computes the recovery plan from the reports of a round.
func (v *recoveryRounds) planOf(m *recoveryRound) *Plan {
	reports := []Survivor{survivor(v.cfg.Self, v.logReport(m.round))}
	for _, who := range m.asked {
		if s := m.reports[who]; s != nil {
			reports = append(reports, survivor(who, s))
		}
	}
	return v.plan(reports, len(m.reports) == len(m.asked))
}

func survivor(who id.PeerID, s *wire.LogReport) Survivor {
	return Survivor{Peer: who, Member: s.Member, Term: s.Term, Last: s.Last, Commands: s.Commands}
}

// plan computes the recovery plan. all means that every member that was asked has reported.
func (v *recoveryRounds) plan(reports []Survivor, all bool) *Plan {
	votes, _, err := v.r.recoverer.pendingChanges()
	p := recovery.Decide(v.view(), votes, reports, all && err == nil)
	p.HistoryID, p.Needed = v.historyID, p.Needed && !v.r.online()
	return &p
}
