package host

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
)

func (s *State) hasZones() bool {
	return slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.Zone != "" })
}

// expectedVoters returns the number of voters that the group has when all expected members are present.
func (g *Group) expectedVoters(s *State) int {
	if !s.hasZones() {
		return member.TargetVoters(s.Policy.Expect, s.Policy.MaxVoters)
	}
	return member.ExpectedVoters(g.memberStates(s), s.Policy.Expect, s.Policy.MaxVoters)
}

// zoneNote returns a note if the members are in several zones and the quorum depends on one zone. It is not a note of the
// engine, because those suspend leader balancing.
func (g *Group) zoneNote(s *State) string {
	if !s.Online || !s.hasZones() {
		return ""
	}
	switch e, several := member.ZoneExposure(g.memberStates(s)); {
	case !several || !e.LosesQuorum():
		return ""
	case 2*e.InZone >= e.Voters:
		return fmt.Sprintf("zone %q has %d of %d votes, so the group loses its quorum if that zone fails", e.Zone, e.InZone, e.Voters)
	default:
		return fmt.Sprintf("members without a zone have %d of %d votes, so the group may lose its quorum if one zone fails", e.Unzoned, e.Voters)
	}
}

// missingZoneNote returns a note if this member could vote and has no zone, although other members have one.
func (g *Group) missingZoneNote(s *State) string {
	couldVote := func(m member.State) bool { return m.ID == uint64(s.Member) && !m.Observer }
	if g.cfg.Engine.Zone != "" || !s.hasZones() || !slices.ContainsFunc(g.memberStates(s), couldVote) {
		return ""
	}
	return "this member has no zone, unlike other members, so the group may have fewer voters than it could"
}

// preferredLeaderNote returns a note if this member leads without the preferred tag or zone, and no other member has it.
func (g *Group) preferredLeaderNote(s *State) string {
	preferred := func(m core.Member) bool { return m.Preference == core.Normal }
	if !g.cfg.Engine.Standby || s.Role != core.RoleLeader || slices.ContainsFunc(s.Members, preferred) {
		return ""
	}
	return "no member that can lead has the tag or zone of the preferred leader"
}
