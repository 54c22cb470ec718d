package groups_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// An observer replicates the state, runs queries and submits commands, but never votes or becomes the leader.
//
// defects: 46, 47
func TestObserver(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 3)
		connectAll(t, net)
		key := groups.RandomKey()
		observer := join(t, net.Node(0), key, groups.WithPreference(groups.Observer))
		net.WaitFor("the reason why the observer waits", func() bool { return contains(observer.Status().Reason, "not an observer") })
		gs := []*counterGroup{observer, join(t, net.Node(1), key), join(t, net.Node(2), key)}
		for _, g := range gs {
			within(t, bootstrapTimeout(), "online", g.When().Online)
		}
		net.WaitFor("two voters", func() bool { return observer.Status().Voters == 2 && len(observer.Members()) == 3 })
		execute(t, observer, 5)
		equal(t, "strong read of the observer", query(t, observer, groups.Strong).Value, 5)
		time.Sleep(2 * time.Second) // a promotion would happen within half a second
		for _, m := range observer.Members() {
			if m.Peer == net.Node(0).ID() && (m.Voter || m.Leader) {
				t.Errorf("the observer: %+v", m)
			}
		}
		if err := observer.LeadershipTransfer(t.Context(), net.Node(0).ID()); err == nil {
			t.Error("an observer was made the leader")
		}
	})
}

// An observer reports how many expected members are missing for the bootstrap.
func TestObserverWaitsForBootstrap(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 2)
		connectAll(t, net)
		key := groups.RandomKey()
		observer := join(t, net.Node(0), key, groups.WithPreference(groups.Observer))
		join(t, net.Node(1), key, groups.ExpectMembers(3))
		const want = "waiting for 2 of 3 expected members to connect, 1 so far"
		net.WaitFor(want, func() bool { return observer.Status().Reason == want })
	})
}

// SetPreference works at run time. The first observer to become Normal bootstraps the group, later observers are
// promoted, and a voter that becomes an observer is demoted.
func TestSetPreference(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 3)
		connectAll(t, net)
		key := groups.RandomKey()
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, key, groups.WithPreference(groups.Observer), fastConsensus))
		}
		time.Sleep(2 * time.Second) // long enough for a bootstrap
		equal(t, "online without voters", gs[0].Status().Online, false)
		set := func(i int, p groups.Preference) {
			t.Helper()
			if err := gs[i].SetPreference(p); err != nil {
				t.Fatal(err)
			}
		}
		set(0, groups.Normal)
		for _, g := range gs {
			within(t, bootstrapTimeout(), "online", g.When().Online)
		}
		equal(t, "voters", gs[0].Status().Voters, 1)
		set(1, groups.Normal)
		set(2, groups.Normal)
		net.WaitFor("three voters", func() bool { return gs[0].Status().Voters == 3 })
		set(0, groups.Observer) // the leader
		net.WaitFor("another leader, and no vote for the first one", func() bool {
			s := gs[1].Status()
			return s.Online && s.Leader != net.Node(0).ID() && s.Voters == 2
		})
		execute(t, gs[0], 1)
		net.WaitFor("node 2 to list node 0 as the only observer", func() bool {
			observers := slices.DeleteFunc(gs[2].Members(), func(m groups.Member) bool { return m.Preference != groups.Observer })
			return len(observers) == 1 && observers[0].Peer == net.Node(0).ID()
		})
		if err := gs[0].SetPreference(7); err == nil {
			t.Error("preference 7 was accepted")
		}
		gs[0].Close()
		if err := gs[0].SetPreference(groups.Normal); !errors.Is(err, groups.ErrClosed) {
			t.Errorf("on a closed group: %v", err)
		}
	})
}

// A reluctant member is the leader while it is alone, and transfers leadership when a Normal member joins.
func TestReluctant(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 2)
		connectAll(t, net)
		key := groups.RandomKey()
		reluctant := join(t, net.Node(0), key, groups.WithPreference(groups.Reluctant), fastConsensus)
		within(t, bootstrapTimeout(), "leads alone", reluctant.When().IsLeader)
		voter := join(t, net.Node(1), key, fastConsensus)
		within(t, bootstrapTimeout(), "hands over", voter.When().IsLeader)
		for i := range 10 {
			equal(t, "index", execute(t, reluctant, 1).Index, groups.Index(i+1))
		}
		within(t, longTimeout, "leads still", voter.When().IsLeader) // a busy host may cause an extra election
	})
}

// Any member can transfer leadership to any voter, and calls keep working.
//
// defects: 22
func TestLeadershipTransfer(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, gs := startGroup(t, 3)
		waitForMembership(t, gs)
		for round := range 6 {
			to := round % 3
			asked := gs[(round/2)%3]
			within(t, longTimeout, "transfer", ctxArg(asked.LeadershipTransfer, net.Node(to).ID()))
			leader, _ := asked.Leader()
			equal(t, "leader", leader, net.Node(to).ID())
			execute(t, gs[(to+1)%3], 1)
		}
		if err := gs[0].LeadershipTransfer(t.Context(), groups.PeerID{1}); err == nil {
			t.Error("a non-member was made the leader")
		}
	})
}
