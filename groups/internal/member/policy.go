package member

import "cmp"

// State is the leader's view of one member, and the input for membership decisions.
type State struct {
	ID       uint64
	Voter    bool
	Observer bool
	Willing  bool   // is willing to lead
	Leader   bool   // is the leader that makes the decision
	Durable  bool   // has a durable log
	Volatile bool   // has no durable log, and yields its vote to durable members
	Healthy  bool   // is reachable, has responded recently, and its log advances
	Silent   bool   // is disconnected, or has missed this leader's heartbeats
	Away     bool   // has been unhealthy for long enough that a spare may replace it as a voter
	CaughtUp bool   // has all but the most recently committed entries, and is eligible to vote
	Leaving  bool   // has asked to be removed
	Closing  bool   // is shutting down but remains a member
	Match    uint64 // index of its last known entry; zero if it has not responded recently
	Dead     bool   // will never return under this ID, or has exceeded the removal timeout

	Zone       string // its failure domain; empty if it has none or has not announced it
	Lagging    bool   // stays behind the other voters
	Restarting bool   // is Closing, and has not been silent for longer than a restart takes
	Rank       Rank

	SnapshotsFail bool // its snapshots keep failing, and the leader's do not
}

// staysLeader reports whether the member would keep the leadership by its own preference.
func (m *State) staysLeader() bool { return m.Willing && !m.SnapshotsFail }

// Rank orders members by their ability to run the program's function as the leader.
type Rank uint8

const (
	NoCandidate     Rank = iota // does not wait in Lead, or the candidates are unknown
	FailedCandidate             // waits in Lead, but its function has recently failed
	Candidate
)

// Find returns the member with an ID, or the zero State.
func Find(all []State, id uint64) State {
	for _, m := range all {
		if m.ID == id {
			return m
		}
	}
	return State{}
}

// PreferDurable marks the volatile members as observers if a majority of the eligible durable members is healthy. A
// volatile member is lost when its process exits, so a few simultaneous exits could cause permanent quorum loss.
// Durable members return after a restart.
func PreferDurable(all []State) {
	total, healthy := 0, 0
	for _, m := range all {
		ready := m.Leader || (m.Healthy && m.CaughtUp)
		if !m.Durable || m.Observer || m.Leaving || m.Dead || (!m.Voter && !ready) {
			continue
		}
		total++
		if m.Healthy || m.Leader {
			healthy++
		}
	}
	if healthy <= total/2 {
		return
	}
	for i := range all {
		if m := &all[i]; m.Volatile {
			m.Observer, m.Willing = true, false
		}
	}
}

// TargetVoters returns how many of n members should vote, given a limit. The result is the largest possible odd number,
// because an even number tolerates no more failures than the odd number below it. The exception is two members: both
// vote, so that both hold every acknowledged command.
func TargetVoters(n, limit int) int {
	n = min(n, limit)
	if n > 2 && n%2 == 0 {
		n--
	}
	return n
}

