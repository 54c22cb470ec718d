package groups_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Commands acknowledged by a group that started from a backup survive the loss of the bootstrapping member.
func TestCommandsSurviveBootstrapMemberLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 50)
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		joinNode := func(i int) *counterGroup {
			return joinSnapCounter(t, net.Node(i), key, new(snapFaults), startFromBytes(data, new(atomic.Int32)), groups.ExpectMembers(3))
		}
		gs := []*counterGroup{joinNode(0), joinNode(1), joinNode(2)}
		acked := make(chan groups.Status, 3)
		for _, g := range gs {
			go func() {
				if _, err := g.Execute(t.Context(), 1000); err == nil {
					acked <- g.Status()
				}
			}()
		}
		lost := net.IndexOf((<-acked).Leader)
		net.Kill(lost)
		time.Sleep(10 * time.Second)
		net.Restart(lost)
		g := joinNode(lost)
		within(t, time.Minute, "online", g.When().Online)
		if got := query(t, g, groups.Strong).Value; got < sum+1000 {
			t.Errorf("state is %d, want at least %d", got, sum+1000)
		}
	})
}

// If the bootstrapping member is lost before the others have fetched its state, the others bootstrap the group
// themselves.
func TestBootstrapMemberLostBeforeStateTransfer(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data, sum := makeBackup(t, 50)
		for _, durable := range []bool{false, true} {
			net := testnet.Simulated(t, 3)
			net.DiscoverAll(t.Context())
			key := groups.RandomKey()
			var stores [3]groups.Option
			joinNode := func(i int) *counterGroup {
				return joinSnapCounter(t, net.Node(i), key, new(snapFaults), startFromBytes(data, new(atomic.Int32)), groups.ExpectMembers(3), stores[i])
			}
			var gs []*counterGroup
			for i := range 3 {
				stores[i] = groups.WithStorage(logstore.Memory())
				if durable {
					stores[i] = groups.WithStorage(&lastingStore{Store: newFakeDisk()})
				}
				gs = append(gs, joinNode(i))
			}
			lost := -1
			for deadline := time.Now().Add(time.Minute); lost < 0; time.Sleep(100 * time.Microsecond) {
				if time.Now().After(deadline) {
					t.Fatal("no member bootstrapped the group")
				}
				lost = slices.IndexFunc(gs, func(g *counterGroup) bool { return g.Status().History != "" })
			}
			if s := gs[lost].Status(); s.Online || len(s.Members) != 1 {
				t.Errorf("the bootstrapping member should be alone and offline: %v", s)
			}
			net.PowerOff(lost)
			gs[lost] = nil
			for _, g := range gs {
				if g != nil {
					within(t, time.Minute, "online", g.When().Online)
				}
			}
			other := gs[(lost+1)%3]
			equal(t, "command", execute(t, other, 5), groups.Result[int64]{Value: sum + 5, Index: 51})
			net.Restart(lost)
			gs[lost] = joinNode(lost)
			within(t, time.Minute, "online", gs[lost].When().Online)
			waitForMembership(t, gs)
			for _, g := range gs {
				equal(t, "state", query(t, g, groups.Strong), groups.Result[int64]{Value: sum + 5, Index: 51})
			}
		}
	})
}
