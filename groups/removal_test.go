package groups_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// noAutoRemoval keeps the leader from removing unreachable members during a test.
var noAutoRemoval = groups.WithConsensus(groups.Consensus{RemoveAfter: time.Hour})

// Any member can remove an unreachable member immediately, but not a connected member. A removed member that returns
// joins as a new member.
func TestRemoveMember(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey(), noAutoRemoval)
		execute(t, gs[0], 5)
		rejected := func(by int, target groups.PeerID, reason string) {
			t.Helper()
			err := gs[by].RemoveMember(t.Context(), target)
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Fatalf("removing: %v, want an error that contains %q", err, reason)
			}
			wantError(t, err, groups.ErrNotApplied)
		}
		rejected(0, net.Node(1).ID(), "is connected")
		rejected(0, net.Node(0).ID(), "Leave")
		rejected(0, groups.PeerID{1}, "not a member")
		equal(t, "members", len(gs[0].Members()), 4)

		leader := leaderOf(t, gs)
		away := (leader + 1) % 4
		if !gs[away].Status().Members[slices.IndexFunc(gs[away].Status().Members, func(m groups.Member) bool { return m.Peer == net.Node(away).ID() })].Voter {
			away = (leader + 2) % 4 // only three of the four members vote
		}
		asked := (leader + 3) % 4
		fresh := watch(t, gs[away], groups.StateReset)
		net.Partition([]int{away})
		net.WaitFor("the partition is detected", func() bool {
			return len(gs[leader].Bonds()) == 2 && len(gs[asked].Bonds()) == 2
		})
		startTime := time.Now()
		within(t, 10*time.Second, "remove", ctxArg(gs[asked].RemoveMember, net.Node(away).ID()))
		if took := time.Since(startTime); took > 5*time.Second { // virtual time
			t.Errorf("took %v", took)
		}
		gone := func(m groups.Member) bool { return m.Peer == net.Node(away).ID() }
		if slices.ContainsFunc(gs[asked].Members(), gone) {
			t.Error("the peer is still a member after RemoveMember returned")
		}
		net.WaitFor("the remaining three members vote", func() bool { return gs[leader].Status().Voters == 3 })
		rejected(asked, net.Node(away).ID(), "not a member")
		execute(t, gs[asked], 7)
		net.Heal()
		net.WaitFor("the peer rejoins as a new member", func() bool {
			return gs[away].Status().Online && len(gs[leader].Members()) == 4 && len(fresh()) == 1
		})
		equal(t, "the sum", query(t, gs[away], groups.Strong).Value, 12)
	})
}

// Without a quorum, RemoveMember times out and reports the reason.
func TestRemoveMemberWithoutQuorum(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey(), noAutoRemoval)
		leader := leaderOf(t, gs)
		net.Partition([]int{1 - leader})
		net.WaitFor("the quorum loss is detected", func() bool { return !gs[leader].Status().Online && len(gs[leader].Bonds()) == 0 })
		err := gs[leader].RemoveMember(t.Context(), net.Node(1-leader).ID())
		if err == nil || !strings.Contains(err.Error(), "no quorum") {
			t.Fatalf("removing: %v", err)
		}
		wantError(t, err, groups.ErrNotApplied)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = gs[leader].RemoveMember(ctx, net.Node(1-leader).ID())
		wantError(t, err, context.DeadlineExceeded)
		if errors.Is(err, groups.ErrNotApplied) == errors.Is(err, groups.ErrOutcomeUnknown) {
			t.Errorf("the error must wrap exactly one outcome: %v", err)
		}
		net.Heal()
		net.WaitFor("both members are online", func() bool { return gs[0].Status().Online && gs[1].Status().Online && len(gs[0].Members()) == 2 })
	})
}

// A lost third voter fails no comparison, and keeps neither the leader nor the follower from leaving.
func TestLostVoterAllowsVerifyAndLeave(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, offset := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				var gs []*counterGroup
				key := groups.RandomKey()
				for i := range 3 {
					gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), groups.WithStorage(newFakeDisk()), groups.ExpectMembers(3),
						groups.WithConsensus(groups.Consensus{RemoveDurableAfter: time.Minute})))
				}
				waitForVoters(t, net.Net, 3, gs)
				execute(t, gs[0], 1)
				net.Kill(2)
				time.Sleep(30 * time.Second)
				if gs[0].Verify(t.Context()) == nil {
					t.Error("the comparison has skipped a member that is not lost yet")
				}
				time.Sleep(11 * time.Minute)
				within(t, 10*time.Second, "verify", gs[0].Verify)
				equal(t, "voters", gs[0].Status().Voters, 3)
				leaver := (leaderOf(t, gs[:2]) + offset) % 2
				within(t, 10*time.Second, "leave", gs[leaver].Leave)
				net.Kill(leaver)
				execute(t, gs[1-leaver], 1)
				within(t, 10*time.Second, "the last leave", gs[1-leaver].Leave)
			})
		})
	}
}
