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
// per second. A slow link extends all three times.
type recoveryRounds struct {
	component
	own       *recoveryRound // round that this member is coordinating, or nil
	notBefore time.Duration  // earliest time of this member's next round
	pauses    []pause        // one per round, including its own; some may have expired
}

// recoveryRound is a round that this member coordinates.
type recoveryRound struct {
	round        uint64 // ID of the round
	reason       wire.Reason
	dryRun       bool // only collect reports; do not pause or fork
	startedAt    time.Duration
	participants []id.PeerID
	reports      map[id.PeerID]*wire.LogReport // reports from the participants
	request      *Request                      // the operator's request, or nil for an automatic recovery
}

// pause is a member's promise to take no part in writes or elections during a recovery round, and to follow the
// resulting fork.
type pause struct {
	round uint64
	until time.Duration
}

// paused reports whether this member is paused by any recovery round.
func (rr *recoveryRounds) paused() bool {
	return slices.ContainsFunc(rr.pauses, func(p pause) bool { return rr.now < p.until })
}

// pausedBy reports whether this member is paused by the given round.
func (rr *recoveryRounds) pausedBy(round uint64) bool {
	return slices.ContainsFunc(rr.pauses, func(p pause) bool { return p.round == round && rr.now < p.until })
}

func (rr *recoveryRounds) idle() bool { return rr.own == nil && !rr.paused() }

// start asks the reachable members to pause writes and report their last entry.
func (rr *recoveryRounds) start(reason wire.Reason, survivors []id.PeerID, q *Request) {
	m := &recoveryRound{
		round: rr.newRoundID(), reason: reason, startedAt: rr.now, participants: survivors,
		reports: make(map[id.PeerID]*wire.LogReport), request: q,
	}
	m.dryRun = q != nil && q.Kind == RequestPlan
	rr.own = m
	rr.notBefore = rr.now + roundInterval
	ended := rr.r.recoverer.endedMembers()
	for _, peerID := range survivors {
		rr.send(peerID, &wire.RecoveryRound{
			HistoryID: rr.historyID, Round: m.round, Reason: reason, Peek: m.dryRun, Known: rr.delivered, Ended: ended,
		})
	}
	if !m.dryRun {
		rr.pause(m.round)
	}
	rr.finish()
}

// pause pauses this member's writes for a round.
func (rr *recoveryRounds) pause(round uint64) {
	rr.pauses = slices.DeleteFunc(rr.pauses, func(p pause) bool { return p.round == round || rr.now >= p.until })
	if len(rr.pauses) >= maxRounds {
		rr.pauses = rr.pauses[1:]
	}
	rr.pauses = append(rr.pauses, pause{round, rr.now + rr.responseTimeout(pauseTimeout)})
	rr.statusChanged()
}

// unpause removes the pause of a round that ended without a fork. Other rounds may keep the member paused.
func (rr *recoveryRounds) unpause(round uint64) {
	rr.pauses = slices.DeleteFunc(rr.pauses, func(p pause) bool { return p.round == round })
	rr.statusChanged()
}

// onRecoveryRound pauses this member and reports its log. It rejects the round if this member has more recent
// information than the coordinator.
func (rr *recoveryRounds) onRecoveryRound(from id.PeerID, m *wire.RecoveryRound) {
	if rr.r.departure.mayStop() && m.Peek {
		return // a dry run ignores rejections, so any report would list this member as a survivor
	}
	for _, id := range m.Ended {
		if rr.table.Get(id) != nil && id != rr.self { // unknown IDs would let a peer grow deadMembers without bound
			rr.r.recoverer.markDead(id, "has ended, as another member knows")
		}
	}
	if !rr.r.syncRaft() { // take the latest messages into account
		return
	}
	s := rr.logReport(m.Round)
	hasLeader := rr.lead != 0 && rr.leaderPeer() != from // a leader that starts a round has stepped down
	switch lost := rr.view().QuorumLost(); {
	case rr.r.departure.mayStop():
		// It could not finish a fork, and the round must not ignore its log. A member that waits for the confirmation of its
		// departure takes part, because it cannot get that confirmation without a recovery.
		s.Refused = true
	case m.Peek: // a dry run neither pauses nor forks, so there is nothing to reject
	case hasLeader && rr.following():
		s.Refused = true // that leader may still have a quorum; if this member leads, the cases below decide
	case rr.r.leases.promised():
		s.Refused = true // the holder of the lease may still serve reads, which a fork would make stale
	case rr.hasPriority(from, m):
		s.Refused = true
	case rr.r.fetcher.restoring() && rr.r.fetcher.index() > m.Known:
		s.Refused = true // it will soon have more to report
	case rr.joining() && !rr.replaying(): // a member that is still joining cannot reject a round
	case m.Reason == wire.Proven:
		// A proof is valid for all members, but it may concern outdated voters, which only a member with a higher
		// commit index can notice. A member that knows no more than the coordinator must not reject the round, because
		// it may never obtain the proof itself. Neither must a member that has no quorum without the coordinator, whose
		// log may be committed further than it knows.
		current := !rr.replaying() // this member knows the current voters
		hasProof := current && lost
		needsCoordinator := current && rr.inEveryQuorum(from)
		mayKnowLaterVoters := rr.commitIndex > m.Known && !needsCoordinator
		s.Refused = !hasProof && (hasLeader || mayKnowLaterVoters)
	case m.Reason == wire.Availability:
		s.Refused = rr.policy.Available == 0 || hasLeader
	default:
		s.Refused = rr.r.online()
	}
	if !s.Refused && !m.Peek {
		if x := rr.own; x != nil && !x.dryRun {
			rr.abort("another member is recovering the group") // both rounds would fork the history
		}
		rr.pause(m.Round)
	}
	rr.send(from, s)
}

