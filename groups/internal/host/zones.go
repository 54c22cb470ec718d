package host

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/internal/node"
)

// placement describes where the members of a group run, as one member sees it.
type placement struct {
	*State
	cfg *GroupConfig
}

// memberStates approximates the leader's view of the members.
func (p placement) memberStates() []member.State {
	all := make([]member.State, len(p.Members))
	for i, m := range p.Members {
		own := m.ID == p.Member
		votesInMemory := (own && p.cfg.Engine.VoteInMemory) || (m.Voter && m.Zone != "") // such a voter counts for its zone
		all[i] = member.State{
			ID: uint64(m.ID), Voter: m.Voter, Observer: m.Preference == core.Observer, Durable: m.Durable, Zone: m.Zone,
			Volatile: !m.Durable && !votesInMemory, Healthy: own || m.Reachable, Away: !own && !m.Reachable, CaughtUp: true,
		}
	}
	member.PreferDurable(all)
	return all
}

func (p placement) hasZones() bool {
	return slices.ContainsFunc(p.Members, func(m core.Member) bool { return m.Zone != "" })
}

// expectedVoters returns the number of voters that the group has when all expected members are present.
func (p placement) expectedVoters() int {
	if !p.hasZones() {
		return member.TargetVoters(p.Policy.Expect, p.Policy.MaxVoters)
	}
	return member.ExpectedVoters(p.memberStates(), p.Policy.Expect, p.Policy.MaxVoters)
}

// zoneNote returns a note if the members are in several zones and the quorum depends on one zone. It is not a note of the
// engine, because those suspend leader balancing.
func (p placement) zoneNote() string {
	if !p.Online || !p.hasZones() {
		return ""
	}
	switch e, several := member.ZoneExposure(p.memberStates()); {
	case !several || !e.LosesQuorum():
		return ""
	case 2*e.InZone >= e.Voters:
		return fmt.Sprintf("zone %q has %d of %d votes, so the group loses its quorum if that zone fails", e.Zone, e.InZone, e.Voters)
	default:
		return fmt.Sprintf("members without a zone have %d of %d votes, so the group may lose its quorum if one zone fails", e.Unzoned, e.Voters)
	}
}

// missingZoneNote returns a note if this member could vote and has no zone, although other members have one.
func (p placement) missingZoneNote() string {
	couldVote := func(m member.State) bool { return m.ID == uint64(p.Member) && !m.Observer }
	if p.cfg.Engine.Zone != "" || !p.hasZones() || !slices.ContainsFunc(p.memberStates(), couldVote) {
		return ""
	}
	return "this member has no zone, unlike other members, so the group may have fewer voters than it could"
}

// preferredLeaderNote returns a note if this member leads without the preferred tag or zone, and no other member had it
// when it joined.
func (p placement) preferredLeaderNote(n *node.Node) string {
	preferred := func(m core.Member) bool { return m.Preference == core.Normal }
	if !p.cfg.Engine.Standby || p.Role != core.RoleLeader || slices.ContainsFunc(p.Members, preferred) {
		return ""
	}
	tag := p.cfg.LeaderTag
	if n.Disc.Me().HasTag(tag) {
		return ""
	}
	for _, m := range p.Members {
		if peer, ok := n.Disc.Catalog().Get(m.Peer); ok && m.Preference != core.Observer && peer.HasTag(tag) {
			return fmt.Sprintf("%s has the tag %q, but is not preferred as the leader: it added the tag after it joined, or it chose to be reluctant",
				n.Names.Describe(m.Peer), tag)
		}
	}
	return "no member that can lead has the tag or zone of the preferred leader"
}
