package groups_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// With overlapping groups, each member bonds with exactly the members of its own group.
//
// spec: groups/bonds/members_can_see_each_other
func TestMembersSeeEachOther(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 4)
		net.DiscoverAll(t.Context())
		members := [][]int{{0, 1}, {0, 2, 3}, {1, 2}}
		handles := make([]map[int]*counterGroup, len(members))
		for k, nodes := range members {
			key := groups.RandomKey()
			handles[k] = make(map[int]*counterGroup)
			for _, i := range nodes {
				handles[k][i] = join(t, net.Node(i), key)
			}
		}
		started := time.Now()
		net.WaitFor("all bonds are up", func() bool {
			for k, nodes := range members {
				for _, i := range nodes {
					if len(handles[k][i].Bonds()) != len(nodes)-1 {
						return false
					}
				}
			}
			return true
		})
		t.Logf("bonding took %v", time.Since(started))
		for k, nodes := range members {
			for _, i := range nodes {
				for _, b := range handles[k][i].Bonds() {
					other := net.IndexOf(b.Peer)
					if _, member := handles[k][other]; !member || other == i {
						t.Errorf("in group %d node %d has a bond to node %d", k, i, other)
					}
				}
			}
		}
	})
}

// otherCounter is a counter with a different signature.
type otherCounter struct{ counter }

func newOtherCounter() *otherCounter { return new(otherCounter) }

func (*otherCounter) Signature() id.ID { return id.Of("groups test other v1") }

// The group id depends on the key, the state machine's signature and the validators, and not on any setting.
//
// spec: groups/builder/group_id_derived_from_config
//
// defects: 71
func TestGroupID(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 2)
		key := groups.RandomKey()
		g0 := join(t, net.Node(0), key)
		g1 := join(t, net.Node(1), key, groups.WithStorage(logstore.Memory()), groups.WithPreference(groups.Reluctant),
			groups.ExpectMembers(3), groups.MergeSurface(), groups.AvailabilityFirst(time.Minute), groups.WithConsensus(groups.Consensus{
				Heartbeat: 600 * time.Millisecond, ElectionTimeout: 3 * time.Second, BootstrapDelay: 4 * time.Second, RemoveAfter: 11 * time.Second,
				RemoveDurableAfter: time.Hour, MaxVoters: 3, Patience: time.Minute,
			}))
		equal(t, "same key and machine, other settings", g1.ID(), g0.ID())
		if join(t, net.Node(0), groups.RandomKey()).ID() == g0.ID() {
			t.Error("another key has the same id")
		}
		if join(t, net.Node(0), key, groups.RequireTicket(tickettest.New("i"))).ID() == g0.ID() {
			t.Error("a group with a validator has the same id")
		}
		m, err := groups.Join(net.Node(0), key, newOtherCounter)
		if err != nil {
			t.Fatal(err)
		}
		if m.ID() == g0.ID() {
			t.Error("another state machine has the same id")
		}
	})
}

// A follower feeds commands and gets their indices before they are applied.
//
// spec: groups/feed/smoke
func TestFeed(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, g := startGroup(t, 2)
		follower := g[0]
		if follower.IsLeader() {
			follower = g[1]
		}
		for want := groups.Index(1); want <= 2; want++ {
			got := must(t, longTimeout, "feed", func(ctx context.Context) (groups.Index, error) {
				return follower.Feed(ctx, int64(want))
			})
			equal(t, "index", got, want)
		}
		got := must(t, longTimeout, "feed many", func(ctx context.Context) (groups.Range, error) {
			return follower.FeedMany(ctx, 3, 4, 5)
		})
		equal(t, "range", got, groups.Range{First: 3, Last: 5})
		for _, g := range g {
			waitForIndex(t, g, 5)
			equal(t, "committed", g.Committed(), 5)
			equal(t, "sum", query(t, g, groups.Weak).Value, 15)
		}
	})
}

// The first member elects itself and later members follow it. When it is killed, the others elect a new leader.
//
// spec: groups/leader/is_elected
func TestLeaderIsElected(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		key := groups.RandomKey()
		g := []*counterGroup{join(t, net.Node(0), key)}
		if leader, ok := g[0].Leader(); ok {
			t.Fatalf("%s is the leader before the bootstrap", leader.Short())
		}
		elected := func(i int, limit time.Duration) groups.PeerID {
			t.Helper()
			return must(t, limit, "a leader", g[i].When().LeaderElected)
		}
		equal(t, "alone, the leader is", elected(0, bootstrapTimeout()), net.Node(0).ID())

		for i := 1; i <= 2; i++ {
			net.Add()
			net.DiscoverAll(t.Context())
			g = append(g, join(t, net.Node(i), key))
			equal(t, "the leader, as a later member sees it", elected(i, bootstrapTimeout()), net.Node(0).ID())
			equal(t, "the leader, as it sees itself", g[0].IsLeader(), true)
		}
		term := g[0].Status().Term
		waitForMembership(t, g)
		equal(t, "term after two members joined", g[0].Status().Term, term)

		old := net.Node(0).ID()
		net.Kill(0)
		first := nextLeader(t, g[1], old, bootstrapTimeout())
		equal(t, "the new leader, as both see it", nextLeader(t, g[2], old, bootstrapTimeout()), first)
		if g[1].IsLeader() == g[2].IsLeader() {
			t.Errorf("node 1 leads: %v, node 2 leads: %v", g[1].IsLeader(), g[2].IsLeader())
		}

		net.Add()
		net.DiscoverAll(t.Context())
		g = append(g, join(t, net.Node(3), key))
		equal(t, "the leader, as the newest member sees it", elected(3, bootstrapTimeout()), first)
	})
}

// nextLeader waits until a member other than old is the leader.
func nextLeader(t *testing.T, g *counterGroup, old groups.PeerID, limit time.Duration) groups.PeerID {
	t.Helper()
	return must(t, limit, "a new leader", func(ctx context.Context) (groups.PeerID, error) {
		for {
			leader, err := g.When().LeaderElected(ctx)
			if err != nil || leader != old {
				return leader, err
			}
			// The member still reports the old leader. Poll, because LeaderChanged misses a change that precedes the
			// call.
			brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			leader, err = g.When().LeaderChanged(brief)
			cancel()
			if err == nil || ctx.Err() != nil {
				return leader, err
			}
		}
	})
}
