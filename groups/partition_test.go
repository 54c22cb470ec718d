package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// A member that is partitioned from only the leader is removed, learns of its removal from another member, and cannot
// rejoin. Weak reads still return its previous state, and its status names the unreachable leader. After the partition
// heals, its visible state never goes backward.
func TestRemovedMemberStaysReadable(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3))
		lead := leaderOf(t, gs)
		away := (lead + 1) % 3
		for range 1000 {
			execute(t, gs[lead], 1)
		}
		waitForIndex(t, gs[away], 1000)
		resets := watch(t, gs[away], groups.StateReset)
		net.Cut(lead, away)
		net.WaitFor("the member learns that it was removed", func() bool { return len(resets()) > 0 })
		for range 100 {
			if res := query(t, gs[away], groups.Weak); res.Value != 1000 || res.Index != 1000 {
				t.Fatalf("a weak read after the removal: %+v", res)
			}
			time.Sleep(100 * time.Millisecond)
		}
		leader := net.Node(lead).Discovery().Describe(net.Node(lead).ID())
		if reason := gs[away].Status().Reason; !strings.Contains(reason, leader) || !strings.Contains(reason, "not reachable") {
			t.Errorf("the status does not name the unreachable leader %s: %s", leader, reason)
		}
		net.Heal()
		for !gs[away].Status().Online {
			if res := query(t, gs[away], groups.Weak); res.Value < 1000 || gs[away].Committed() < 1000 {
				t.Fatalf("a weak read of a member that is catching up: %+v, committed %d", res, gs[away].Committed())
			}
			time.Sleep(time.Millisecond)
		}
		execute(t, gs[away], 1)
		if res := query(t, gs[away], groups.Weak); res.Value != 1001 {
			t.Errorf("a weak read after the member's own command: %+v", res)
		}
	})
}

// A member reports that it cannot reach the leader even before it is removed.
func TestReasonNamesUnreachableLeader(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3), groups.WithConsensus(groups.Consensus{RemoveAfter: time.Hour}))
		lead := leaderOf(t, gs)
		away := (lead + 1) % 3
		net.Cut(lead, away)
		leader := net.Node(lead).Discovery().Describe(net.Node(lead).ID())
		net.WaitFor("the member names the leader", func() bool {
			reason := gs[away].Status().Reason
			return strings.Contains(reason, leader) && strings.Contains(reason, "not reachable")
		})
	})
}
