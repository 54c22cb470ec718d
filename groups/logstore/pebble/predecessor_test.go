package pebble_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// countersV2 is the successor of the counters state machine.
type countersV2 struct{ counters }

func (*countersV2) Signature() id.ID { return id.Of("shelf v2") }

func newCountersV2() *countersV2 { return &countersV2{*newCounters()} }

// Durable nodes get a new state machine in a rolling restart, and are then all restarted again. No command is lost, and
// the nodes do not join the predecessor group again.
func TestRolloutOnDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		net, key := vtime.Net(t, 0), groups.RandomKey()
		var stores []logstore.Store
		for i := range 3 {
			stores = append(stores, open(t, t.TempDir()))
			t.Cleanup(func() { stores[i].Close() })
			net.Add(mosaik.WithStorage(stores[i]))
		}
		t.Cleanup(func() { // This runs before the stores are closed.
			for _, i := range net.Up() {
				net.Close(i)
			}
		})
		net.DiscoverAll(ctx)
		gs := make([]*countersGroup, 3)
		join := func(i int, g *countersGroup, err error) {
			t.Helper()
			gs[i] = g
			if err != nil {
				t.Fatal(err)
			}
		}
		total := func(i, want int) {
			t.Helper()
			res, err := gs[i].Query(ctx, "", groups.Strong)
			if err != nil || res.Value["total"] != want || int(res.Index) != want {
				t.Fatalf("node %d has %+v, %v; want %d\n%s", i, res, err, want, gs[i].Status())
			}
		}
		for i := range 3 {
			g, err := groups.Join(net.Node(i), key, newCounters, fastBootstrap, groups.ExpectMembers(3))
			join(i, g, err)
		}
		net.WaitFor("three voters", func() bool { return gs[0].Status().Voters == 3 && gs[2].Status().Online })
		for k := range 30 {
			if _, err := gs[k%3].Execute(ctx, fmt.Sprint(k)); err != nil {
				t.Fatal(err)
			}
		}
		next := func(i int) {
			t.Helper()
			net.Kill(i)
			g, err := groups.Join(net.Restart(i), key, newCountersV2, fastBootstrap, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newCounters)))
			join(i, g, err)
		}
		next(0)
		if _, err := gs[1].Execute(ctx, "to the predecessor"); err != nil {
			t.Fatal(err)
		}
		next(1)
		total(0, 31)
		next(2)
		total(2, 31)
		if _, err := gs[2].Execute(ctx, "to the successor"); err != nil {
			t.Fatal(err)
		}
		net.WaitFor("three voters", func() bool { return gs[0].Status().Voters == 3 })
		for i := range 3 {
			net.Kill(i)
		}
		for i := range 3 {
			g, err := groups.Join(net.Restart(i), key, newCountersV2, fastBootstrap, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newCounters)))
			join(i, g, err)
		}
		for i := range 3 {
			total(i, 32)
			if l := gs[i].Status().Lineage; len(l) != 1 || l[0].How != groups.BegunFrom {
				t.Errorf("lineage %v", l)
			}
		}
		net.Kill(0)
		all, err := groups.InspectStore(ctx, stores[0])
		if err != nil || len(all) != 2 {
			t.Fatalf("%d groups in the store, %v", len(all), err)
		}
		for _, s := range all { // A recovery of all groups must skip the predecessor.
			if replaced := strings.HasSuffix(s.Why, "has taken over the state"); replaced == (s.Group == gs[0].ID()) {
				t.Errorf("group %s: %q", s.Group.Short(), s.Why)
			}
		}
		for i := 1; i < 3; i++ {
			if joined := net.Node(i).Discovery().Me().Groups(); len(joined) != 1 {
				t.Errorf("node %d is in %d groups", i, len(joined))
			}
		}
		// A backup does not miss the predecessor, even if the program no longer names it.
		g, err := groups.Join(net.Restart(0), key, newCountersV2, fastBootstrap, groups.ExpectMembers(3))
		join(0, g, err)
		total(0, 32)
		if m, err := backup.Write(ctx, net.Node(0), io.Discard); err != nil || len(m.Omitted) > 0 {
			t.Errorf("the backup has returned %+v, %v", m, err)
		}
	})
}

// A node is down during the rollout of a new state machine, and returns with the old program. Its status reports that
// the other nodes have moved to another group. No data is lost, so the status does not recommend a recovery.
func TestNodeDownDuringRollout(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		net, key := vtime.Net(t, 0), groups.RandomKey()
		for range 3 {
			s := open(t, t.TempDir())
			t.Cleanup(func() { s.Close() })
			net.Add(mosaik.WithStorage(s))
		}
		t.Cleanup(func() { // This runs before the stores are closed.
			for _, i := range net.Up() {
				net.Close(i)
			}
		})
		net.DiscoverAll(ctx)
		gs := make([]*countersGroup, 3)
		join := func(i int, g *countersGroup, err error) {
			t.Helper()
			gs[i] = g
			if err != nil {
				t.Fatal(err)
			}
		}
		for i := range gs {
			g, err := groups.Join(net.Node(i), key, newCounters, fastBootstrap, groups.ExpectMembers(3))
			join(i, g, err)
		}
		net.WaitFor("three voters", func() bool { return gs[2].Status().Voters == 3 && gs[2].Status().Online })
		net.Kill(2)
		for range 2 { // On the second restart, the nodes do not join the predecessor group.
			for i := range 2 {
				net.Close(i)
				g, err := groups.Join(net.Restart(i), key, newCountersV2, fastBootstrap, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newCounters)))
				join(i, g, err)
				net.WaitFor("ready", func() bool { return g.Status().Ready })
			}
			net.WaitFor("the new group", func() bool { return gs[0].Status().Online && gs[1].Status().Online })
		}
		g, err := groups.Join(net.Restart(2), key, newCounters, fastBootstrap, groups.ExpectMembers(3))
		join(2, g, err)
		net.WaitFor("the reason", func() bool {
			return strings.Contains(g.Status().Reason, "a later version of the program may have replaced this group")
		})
		if reason := g.Status().Reason; strings.Contains(reason, "Recover") {
			t.Error(reason)
		}
	})
}