// Plan returns the next membership change, or false if no change is needed or safe. It changes one member at a time and
// requires a healthy quorum both before and after the change, like Consul's autopilot.
//
//   - A dead voter is removed before it is replaced. The removal does not reduce fault tolerance, and it does no harm
//     if the replacement fails immediately.
//   - A healthy voter that is leaving is replaced before it is removed.
//   - A voter that is shutting down passes its vote to a spare first, because several voters may shut down at once.
//   - A voter that is away but not dead is demoted if a spare can replace it, and the spare is promoted afterward. The
//     demoted member becomes a spare when it returns.
//   - While a voter departs, a silent voter is demoted at once, because the remaining voters might have no quorum without it. A
//     durable voter is demoted only if a spare can replace it, and so is the third voter beside one that restarts.
//   - A volatile spare does not replace a durable voter that is away or shutting down.
//   - A vote moves to another zone by a promotion and then a demotion, once no other change is due. See place.
func Plan(all []State, maxVoters int) (Op, bool) {
	if !hasQuorum(all, 0, false) {
		return Op{}, false // nothing can be committed
	}
	for _, m := range all {
		if m.Dead && !m.Leader && (!m.Voter || hasQuorum(all, m.ID, false)) {
			return newOp(Remove, m), true
		}
	}
	p := place(all, maxVoters)
	target, spare := p.target, cmp.Or(p.nextLearner(), promotionCandidate(all))
	voters := 0
	closing := 0
	for _, m := range all {
		if m.Voter && m.staying() {
			voters++
			if m.Closing {
				closing++
			}
		}
	}
	if voters < target && spare != nil && safeToPromote(all) {
		return newOp(Promote, *spare), true
	}
	if voters-closing < target && safeToPromote(all) {
		if m := closingVoter(all); m != nil && spare != nil && (spare.Durable || !m.Durable) {
			return newOp(Promote, *spare), true
		}
	}
	if m := awayVoter(all); m != nil && spare != nil && (spare.Durable || !m.Durable) && hasQuorum(all, m.ID, false) {
		return newOp(Demote, *m), true
	}
	if departureNeedsDemotion(all, spare != nil) {
		for _, m := range all {
			if m.Voter && m.Silent && !m.Leaving && (!m.Durable || (spare != nil && spare.Durable)) {
				return newOp(Demote, m), true
			}
		}
	}
	for _, m := range all {
		if m.Leaving && !m.Leader && (!m.Voter || hasQuorum(all, m.ID, false)) {
			return newOp(Remove, m), true
		}
	}
	// An observer can be a voter if it recovered a group as the last survivor. A volatile member that PreferDurable
	// marked as an observer can be a voter because it was promoted before durable members joined.
	for _, m := range all {
		if m.Voter && m.Observer && !m.Leader && voters > 0 && hasQuorum(all, m.ID, false) {
			return newOp(Demote, m), true
		}
	}
	if voters > target {
		if m := demotionCandidate(p.surplus(all)); m != nil && hasQuorum(all, m.ID, false) {
			return newOp(Demote, *m), true
		}
	}
	if m := p.nextLearner(); m != nil && voters == target && !p.paused && safeToPromote(all) {
		return newOp(Promote, *m), true
	}
	return Op{}, false
}

// Stable reports whether the membership needs no change: all members are healthy, none is departing, the number of
// voters equals the target, and they are spread over the zones.
func Stable(all []State, maxVoters int) bool {
	voters := 0
	for _, m := range all {
		if m.Dead || m.Leaving || m.Closing || (!m.Healthy && !m.Leader) || (m.Voter && m.Observer) {
			return false
		}
		if m.Voter {
			voters++
		}
	}
	p := place(all, maxVoters)
	return voters == p.target && p.settled(all)
}

// HasTargetVoters reports whether the number of voters, excluding observers, has reached the target.
func HasTargetVoters(all []State, maxVoters int) bool {
	voters := 0
	for _, m := range all {
		if m.Voter && !m.Observer {
			voters++
		}
	}
	return voters >= place(all, maxVoters).target
}

func newOp(k OpKind, m State) Op {
	o := Op{Kind: k}
	o.Member.ID = m.ID
	return o
}

// HasQuorumWithoutLeader reports whether the healthy voters other than the leader form a quorum.
func HasQuorumWithoutLeader(all []State) bool {
	total, healthy := 0, 0
	for _, m := range all {
		if m.Voter {
			total++
			if m.Healthy && !m.Leader {
				healthy++
			}
		}
	}
	return healthy > total/2
}

// Successor returns the best target for a leadership transfer and whether it is willing to lead. Among the healthy
// voters that are not departing, it prefers members that are not lagging, then the highest rank, then willing members, and then the
// longest log. A member that is lagging or cannot write snapshots counts as unwilling. The ID is zero if there is no such voter.
func Successor(all []State) (id uint64, willing bool) {
	var pick State
	for _, m := range all {
		if !m.Voter || m.Leader || m.Leaving || m.Closing || !m.Healthy || m.Match == 0 {
			continue
		}
		better := m.Match > pick.Match || (m.Match == pick.Match && m.ID < pick.ID)
		switch {
		case pick.ID == 0:
		case m.Lagging != pick.Lagging:
			better = !m.Lagging
		case m.Rank != pick.Rank:
			better = m.Rank > pick.Rank
		case m.staysLeader() != pick.staysLeader():
			better = m.staysLeader()
		}
		if better {
			pick = m
		}
	}
	return pick.ID, pick.staysLeader() && !pick.Lagging
}