// inEveryQuorum reports whether every quorum of the known voters includes the peer's current member. If so, that member
// has every acknowledged entry.
func (rr *recoveryRounds) inEveryQuorum(peerID id.PeerID) bool {
	p := rr.peers[peerID]
	if !p.announcesHistory(rr.historyID) {
		return false
	}
	row, voters := rr.table.Get(p.hello.Member), rr.table.Voters()
	// Only voters count toward a quorum. A hello can name any member ID, so the table must confirm that the member is on that node.
	peerVotes := row != nil && row.Voter && row.Peer == peerID
	othersLackQuorum := voters-1 < voters/2+1
	return peerVotes && othersLackQuorum
}

// hasPriority reports whether this member's own round takes priority over another member's round, so that only one of
// them forks. The coordinator that has delivered more entries wins, and then the lower peer ID.
func (rr *recoveryRounds) hasPriority(from id.PeerID, m *wire.RecoveryRound) bool {
	x := rr.own
	if x == nil || x.dryRun {
		return false // this member is not about to fork
	}
	if !slices.Contains(x.participants, from) {
		return false // this member's round does not pause that member, and would fork without its log
	}
	return rr.delivered > m.Known || (rr.delivered == m.Known && rr.cfg.Self.Compare(from) < 0)
}

// onRecoveryAbort resumes writes after a round has ended without a fork.
func (rr *recoveryRounds) onRecoveryAbort(m *wire.RecoveryAbort) {
	rr.unpause(m.Round)
}

// onLogReport records a member's report for this member's round.
func (rr *recoveryRounds) onLogReport(from id.PeerID, m *wire.LogReport) {
	x := rr.own
	if x == nil || m.Round != x.round || !slices.Contains(x.participants, from) {
		return // finish counts the reports, so a late or unsolicited one would stand in for a missing one
	}
	x.reports[from] = m
	if m.Refused && !x.dryRun {
		// Abort immediately. A paused member ignores leaders, and the sender may know of one. It also ignores candidates,
		// so the next round must leave time for an election.
		rr.notBefore = max(rr.notBefore, rr.now+rr.r.changeTimeout(0))
		rr.abort("member " + rr.cfg.PeerName(from) + " has not lost its quorum or is recovering the group itself")
		return
	}
	rr.finish()
}

// timeout returns how long a round waits for reports. It ends before the pause of any participant, whichever round-trip
// times that participant has measured.
func (rr *recoveryRounds) timeout() time.Duration {
	return min(rr.responseTimeout(roundTimeout), pauseTimeout-roundInterval)
}

// tick aborts a round whose reports have timed out.
func (rr *recoveryRounds) tick() {
	m := rr.own
	if m == nil || rr.now-m.startedAt < rr.timeout() {
		return
	}
	if m.dryRun {
		rr.abort("")
		return
	}
	rr.abort("not every survivor responded")
}

// abort ends a round without a fork. The participants resume immediately, because a leader may need their votes.
func (rr *recoveryRounds) abort(failure string) {
	m := rr.own
	rr.own = nil
	if !m.dryRun {
		rr.unpause(m.round)
		for _, peerID := range m.participants {
			rr.send(peerID, &wire.RecoveryAbort{HistoryID: rr.historyID, Round: m.round})
		}
	}
	if m.request != nil {
		a := Response{Request: m.request, Failure: failure}
		if m.dryRun {
			a.Plan = rr.planOf(m)
		}
		rr.addResponse(a)
	}
}

// finish forks the history, or asks the best survivor to do so, once all reports have arrived.
func (rr *recoveryRounds) finish() {
	m := rr.own
	if len(m.reports) < len(m.participants) {
		return
	}
	if m.dryRun {
		rr.abort("")
		return
	}
	plan := rr.planOf(m)
	rr.own = nil
	if m.request != nil {
		rr.addResponse(Response{Request: m.request})
	}
	if plan.Forker == rr.cfg.Self {
		rr.r.forker.fork(m.reason, m.round, !plan.Lossless)
		return
	}
	rr.send(plan.Forker, &wire.Fork{HistoryID: rr.historyID, Round: m.round, Reason: m.reason, Lossy: !plan.Lossless})
}

// failRequest fails the round that a user requested, because the engine is stopping or leaving its history.
func (rr *recoveryRounds) failRequest(reason string) {
	if m := rr.own; m != nil && m.request != nil {
		rr.addResponse(Response{Request: m.request, Failure: reason})
		rr.own = nil
	}
}

// planOf computes the recovery plan from the reports of a round.
func (rr *recoveryRounds) planOf(m *recoveryRound) *Plan {
	reports := []Survivor{survivor(rr.cfg.Self, rr.logReport(m.round))}
	for _, peerID := range m.participants {
		if s := m.reports[peerID]; s != nil {
			reports = append(reports, survivor(peerID, s))
		}
	}
	return rr.plan(reports, len(m.reports) == len(m.participants))
}

func survivor(peerID id.PeerID, s *wire.LogReport) Survivor {
	return Survivor{Peer: peerID, Member: s.Member, Term: s.Term, Last: s.Last, Commands: s.Commands}
}

// plan computes the recovery plan. all means that every member that was asked has reported.
func (rr *recoveryRounds) plan(reports []Survivor, all bool) *Plan {
	votes, _, err := rr.r.recoverer.pendingChanges()
	// The plan cannot rule out a loss if a report is missing, or if unreadable entries may have changed the voters.
	p := recovery.Decide(rr.view(), votes, reports, all && err == nil)
	p.HistoryID, p.Needed = rr.historyID, p.Needed && !rr.r.online()
	return &p
}
