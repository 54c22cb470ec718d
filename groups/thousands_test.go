package groups_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Other nodes join the groups that a node's peer entry has no room for. They have so many groups that the idle ones are
// parked. Those keep their leaders, and still replace a silent leader and remove an absent member in time.
func TestThousandsOfGroups(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const shared = 520
		net := testnet.Simulated(t, 3, testnet.Patience(time.Minute))
		net.DiscoverAll(t.Context())
		defer func() {
			for _, i := range net.Up() {
				net.Kill(i) // avoids the cost of thousands of graceful departures
			}
		}()
		for range discovery.MaxGroups {
			join(t, net.Node(0), groups.RandomKey())
		}
		net.WaitFor("a full entry", func() bool { return len(net.Node(0).Discovery().Me().Groups()) == discovery.MaxGroups })
		durableKey, timeouts := groups.RandomKey(), groups.Consensus{RemoveAfter: 5 * time.Second, RemoveDurableAfter: 15 * time.Second}
		var durable *counterGroup
		for i, node := range net.Nodes() {
			opts := []groups.Option{groups.WithStorage(newFakeDisk()), groups.ExpectMembers(3), groups.WithConsensus(timeouts)}
			if i == 0 { // one of three voters would stay a member
				opts = append(opts, groups.WithPreference(groups.Observer))
			}
			durable = join(t, node, durableKey, opts...)
		}
		var keys []groups.Key
		var first, others []*counterGroup
		for i := range shared {
			keys = append(keys, groups.RandomKey())
			first = append(first, join(t, net.Node(0), keys[i]))
		}
		for _, g := range first {
			within(t, time.Minute, "bootstrap", g.When().Online)
			execute(t, g, 7)
		}
		for _, key := range keys {
			others = append(others, join(t, net.Node(1), key), join(t, net.Node(2), key))
		}
		for i, g := range others {
			within(t, time.Minute, "join", g.When().Online)
			equal(t, "sum", query(t, g, groups.Strong).Value, 7)
			equal(t, "history", g.Status().History, first[i/2].Status().History)
		}
		net.WaitFor("three voters", func() bool {
			return !slices.ContainsFunc(others, func(g *counterGroup) bool { return g.Status().Voters < 3 })
		})
		term := others[0].Status().Term
		time.Sleep(5 * time.Second) // less than the age at which leaders are balanced
		if i := slices.IndexFunc(others, func(g *counterGroup) bool { return g.Status().Term != term }); i >= 0 {
			t.Errorf("an idle group has had an election: %v", others[i].Status())
		}

		net.Isolate(0)
		time.Sleep(4 * time.Second)
		for _, g := range others {
			if leader, ok := g.Leader(); !ok || leader == net.Node(0).ID() {
				t.Fatalf("no new leader: %v", g.Status())
			}
		}
		net.Kill(0)
		killed := time.Now()
		net.WaitFor("the removal of the durable member", func() bool { return len(durable.Members()) == 2 })
		if took := time.Since(killed); took < 10*time.Second || took > 25*time.Second {
			t.Errorf("the durable member was removed %v after it had stopped", took)
		}
	})
}