// countEligible counts the members that may vote and are not departing. It excludes learners that are away, because
// they cannot be promoted soon.
func countEligible(all []State) int {
	n := 0
	for _, m := range all {
		if m.staying() && (m.Voter || !m.Away) {
			n++
		}
	}
	return n
}

// promotionCandidate returns a learner that can be promoted immediately, or nil. It prefers durable learners.
func promotionCandidate(all []State) *State {
	var pick *State
	for i := range all {
		m := &all[i]
		if !m.Voter && !m.Observer && m.Healthy && m.CaughtUp && !m.Leaving && !m.Closing && !m.Dead && (pick == nil || (m.Durable && !pick.Durable)) {
			pick = m
		}
	}
	return pick
}

// ReplacementPending reports whether a voter is healthy, and a learner could replace it if it had caught up.
func ReplacementPending(all []State, voter uint64) bool {
	healthy, pending := false, false
	for _, m := range all {
		healthy = healthy || (m.ID == voter && m.Healthy)
		pending = pending || (!m.Voter && m.Healthy && !m.CaughtUp && !m.Closing && m.staying())
	}
	return healthy && pending
}

// closingVoter returns a healthy voter that is shutting down, or nil.
func closingVoter(all []State) *State {
	for i := range all {
		if m := &all[i]; m.Voter && m.Closing && (m.Healthy || m.Leader) && !m.Leaving && !m.Dead {
			return m
		}
	}
	return nil
}

// awayVoter returns a voter that is away but not dead, or nil.
func awayVoter(all []State) *State {
	for i := range all {
		if m := &all[i]; m.Voter && m.Away && !m.Leader && !m.Dead {
			return m
		}
	}
	return nil
}

// departureNeedsDemotion reports whether a running voter is leaving or shutting down, and the others would gain from the demotion of
// a silent voter. They do not if only two voters remain, of which one is restarting.
func departureNeedsDemotion(all []State, hasSpare bool) bool {
	voters := 0
	leaving, closing := false, false
	for _, m := range all {
		if m.Voter {
			voters++
			if m.Healthy || m.Leader {
				leaving, closing = leaving || m.Leaving, closing || m.Closing
			}
		}
	}
	return leaving || (closing && (hasSpare || voters > 3))
}

// safeToPromote reports whether the group keeps its quorum if a new voter fails right after its promotion. It also
// returns true if all voters are healthy, because a group could otherwise never grow beyond one voter.
func safeToPromote(all []State) bool {
	total, healthy := 0, 0
	for _, m := range all {
		if m.Voter {
			total++
			if m.Healthy || m.Leader {
				healthy++
			}
		}
	}
	return healthy == total || healthy > (total+1)/2
}

// demotionCandidate returns the voter to demote, or nil. It prefers volatile voters, then voters that are shutting
// down, then unhealthy voters. It never returns the leader: a leader that is shutting down transfers leadership first,
// and its successor demotes it.
func demotionCandidate(all []State) *State {
	var pick *State
	score := func(m *State) (n int) {
		for i, has := range []bool{m.Healthy, !m.Closing, m.Durable} {
			if has {
				n |= 1 << i
			}
		}
		return n
	}
	for i := range all {
		switch m := &all[i]; {
		case m.Leader && m.Closing:
			return nil
		case m.Voter && !m.Leader && !m.Leaving && !m.Dead && (pick == nil || score(m) < score(pick)):
			pick = m
		}
	}
	return pick
}

// hasQuorum reports whether a majority of the voters is healthy. The member with the ID changed counts as a voter if
// and only if votes is set. An ID of zero changes nothing.
func hasQuorum(all []State, changed uint64, votes bool) bool {
	total, healthy := 0, 0
	for _, m := range all {
		voter := m.Voter
		if m.ID == changed {
			voter = votes
		}
		if voter {
			total++
			if m.Healthy || m.Leader {
				healthy++
			}
		}
	}
	return healthy > total/2
}
