package groups_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// zonedNetwork returns a network with one node for each letter, which is the node's zone.
func zonedNetwork(t *testing.T, zones string) *testnet.Sim {
	net := testnet.Simulated(t, 0, testnet.Patience(time.Minute))
	for _, zone := range zones {
		net.Add(mosaik.WithZone(string(zone)))
	}
	net.DiscoverAll(t.Context())
	return net
}

// Nine members start zone by zone. The group survives the loss of each zone, and then reports that it would not survive
// the loss of another.
func TestZoneLosesPower(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for zone := range 3 {
		t.Run(fmt.Sprint(zone), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, key := zonedNetwork(t, "aaabbbccc"), groups.RandomKey()
				var gs []*counterGroup
				for i, node := range net.Nodes() {
					gs = append(gs, join(t, node, key, groups.ExpectMembers(3)))
					if i >= 2 {
						within(t, time.Minute, "online", gs[i].When().Online)
					}
				}
				net.WaitFor("five voters in three zones", func() bool {
					return !slices.ContainsFunc(gs, func(g *counterGroup) bool { return g.Status().Voters != 5 || g.Status().Note != "" })
				})
				for i := range 3 {
					net.PowerOff(zone*3 + i)
				}
				survivor := (zone + 1) % 3 * 3
				net.WaitFor("the note", func() bool { return strings.Contains(gs[survivor].Status().Note, "has 3 of 5 votes") })
				execute(t, gs[survivor], 1)
				equal(t, "code", net.Node(survivor).Status().Groups[0].NoteCodes[0], status.CodeZoneHoldsQuorum)
			})
		})
	}
}

// A group that starts from a backup does not wait for more voters than its zones allow, and does not report them as
// missing.
func TestUnevenZonesHaveThreeVoters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, _ := makeBackup(t, 5)
		net, key := zonedNetwork(t, "aaaaaaabc"), groups.RandomKey()
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, joinSnapCounter(t, node, key, new(snapFaults), startFromBytes(data, new(atomic.Int32)),
				groups.ExpectMembers(9), groups.PreferLeader("C")))
		}
		net.WaitFor("a leader in the preferred zone", gs[8].IsLeader)
		net.WaitFor("three voters and six spares", func() bool {
			return !slices.ContainsFunc(net.Nodes(), func(node *mosaik.Network) bool {
				g := node.Status().Groups[0]
				return !g.Online || g.Voters != 3 || g.VotersExpected != 3 || g.Role == "learner" || len(g.Notes) > 0
			})
		})
		execute(t, gs[0], 1)
		if text := gs[0].Status().String(); !strings.Contains(text, "in zone c leads") {
			t.Errorf("the status does not show the leader's zone:\n%s", text)
		}
	})
}

func TestVoterWithoutZoneIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := zonedNetwork(t, "ab"), groups.RandomKey()
		g := join(t, net.Add(), key)
		net.DiscoverAll(t.Context())
		join(t, net.Node(0), key)
		join(t, net.Node(1), key)
		net.WaitFor("the note", func() bool { return strings.Contains(g.Status().Note, "members without a zone have 1 of 3 votes") })
	})
}

// The metric is 1 while two of three voters share a zone, and 0 once a third zone has a vote.
func TestZoneHoldsQuorumMetric(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key, reg := zonedNetwork(t, "ab"), groups.RandomKey(), prometheus.NewRegistry()
		net.Add(mosaik.WithZone("b"), mosaik.WithMetrics(reg))
		third := net.Add(mosaik.WithZone("c"))
		net.DiscoverAll(t.Context())
		join(t, net.Node(0), key)
		join(t, net.Node(1), key)
		g := join(t, net.Node(2), key)
		net.WaitFor("the note", func() bool { return strings.Contains(g.Status().Note, "has 2 of 3 votes") })
		equal(t, "in two zones", metric(t, reg, "mosaik_groups_zone_holds_quorum"), 1)
		join(t, third, key)
		net.WaitFor("a vote in each zone", func() bool { s := g.Status(); return s.Online && s.Voters == 3 && s.Note == "" })
		equal(t, "in three zones", metric(t, reg, "mosaik_groups_zone_holds_quorum"), 0)
	})
}

// A forgotten zone and a misspelled preference have notes.
func TestMistakesWithZonesAreReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := zonedNetwork(t, "aabc"), groups.RandomKey()
		net.Add()
		net.DiscoverAll(t.Context())
		for _, node := range net.Nodes() {
			join(t, node, key, groups.ExpectMembers(5), groups.PreferLeader("d"))
		}
		time.Sleep(30 * time.Second)
		for i, node := range net.Nodes() {
			g := node.Status().Groups[0]
			equal(t, "note about the zone", slices.Contains(g.NoteCodes, status.CodeZoneMissing), i == 4)
			equal(t, "note about the leader", slices.Contains(g.NoteCodes, status.CodeNoPreferredLeader), g.Role == "leader")
		}
	})
}

// The note about the preferred leader accounts for tags that members add after they have joined.
func TestLeaderTagAddedAfterJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := testnet.Simulated(t, 3), groups.RandomKey()
		net.DiscoverAll(t.Context())
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, key, groups.PreferLeader("eu")))
		}
		net.WaitFor("a leader", func() bool { return slices.ContainsFunc(gs, (*counterGroup).IsLeader) })
		leader := slices.IndexFunc(gs, (*counterGroup).IsLeader)
		equal(t, "AddTags", net.Node((leader+1)%3).Discovery().AddTags("eu"), nil)
		net.WaitFor("the note", func() bool { return strings.Contains(gs[leader].Status().Note, "added the tag after it joined") })
		equal(t, "AddTags", net.Node(leader).Discovery().AddTags("eu"), nil)
		net.WaitFor("no note", func() bool { return gs[leader].Status().Note == "" })
	})
}
