package groups

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The public constants have the same values as the internal constants that they are converted from.
func TestConstants(t *testing.T) {
	t.Parallel()
	for inside, shown := range map[host.EventKind]EventKind{
		host.LeaderChanged: LeaderChanged, host.WentOnline: WentOnline, host.WentOffline: WentOffline,
		host.MemberJoined: MemberJoined, host.MemberLeft: MemberLeft, host.MemberPromoted: MemberPromoted, host.MemberDemoted: MemberDemoted,
		host.BondUp: BondUp, host.BondDown: BondDown, host.PeerRefused: PeerRefused,
		host.StateReset: StateReset, host.StateFetched: StateFetched, host.FetchFailed: FetchFailed, host.StateDiverged: StateDiverged,
		host.GroupEnded: GroupEnded, host.Lagged: Lagged, host.Merged: Merged, host.Divergence: Diverged, host.Forked: Forked,
		host.QuorumLost: QuorumLost, host.QuorumRegained: QuorumRegained,
	} {
		if EventKind(inside) != shown {
			t.Errorf("event %q has internal value %d and public value %d", inside, inside, shown)
		}
	}
	for inside, shown := range map[core.Preference]Preference{core.Normal: Normal, core.Reluctant: Reluctant, core.Observer: Observer} {
		if Preference(inside) != shown {
			t.Errorf("preference %v has internal value %d and public value %d", inside, inside, shown)
		}
	}
	for inside, shown := range map[core.Role]Role{
		core.RoleUnjoined: Joining, core.RoleLearner: Learner, core.RoleFollower: Follower, core.RoleCandidate: Candidate, core.RoleLeader: Leader,
	} {
		if Role(inside) != shown {
			t.Errorf("role %v has internal value %d and public value %d", inside, inside, shown)
		}
	}
	for inside, shown := range map[wire.Reason]Descent{
		0: MergedInto, wire.Proven: ForkedByProof, wire.Ordered: ForkedByOrder, wire.Availability: ForkedForAvailability, wire.Restored: BegunFrom,
	} {
		if Descent(inside) != shown {
			t.Errorf("descent %v has internal value %d and public value %d", shown, inside, shown)
		}
	}
}
