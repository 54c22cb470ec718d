package groups_test

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// snapCounterV2 is a snapCounter that counts each amount twice.
type snapCounterV2 struct{ snapCounter }

func (*snapCounterV2) Signature() id.ID { return id.Of("groups test snapCounter v2") }

func (c *snapCounterV2) Apply(ctx groups.ApplyContext, amount int64) int64 {
	c.snapCounter.Apply(ctx, amount)
	c.sum += amount
	return c.sum
}

func newSnapCounterV2() *snapCounterV2 { return &snapCounterV2{*newSnapCounter()} }

// Three nodes do a rolling restart to a new state machine under load. The new group has each command that either group
// acknowledged exactly once, and the commands of the earlier group come first.
func TestRolloutOfNewStateMachine(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var mu sync.Mutex // guards all following variables
		next, version := int64(0), map[int64]int{}
		rejected := 0
		var load [3]chan struct{}
		var done sync.WaitGroup
		// serve submits commands on a node until its channel in load is closed.
		serve := func(i, v int, g *counterGroup) {
			stop := make(chan struct{})
			load[i] = stop
			for range 3 {
				done.Go(func() {
					for {
						select {
						case <-stop:
							return
						case <-time.After(40 * time.Millisecond):
						}
						mu.Lock()
						next++
						n := next
						mu.Unlock()
						_, err := g.Execute(t.Context(), n)
						mu.Lock()
						switch {
						case err == nil:
							version[n] = v
						case !errors.Is(err, groups.ErrNotApplied):
							t.Errorf("version %d on node %d: %v", v, i, err)
						case errors.Is(err, groups.ErrReplaced) && v == 1:
							rejected++
						}
						mu.Unlock()
					}
				})
			}
		}
		var old []*counterGroup
		for i := range 3 {
			old = append(old, joinSnapCounter(t, net.Node(i), key, new(snapFaults), groups.ExpectMembers(3)))
		}
		for i, g := range old {
			within(t, time.Minute, "online", g.When().Online)
			serve(i, 1, g)
		}
		waitForMembership(t, old)
		time.Sleep(time.Second)

		var gs []*counterGroup
		for i := range 3 {
			close(load[i])
			net.Close(i)
			g, err := groups.Join(net.Restart(i), key, newSnapCounterV2, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newSnapCounter)))
			if err != nil {
				t.Fatal(err)
			}
			gs = append(gs, g)
			serve(i, 2, g)
			if i == 0 { // the first node must become ready while it waits for the second
				for g.Status().Reason == "" || !g.Status().Ready {
					time.Sleep(100 * time.Millisecond)
				}
				if s := g.Status(); s.Online || !strings.HasPrefix(s.Reason, "waiting for 1 more node with the new program") || strings.Contains(s.Reason, "members need the same key") {
					t.Errorf("the first node with the new program: %s", s)
				}
			}
			if i == 1 { // a quorum runs the new program
				within(t, time.Minute, "the new group", g.When().Online)
				if _, err := old[2].Execute(t.Context(), -1); !errors.Is(err, groups.ErrReplaced) || !errors.Is(err, groups.ErrNotApplied) {
					t.Errorf("a command to the earlier group: %v", err)
				}
				if _, err := old[2].Query(t.Context(), struct{}{}, groups.Strong); !errors.Is(err, groups.ErrReplaced) {
					t.Errorf("a strong query to the earlier group: %v", err)
				}
				if s := old[2].Status(); s.Online {
					t.Errorf("the earlier group: %s", s)
				}
			}
			time.Sleep(5 * time.Second)
		}
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
			if !g.Status().Ready {
				t.Errorf("online but not ready: %s", g.Status())
			}
		}
		for _, c := range load {
			close(c)
		}
		done.Wait()

		var out bytes.Buffer
		index, err := gs[0].Backup(t.Context(), &out)
		if err != nil {
			t.Fatal(err)
		}
		amounts := amountsOf(t, out.Bytes())
		position := make(map[int64]int)
		for at, n := range amounts {
			if _, twice := position[n]; twice {
				t.Errorf("command %d was applied twice", n)
			}
			position[n] = at
		}
		counts, begins := [3]int{}, len(amounts)
		for n, v := range version {
			at, ok := position[n]
			counts[v]++
			if !ok {
				t.Fatalf("command %d was acknowledged by version %d and is lost", n, v)
			}
			if v == 2 {
				begins = min(begins, at)
			}
		}
		for n, v := range version {
			if v == 1 && position[n] > begins {
				t.Errorf("command %d of version 1 comes after one of version 2", n)
			}
		}
		if len(amounts) != int(index) {
			t.Errorf("%d commands at index %d", len(amounts), index)
		}
		if counts[1] < 100 || counts[2] < 100 || rejected == 0 {
			t.Errorf("%d commands of version 1, %d of version 2, %d rejected", counts[1], counts[2], rejected)
		}
	})
}

// A node with BootstrapAlone that cannot reach the earlier group does not bootstrap an empty group. It waits for the
// state and reports the reason.
func TestUnreachablePredecessorBlocksBootstrap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var old []*counterGroup
		for i := range 3 {
			old = append(old, joinSnapCounter(t, net.Node(i), key, new(snapFaults)))
		}
		waitForMembership(t, old)
		sum := execute(t, old[1], 5).Value
		net.Close(0)
		net.Partition([]int{0}, []int{1, 2})
		g, err := groups.Join(net.Restart(0), key, newSnapCounterV2, groups.BootstrapAlone(), groups.StartFrom(groups.Predecessor(newSnapCounter)))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if s := g.Status(); s.Online || !strings.Contains(s.Reason, "the earlier group is offline: bootstrap blocked") {
			t.Errorf("while the earlier group is unreachable: %v", s)
		}
		net.Heal()
		within(t, time.Minute, "online", g.When().Online)
		equal(t, "state", query(t, g, groups.Strong).Value, sum)
	})
}

// snapCounterV3 is the original snapCounter with a new signature.
type snapCounterV3 struct{ snapCounter }

func (*snapCounterV3) Signature() id.ID { return id.Of("groups test snapCounter v3") }

func newSnapCounterV3() *snapCounterV3 { return &snapCounterV3{*newSnapCounter()} }

// A rollout can be rolled back before the new group has executed a command. The original state machine keeps all of its
// state.
func TestRollBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var gs []*counterGroup
		for i := range 3 {
			gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), groups.ExpectMembers(3)))
		}
		waitForMembership(t, gs)
		sum := execute(t, gs[0], 7).Value
		for _, join := range []func(*mosaik.Network) (*counterGroup, error){
			func(n *mosaik.Network) (*counterGroup, error) {
				return groups.Join(n, key, newSnapCounterV2, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newSnapCounter)))
			},
			func(n *mosaik.Network) (*counterGroup, error) {
				return groups.Join(n, key, newSnapCounterV3, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newSnapCounterV2)))
			},
		} {
			for i := range 3 {
				net.Close(i)
				g, err := join(net.Restart(i))
				if err != nil {
					t.Fatal(err)
				}
				gs[i] = g
				time.Sleep(5 * time.Second)
			}
			for _, g := range gs {
				within(t, time.Minute, "online", g.When().Online)
			}
		}
		waitForMembership(t, gs)
		equal(t, "state", query(t, gs[1], groups.Strong).Value, sum)
		equal(t, "next command", execute(t, gs[2], 1).Value, sum+1)
	})
}
