package member

import (
	"cmp"
	"slices"
)

// MinZoneVoters is the smallest number of voters that can survive the loss of a zone.
const MinZoneVoters = 3

// placement is the set of voters toward which [Plan] moves.
type placement struct {
	target int      // number of voters
	chosen []*State // members that should vote, in order of promotion; nil if zones play no role
	paused bool     // a voter has just become unhealthy, so no healthy voter gives up its vote because of its zone
}

// place chooses the voters. It takes the largest odd number of available members that survives the loss of any zone. If
// there is no such number, it spreads the usual number of voters evenly.
//
// Current voters win ties, so a step toward a placement does not change that placement, and votes do not oscillate.
func place(all []State, maxVoters int) placement {
	usual := TargetVoters(countEligible(all), maxVoters)
	p := placement{target: usual}
	if usual < MinZoneVoters || !hasZones(all) {
		return p
	}
	pool := available(all)
	if !slices.ContainsFunc(pool, func(m *State) bool { return m.Zone != pool[0].Zone }) {
		return p
	}
	p.chosen = spread(pool, usual, false)
	for n := TargetVoters(len(pool), usual); n >= MinZoneVoters; n -= 2 {
		if chosen := spread(pool, n, true); !exposureOf(chosen).LosesQuorum() {
			p.target, p.chosen = n, chosen
			break
		}
	}
	// A brief absence does not reduce the number of voters. A new leader may not even know the absent voter's zone.
	p.paused = slices.ContainsFunc(pool, func(m *State) bool { return !m.Healthy && !m.Leader })
	restarting := slices.ContainsFunc(all, func(m State) bool { return m.Voter && m.Restarting })
	if p.paused || (restarting && promotionCandidate(all) == nil) {
		p.target = max(p.target, TargetVoters(len(stayingVoters(all)), usual))
	}
	return p
}

func hasZones(all []State) bool {
	return slices.ContainsFunc(all, func(m State) bool { return m.Zone != "" })
}

// staying reports whether the member may vote and is not departing.
func (m *State) staying() bool { return !m.Observer && !m.Leaving && !m.Dead }

func stayingVoters(all []State) (voters []*State) {
	for i := range all {
		if m := &all[i]; m.Voter && m.staying() {
			voters = append(voters, m)
		}
	}
	return voters
}

// available returns the voters that can keep their vote and the learners that can be promoted immediately. As in [Plan], a
// volatile spare does not replace a durable voter that is away or shutting down.
func available(all []State) (pool []*State) {
	needsDurable := slices.ContainsFunc(all, func(m State) bool { return m.Voter && m.Durable && (m.Away || m.Closing) })
	for i := range all {
		m := &all[i]
		ready := m.Healthy && m.CaughtUp && (m.Durable || !needsDurable)
		if m.staying() && !m.Away && !m.Closing && (m.Voter || ready) {
			pool = append(pool, m)
		}
	}
	return pool
}

// spread chooses up to n members of the pool, each from a zone that has the fewest votes so far. Volatile members get a
// majority only if there are too few durable members. Members without a zone count as one zone, and come last if
// zonedFirst is set.
func spread(pool []*State, n int, zonedFirst bool) (chosen []*State) {
	pool = slices.Clone(pool)
	votes, volatile := make(map[string]int), 0
	for range min(n, len(pool)) {
		needsDurable := volatile >= n/2
		best := slices.MinFunc(pool, func(a, b *State) int {
			return cmp.Or(
				trueFirst(needsDurable && a.Durable, needsDurable && b.Durable),
				trueFirst(zonedFirst && a.Zone != "", zonedFirst && b.Zone != ""),
				cmp.Compare(votes[a.Zone], votes[b.Zone]),
				trueFirst(a.Durable, b.Durable),
				trueFirst(a.Willing, b.Willing),
				trueFirst(a.Leader, b.Leader),
				trueFirst(a.Voter, b.Voter),
			)
		})
		chosen = append(chosen, best)
		pool = slices.DeleteFunc(pool, func(m *State) bool { return m == best })
		votes[best.Zone]++
		if !best.Durable {
			volatile++
		}
	}
	return chosen
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	default:
		return 1
	}
}

// nextLearner returns the first chosen member that does not vote yet, or nil.
func (p *placement) nextLearner() *State {
	for _, m := range p.chosen {
		if !m.Voter {
			return m
		}
	}
	return nil
}

// surplus returns the members that may be demoted, starting with the zone that has the most votes.
func (p *placement) surplus(all []State) []State {
	if p.chosen == nil || p.paused {
		return all
	}
	var out []State
	votes := make(map[string]int)
	for _, m := range stayingVoters(all) {
		votes[m.Zone]++
		if !slices.Contains(p.chosen, m) {
			out = append(out, *m)
		}
	}
	slices.SortStableFunc(out, func(a, b State) int { return cmp.Compare(votes[b.Zone], votes[a.Zone]) })
	return out
}

// settled reports whether no vote has to move to another zone, now or when a learner has caught up.
func (p *placement) settled(all []State) bool {
	catchingUp := func(m State) bool { return !m.Voter && !m.Observer && !m.Away && !m.CaughtUp }
	return !hasZones(all) || (p.nextLearner() == nil && !slices.ContainsFunc(all, catchingUp))
}

// LeaderIsSurplus reports whether the placement by zone is complete except for the demotion of the leader. The leader must
// then transfer leadership, because it never demotes itself.
func LeaderIsSurplus(all []State, maxVoters int) bool {
	p := place(all, maxVoters)
	if p.chosen == nil || len(stayingVoters(all)) <= p.target {
		return false
	}
	surplus := p.surplus(all)
	return len(surplus) == 1 && surplus[0].Leader
}

// ExpectedVoters returns the number of voters of a group that has its expected number of members. Zones lower the result
// only if there are enough members for the usual number, so that they do not hide a missing member.
func ExpectedVoters(all []State, expect, maxVoters int) int {
	usual := TargetVoters(expect, maxVoters)
	if countEligible(all) < usual {
		return usual
	}
	return min(usual, place(all, maxVoters).target)
}

// Exposure describes the largest number of votes that the loss of one zone can cost.
type Exposure struct {
	Voters  int    // number of all voters
	Zone    string // a zone with the most voters; empty if no voter has a zone
	InZone  int    // number of voters in Zone
	Unzoned int    // number of healthy voters without a zone, which may be in Zone too
}

// LosesQuorum reports whether the remaining voters are less than a quorum.
func (e Exposure) LosesQuorum() bool { return e.Voters-e.InZone-e.Unzoned <= e.Voters/2 }

// exposureOf returns the exposure of a set of voters. The zone of an unhealthy voter may be merely unknown.
func exposureOf(voters []*State) Exposure {
	e := Exposure{Voters: len(voters)}
	votes := make(map[string]int)
	for _, m := range voters {
		votes[m.Zone]++
		switch {
		case m.Zone == "" && (m.Healthy || m.Leader):
			e.Unzoned++
		case m.Zone != "" && votes[m.Zone] > e.InZone:
			e.Zone, e.InZone = m.Zone, votes[m.Zone]
		}
	}
	return e
}

// ZoneExposure returns the exposure of the current voters, or false unless the members are in several zones.
func ZoneExposure(all []State) (Exposure, bool) {
	var voters []*State
	first, several := "", false
	for i := range all {
		m := &all[i]
		first = cmp.Or(first, m.Zone)
		several = several || (m.Zone != "" && m.Zone != first)
		if m.Voter {
			voters = append(voters, m)
		}
	}
	return exposureOf(voters), several
}
