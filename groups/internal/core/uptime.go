package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// lossDetection is the number of election timeouts for which a member may keep a leader that has lost its quorum: two
// until that leader steps down, and one until its followers notice.
const lossDetection = 3

// uptime remembers when this member's history and its ancestors have had a leader, and where their latest command
// is. If a recovered history appears, that distinguishes hosts that have returned from hosts that never failed; see
// [genesis.Decide].
//
// The periods are not stored. A member learns those that it has missed from its peers, so a rolling restart preserves them.
type uptime struct {
	component
	periods     []period // oldest first
	lastCommand position // of the latest delivered entry with commands; or of the snapshot that covers it
}

// period is an interval of the monotonic clock, which also counts the time for which a host is suspended.
type period struct{ from, to time.Duration }

// position identifies a log entry.
type position struct{ index, term uint64 }

// maxGap returns the longest time without a leader that counts as an election, and not as an outage.
func (s *uptime) maxGap() time.Duration { return s.r.durableTimeout(s.cfg.ElectionTimeout) }

// tick extends the latest period while there is a leader.
func (s *uptime) tick() {
	if s.lead != 0 {
		s.add(period{s.clocks.Monotonic, s.clocks.Monotonic})
	}
}

// onWake extends the latest period by a time of quiescence, during which there was a leader.
func (s *uptime) onWake(quiescent time.Duration) {
	if n := len(s.periods); n > 0 {
		s.periods[n-1].to = min(s.periods[n-1].to+quiescent, s.clocks.Monotonic)
	}
}

// add appends a period, or joins it with the latest one. Beyond the limit it forgets the shortest earlier period.
func (s *uptime) add(p period) {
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

// learn adds the periods from the hello of a member of this history.
func (s *uptime) learn(from id.PeerID, h *wire.Hello) {
	now, all := s.clocks.Monotonic, s.periods
	// The delay of a message shifts its periods. The hellos of a member without a leader are repeated, and may have waited for
	// the end of an outage, which they would then hide. They count only for the time before this member's first period.
	limit := now
	if h.Leader.IsZero() && len(all) > 0 {
		limit = all[0].from
	}
	for _, p := range h.Uptime.Periods {
		if x := (period{now - p.From, min(now-p.To-s.rtt(from), limit)}); x.from < x.to {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b period) int { return cmp.Compare(a.from, b.from) })
	s.periods = nil
	for _, p := range all {
		s.add(p)
	}
}

// onSnapshot must be called before the state of a snapshot is restored.
func (s *uptime) onSnapshot(state *State) {
	if state.UserIndex > s.userIndex {
		s.lastCommand = position{state.Index, state.Term}
	}
}

// annotateHello adds the record to a hello for a peer.
func (s *uptime) annotateHello(m *wire.Hello, to *peer) {
	if s.cfg.Bugs.UndoRecoveries {
		return
	}
	m.Condition |= wire.HasUptime
	// A peer in another history needs only the result, to decide a merge. Members and future members need the periods.
	if to.introduced() && !to.unjoined() && !to.announcesHistory(s.historyID) {
		m.Uptime.Standing = s.standing(to)
		return
	}
	for _, p := range s.periods {
		m.Uptime.Periods = append(m.Uptime.Periods, wire.Period{From: max(s.clocks.Monotonic-p.from, 0), To: max(s.clocks.Monotonic-p.to, 0)})
	}
}

// standing describes what this history has done since the forced forks of a peer's history.
func (s *uptime) standing(p *peer) (x wire.Standing) {
	theirs := helloAncestry(p.hello)
	branch := genesis.BranchOf(theirs, &s.ancestry)
	if !s.inHistory() || branch.Reason == 0 {
		return x // the peer's history has no forced fork
	}
	x.Ahead = s.isAhead(&branch.Base, wire.CommonPrefix(&s.ancestry, theirs))

	// The age of the recovery comes from the clock of its own side, because a host often returns with a wrong clock.
	now := s.clocks.Monotonic
	if branch.FirstRecovery == 0 || branch.FirstRecovery > p.hello.Wall {
		return x // the recovery has no date, or the peer's clock is behind it
	}
	recoveredAt := p.helloAt - time.Duration(p.hello.Wall-branch.FirstRecovery)
	x.KeptQuorum = slices.ContainsFunc(s.periods, func(up period) bool {
		ongoing := now-up.to <= s.maxGap()
		// A period may have outlasted its quorum by the time that it takes to detect the loss.
		return up.from <= recoveredAt && (ongoing || recoveredAt <= up.to-lossDetection*s.maxGap())
	})
	return x
}

// commands returns the number of commands, including those in a leader's log, which commit before an entry that freezes the history.
func (s *uptime) commands() Index {
	if l := &s.r.leader; s.isLeader() && !l.TailUnknown {
		return l.Last
	}
	return s.userIndex
}

// isAhead reports whether this history has commands that a fork lacks. base is what the fork has inherited, and common is
// the raft index up to which both logs are known to be identical.
func (s *uptime) isAhead(base *wire.Parent, common uint64) bool {
	// The number alone proves too little: the fork may have inherited uncommitted entries that this history has replaced.
	return s.commands() > base.Commands || !s.commandsInherited(base, common)
}

// commandsInherited reports whether a fork that has at least as many commands as this history has the same ones. The arguments
// are the same as for isAhead.
func (s *uptime) commandsInherited(base *wire.Parent, common uint64) bool {
	last := s.lastCommand
	onlyCommitted := base.Last <= common
	// Within a history, one leader writes all entries of a term. A fork that ends in that term therefore has its earlier entries too.
	inForkedTerm := base.HistoryID == s.historyID && last.term == base.Term && last.index <= base.Last
	// The commands can differ only if both the inherited entries and the last command lie beyond the common prefix.
	return onlyCommitted || last.index <= common || inForkedTerm
}
