package groups_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// rolesOf returns the role of each member, with the leader counted as a follower. It checks that the group's status and
// the node's status agree.
func rolesOf(t *testing.T, net *testnet.Net, gs []*counterGroup) (out []string) {
	t.Helper()
	for i, g := range gs {
		role := net.Node(i).Status().Groups[0].Role
		if text := g.Status().String(); !strings.Contains(text, "online as "+role) {
			t.Errorf("node %d is %s, but its status is: %s", i, role, text)
		}
		if role == "leader" {
			role = "follower"
		}
		out = append(out, role)
	}
	return out
}

// Three servers keep the group on disk, and several workers keep it in memory. The workers do not vote, so the group
// survives the simultaneous loss of all workers and one server.
func TestWorkersDoNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key, log := testnet.Simulated(t, 0), groups.RandomKey(), new(logBuffer)
		var gs []*counterGroup
		add := func(storage []mosaik.Option, opts ...groups.Option) {
			net.Add(append(storage, mosaik.WithLogger(log.logger()))...)
			net.DiscoverAll(t.Context())
			gs = append(gs, join(t, net.Node(len(gs)), key, append(opts, groups.ExpectMembers(3))...))
		}
		for range 3 {
			add([]mosaik.Option{mosaik.WithStorage(newFakeDisk())})
		}
		for range 3 {
			add(nil)
		}
		add(nil, groups.WithPreference(groups.Observer))
		const follower, observer = "follower", "observer"
		waitForRoles(t, net.Net, gs, follower, follower, follower, observer, observer, observer, observer)
		execute(t, gs[6], 5)
		for _, i := range []int{3, 4, 5, 6, leaderOf(t, gs)} {
			net.Kill(i)
		}
		left := gs[0]
		if left.Status().Failed != nil {
			left = gs[1]
		}
		execute(t, left, 2)
		equal(t, "sum", query(t, left, groups.Strong).Value, 7)
		equal(t, "warnings of votes", log.count(`"level":"WARN"`, "votes alongside durable members"), 0)
	})
}

func waitForRoles(t *testing.T, net *testnet.Net, gs []*counterGroup, want ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		whole := true
		for _, g := range gs {
			whole = whole && g.Status().Online
		}
		if whole && slices.Equal(rolesOf(t, net, gs), want) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the members are %v, want %v", rolesOf(t, net, gs), want)
		}
	}
	time.Sleep(15 * time.Second)
	if got := rolesOf(t, net, gs); !slices.Equal(got, want) {
		t.Errorf("later the members are %v, want %v", got, want)
	}
}

// With VoteInMemory, an in-memory member votes alongside two durable members. The leader and the member both log a
// warning.
func TestVoteInMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key, log := testnet.Simulated(t, 0), groups.RandomKey(), new(logBuffer)
		var gs []*counterGroup
		for i, store := range []*fakeDisk{newFakeDisk(), newFakeDisk(), nil} {
			opts := []mosaik.Option{mosaik.WithLogger(log.logger())}
			if store != nil {
				opts = append(opts, mosaik.WithStorage(store))
			}
			net.Add(opts...)
			net.DiscoverAll(t.Context())
			gs = append(gs, join(t, net.Node(i), key, groups.VoteInMemory()))
			within(t, time.Minute, "online", gs[i].When().Online)
		}
		waitForRoles(t, net.Net, gs, "follower", "follower", "follower")
		equal(t, "warnings", log.count(`"level":"WARN"`, "votes alongside durable members", net.Node(2).ID().Short()), 2)
	})
}

// In an in-memory group of four, one member is a spare.
func TestFourthMemberIsSpare(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey())
		count := func() (spares int) {
			for _, role := range rolesOf(t, net.Net, gs) {
				if role == "spare" {
					spares++
				}
			}
			return spares
		}
		equal(t, "spares of four", count(), 1)
	})
}

// A durable member that joins an in-memory group becomes the only voter, and warns that the group depends on it.
func TestSoleMemberOnDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key, log := testnet.Simulated(t, 3), groups.RandomKey(), new(logBuffer)
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, key)
		net.Add(mosaik.WithStorage(newFakeDisk()), mosaik.WithLogger(log.logger()))
		net.DiscoverAll(t.Context())
		gs = append(gs, join(t, net.Node(3), key, groups.ExpectMembers(3)))
		waitForRoles(t, net.Net, gs, "observer", "observer", "observer", "follower")
		equal(t, "warnings", log.count(`"level":"WARN"`, "only this member votes", `"in_memory":3`), 1)
		within(t, time.Minute, "leave", gs[3].Leave)
		net.WaitFor("the others vote again", func() bool { return gs[0].Status().Voters == 3 })
		execute(t, gs[0], 1)
	})
}

// When two durable members join, the in-memory member loses its vote. The group then tolerates no failure, which is
// logged as a warning.
func TestTwoMembersOnDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key, log := testnet.Simulated(t, 0), groups.RandomKey(), new(logBuffer)
		var gs []*counterGroup
		for i, storage := range [][]mosaik.Option{nil, {mosaik.WithStorage(newFakeDisk())}, {mosaik.WithStorage(newFakeDisk())}} {
			net.Add(append(storage, mosaik.WithLogger(log.logger()))...)
			net.DiscoverAll(t.Context())
			gs = append(gs, join(t, net.Node(i), key))
			within(t, time.Minute, "online", gs[i].When().Online)
		}
		waitForRoles(t, net.Net, gs, "observer", "follower", "follower")
		equal(t, "warnings", log.count(`"level":"WARN"`, "only the two members", `"in_memory":1`), 1)
	})
}
