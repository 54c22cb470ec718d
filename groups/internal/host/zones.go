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
