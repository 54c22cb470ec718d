package groups

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The public constants have the same values as the internal constants that they are converted from.
func TestConstantsMatchInternalValues(t *testing.T) {
	t.Parallel()
	for internal, public := range map[host.EventKind]EventKind{
		host.LeaderChanged: LeaderChanged, host.WentOnline: WentOnline, host.WentOffline: WentOffline,
		host.MemberJoined: MemberJoined, host.MemberLeft: MemberLeft, host.MemberPromoted: MemberPromoted, host.MemberDemoted: MemberDemoted,
		host.BondUp: BondUp, host.BondDown: BondDown, host.PeerRefused: PeerRefused,
		host.StateReset: StateReset, host.StateFetched: StateFetched, host.FetchFailed: FetchFailed, host.StateDiverged: StateDiverged,
		host.GroupEnded: GroupEnded, host.Lagged: Lagged, host.Merged: Merged, host.Divergence: Diverged, host.Forked: Forked,
		host.QuorumLost: QuorumLost, host.QuorumRegained: QuorumRegained,
	} {
		if EventKind(internal) != public {
			t.Errorf("event %q has internal value %d and public value %d", internal, internal, public)
		}
	}
	for internal, public := range map[core.Preference]Preference{core.Normal: Normal, core.Reluctant: Reluctant, core.Observer: Observer} {
		if Preference(internal) != public {
			t.Errorf("preference %v has internal value %d and public value %d", internal, internal, public)
		}
	}
	for internal, public := range map[core.Role]Role{
		core.RoleUnjoined: Joining, core.RoleLearner: Learner, core.RoleFollower: Follower, core.RoleCandidate: Candidate, core.RoleLeader: Leader,
	} {
		if Role(internal) != public {
			t.Errorf("role %v has internal value %d and public value %d", internal, internal, public)
		}
	}
	for internal, public := range map[wire.Reason]Descent{
		0: MergedInto, wire.Proven: ForkedByProof, wire.Ordered: ForkedByOrder, wire.Availability: ForkedForAvailability, wire.Restored: BegunFrom,
	} {
		if Descent(internal) != public {
			t.Errorf("descent %v has internal value %d and public value %d", public, internal, public)
		}
	}
}
