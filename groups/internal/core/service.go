package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const (
	// longService separates hosts that have just returned from hosts that have become the service again.
	longService = time.Hour
	// lossDetection is the number of election timeouts for which a member may keep a leader that has lost its quorum: two
	// until that leader steps down, and one until its followers notice.
	lossDetection = 3
)

// serviceRecord remembers when this member's history and its ancestors have had a leader, and where their latest command
// is. If a recovered history appears, that tells hosts that have returned from hosts that were never lost; see
// [genesis.Side.Outranks].
//
// The record is not stored, because a history whose members have all restarted has not kept its quorum. A member learns
// the periods before its own start from its peers, so a rolling restart preserves them.
type serviceRecord struct {
	component
	periods     []period // oldest first
	lastCommand position // of the latest delivered entry with commands; zero or outdated if a snapshot covers it
}

// period is an interval of the monotonic clock, which also counts the time for which a host is suspended.
type period struct{ from, to time.Duration }

// position identifies a log entry.
type position struct{ index, term uint64 }

// maxGap returns the longest time without a leader that counts as an election, and not as an outage.
func (s *serviceRecord) maxGap() time.Duration { return s.r.durableTimeout(s.cfg.ElectionTimeout) }

// tick extends the latest period while there is a leader.
func (s *serviceRecord) tick() {
	if s.lead != 0 {
		s.add(period{s.clocks.Monotonic, s.clocks.Monotonic})
	}
}

// onWake extends the latest period by a time of quiescence, during which there was a leader.
func (s *serviceRecord) onWake(quiescent time.Duration) {
	if n := len(s.periods); n > 0 {
		s.periods[n-1].to = min(s.periods[n-1].to+quiescent, s.clocks.Monotonic)
	}
}

// add appends a period, or joins it with the latest one. Beyond the limit it forgets the shortest earlier period.
func (s *serviceRecord) add(p period) {
	if n := len(s.periods); n > 0 {
		// The first comparison avoids the cost of maxGap on each tick.
		if gap := p.from - s.periods[n-1].to; gap <= s.cfg.ElectionTimeout || gap <= s.maxGap() {
			s.periods[n-1].to = max(s.periods[n-1].to, p.to)
			return
		}
	}
	if len(s.periods) == wire.MaxPeriods {
		shortest := slices.MinFunc(s.periods, func(a, b period) int { return cmp.Compare(a.to-a.from, b.to-b.from) })
		s.periods = slices.DeleteFunc(s.periods, func(x period) bool { return x == shortest })
	}
	s.periods = append(s.periods, p)
}

// learn adopts a member's periods from before this member's first one. Later ones are ignored, because each message
// shifts them by its delay, and their ends would move forward as members repeat them.
func (s *serviceRecord) learn(theirs []wire.Period) {
	now, own := s.clocks.Monotonic, s.periods
	known := now
	if len(own) > 0 {
		known = own[0].from
	}
	s.periods = nil
	for _, p := range theirs {
		if from := now - p.From; from < known && p.From >= p.To {
			s.add(period{from, min(now-p.To, known)})
		}
	}
	for _, p := range own {
		s.add(p)
	}
}

// annotateHello adds the record to a hello for a peer.
func (s *serviceRecord) annotateHello(m *wire.Hello, to *peer) {
	if s.cfg.Bugs.UndoRecoveries {
		return
	}
	m.Condition |= wire.HasService
	if h := to.hello; h != nil && !h.HistoryID.IsZero() && h.HistoryID != s.historyID {
		m.Service.Standing = s.standing(to)
		return
	}
	for _, p := range s.periods {
		m.Service.Periods = append(m.Service.Periods, wire.Period{From: max(s.clocks.Monotonic-p.from, 0), To: max(s.clocks.Monotonic-p.to, 0)})
	}
}

// standing describes what this history has done beside the forced forks of a peer's history.
func (s *serviceRecord) standing(p *peer) (x wire.Standing) {
	theirs := helloAncestry(p.hello)
	branch := genesis.BranchOf(theirs, &s.ancestry)
	if s.rn == nil || branch.Reason == 0 {
		return x
	}
	x.Ahead = s.isAhead(&branch.Base, wire.CommonPrefix(&s.ancestry, theirs))

	// The age of the recovery comes from the clock of its own side, because a host often returns with a wrong clock.
	now := s.clocks.Monotonic
	recoveredAt, dated := now, branch.FirstRecovery != 0 && branch.FirstRecovery <= p.hello.Wall
	if dated {
		recoveredAt = p.helloAt - time.Duration(p.hello.Wall-branch.FirstRecovery)
	}
	for _, served := range s.periods {
		ongoing := now-served.to <= s.maxGap()
		if ongoing || recoveredAt <= served.to-lossDetection*s.maxGap() {
			x.KeptQuorum = x.KeptQuorum || (dated && served.from <= recoveredAt)
			x.Established = x.Established || served.to-served.from >= longService
		}
	}
	return x
}

// isAhead reports whether this history has commands that a fork lacks. base is what the fork has inherited, and common is
// the raft index up to which both logs are known to be identical.
func (s *serviceRecord) isAhead(base *wire.Parent, common uint64) bool {
	commands := s.userIndex
	if l := &s.r.leader; s.isLeader() && !l.TailUnknown {
		commands = l.Last // these commands are committed before an entry that freezes the history
	}
	// The number alone proves too little: the fork may have inherited uncommitted entries that this history has replaced.
	return commands > base.Commands || !s.lastCommandInherited(base, common)
}

// lastCommandInherited reports whether a fork has the latest command that this member has delivered. The arguments are those of isAhead.
func (s *serviceRecord) lastCommandInherited(base *wire.Parent, common uint64) bool {
	last := s.lastCommand
	return last.index <= common || (base.HistoryID == s.historyID && last.term == base.Term && last.index <= base.Last)
}
