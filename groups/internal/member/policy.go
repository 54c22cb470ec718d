package member

// State is what a leader knows of one member when it decides.
type State struct {
	ID       uint64
	Voter    bool
	Observer bool
	Willing  bool   // wants to lead
	Leader   bool   // the one that decides
	Durable  bool   // has a durable log
	Volatile bool   // has none, and gives its vote up where others have one
	Healthy  bool   // reachable, heard from lately, and its log advances
	Away     bool   // was not healthy for so long that a spare may take its vote
	CaughtUp bool   // holds the log up to what was committed a moment ago, and may vote as far as its past goes
	Leaving  bool   // asked to be taken out
	Closing  bool   // its process ends, and it stays a member
	Match    uint64 // last entry that it is known to have, zero if it has not answered lately
	Dead     bool   // will not come back under this id, or was silent too long
}

// PreferDurable takes volatile members for observers, which get no vote, if the members with a durable log can do without
// them. A member in memory is lost with its process, so a few that end at once could take the majority with them for
// good; those on disk come back.
func PreferDurable(all []State) {
	total, healthy := 0, 0
	for _, m := range all {
		ready := m.Leader || m.Healthy && m.CaughtUp
		if !m.Durable || m.Observer || m.Leaving || m.Dead || !m.Voter && !ready {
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

// Target returns how many of n members should vote: one of one, two of two, so that what is acknowledged is on both, and
// otherwise the largest odd number, since an even one tolerates no more failures than the odd one below it.
func TargetVoters(n, most int) int {
	if n > most {
		n = most
	}
	if n > 2 && n%2 == 0 {
		n--
	}
	return n
}

// Plan returns the next change to make, if one is due: one member at a time, and never one that would leave the voters
// without a healthy majority or that needs a majority which is not healthy now (the rules of Consul's autopilot).
//
// A dead voter goes before another takes its place: without it the others tolerate as many failures as with it, and a
// newcomer that fails at once does no harm. One that leaves while it is healthy goes after another has taken its place.
//
// A voter whose process ends in order has passed its vote to a spare before: several may end at once.
//
// A voter that is away but not given up loses its vote, in the same order, if a spare can take it, and keeps it
// otherwise. It stays a member, and is the spare when it is back. A member without a durable log does not replace one
// that has it.
func Plan(all []State, maxVoters int) (Op, bool) {
	if !majority(all, 0, false) {
		return Op{}, false // nothing can be agreed on
	}
	for _, m := range all {
		if m.Dead && !m.Leader && (!m.Voter || majority(all, m.ID, false)) {
			return op(Remove, m), true
		}
	}
	target, standing, closing := TargetVoters(staying(all), maxVoters), 0, 0
	for _, m := range all {
		if m.Voter && !m.Observer && !m.Leaving && !m.Dead {
			standing++
			if m.Closing {
				closing++
			}
		}
	}
	if standing < target && sparesCandidate(all) {
		if m := candidate(all); m != nil {
			return op(Promote, *m), true
		}
	}
	if standing-closing < target && sparesCandidate(all) {
		if m, spare := closer(all), candidate(all); m != nil && spare != nil && (spare.Durable || !m.Durable) {
			return op(Promote, *spare), true
		}
	}
	if m, spare := absentee(all), candidate(all); m != nil && spare != nil && (spare.Durable || !m.Durable) && majority(all, m.ID, false) {
		return op(Demote, *m), true
	}
	for _, m := range all {
		if m.Leaving && !m.Leader && (!m.Voter || majority(all, m.ID, false)) {
			return op(Remove, m), true
		}
	}
	// An observer votes where it has saved a group that lost all others, a volatile member until there are disks.
	for _, m := range all {
		if m.Voter && m.Observer && !m.Leader && standing > 0 && majority(all, m.ID, false) {
			return op(Demote, m), true
		}
	}
	if standing > target {
		if m := surplus(all); m != nil && majority(all, m.ID, false) {
			return op(Demote, *m), true
		}
	}
	return Op{}, false
}

// Calm reports whether the members are as they should be, so that nothing is to be done before something happens: all
// are healthy and stay, and as many vote as should.
func Stable(all []State, maxVoters int) bool {
	voters := 0
	for _, m := range all {
		if m.Dead || m.Leaving || m.Closing || !m.Healthy && !m.Leader || m.Voter && m.Observer {
			return false
		}
		if m.Voter {
			voters++
		}
	}
	return voters == TargetVoters(staying(all), maxVoters)
}

// Complete reports whether as many members vote as should.
func HasTargetVoters(all []State, maxVoters int) bool {
	voters := 0
	for _, m := range all {
		if m.Voter && !m.Observer {
			voters++
		}
	}
	return voters >= TargetVoters(staying(all), maxVoters)
}

func op(k OpKind, m State) Op {
	o := Op{Kind: k}
	o.Member.ID = m.ID
	return o
}

// HasQuorumWithoutLeader reports whether the other voters are a healthy majority without the leader.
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

// Successor returns the voter that the leader should hand over to, and whether that one wants to lead: of the healthy
// voters that stay one that wants to before one that does not, and then the one with the longest log. It returns zero
// if there is none.
func Successor(all []State) (id uint64, willing bool) {
	var pick State
	for _, m := range all {
		if !m.Voter || m.Leader || m.Leaving || m.Closing || !m.Healthy || m.Match == 0 {
			continue
		}
		if m.Willing != pick.Willing && pick.ID != 0 {
			if m.Willing {
				pick = m
			}
		} else if m.Match > pick.Match || m.Match == pick.Match && m.ID < pick.ID {
			pick = m
		}
	}
	return pick.ID, pick.Willing
}

// staying counts the members that may vote and will be there. A learner that is away will not vote soon.
func staying(all []State) int {
	n := 0
	for _, m := range all {
		if !m.Observer && !m.Leaving && !m.Dead && (m.Voter || !m.Away) {
			n++
		}
	}
	return n
}

// candidate returns a learner that can vote at once, one with a durable log if there is one, nil if there is none.
func candidate(all []State) *State {
	var pick *State
	for i := range all {
		m := &all[i]
		if !m.Voter && !m.Observer && m.Healthy && m.CaughtUp && !m.Leaving && !m.Closing && !m.Dead && (pick == nil || m.Durable && !pick.Durable) {
			pick = m
		}
	}
	return pick
}

// closer returns a voter that is there and about to close, nil if there is none.
func closer(all []State) *State {
	for i := range all {
		if m := &all[i]; m.Voter && m.Closing && (m.Healthy || m.Leader) && !m.Leaving && !m.Dead {
			return m
		}
	}
	return nil
}

// absentee returns a voter that is away and not given up, nil if there is none.
func absentee(all []State) *State {
	for i := range all {
		if m := &all[i]; m.Voter && m.Away && !m.Leader && !m.Dead {
			return m
		}
	}
	return nil
}

// sparesCandidate reports whether one more voter does no harm even if it fails at once: the others are most of the voters
// without it. Where all are healthy one may be added in any case, or a group would never grow beyond its founder.
func sparesCandidate(all []State) bool {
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

// surplus returns the voter to demote: one in memory before one on disk, then one that closes, then one that is not
// healthy. It is never the leader: if that closes it hands over first, and its successor demotes it.
func surplus(all []State) *State {
	var pick *State
	worth := func(m *State) (n int) {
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
		case m.Voter && !m.Leader && !m.Leaving && !m.Dead && (pick == nil || worth(m) < worth(pick)):
			pick = m
		}
	}
	return pick
}

// majority reports whether most of the voters are healthy, when the changed member votes or not as given.
func majority(all []State, changed uint64, votes bool) bool {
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
