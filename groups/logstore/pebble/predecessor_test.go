package pebble_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// shelf2 is the machine that comes after a shelf.
type shelf2 struct{ shelf }

func (*shelf2) Signature() id.ID { return id.Of("shelf v2") }

func newShelf2() *shelf2 { return &shelf2{*newShelf()} }

// Durable nodes are killed and restarted with a new machine, one after the other, and then all of them again: nothing
// is lost, and the earlier group is not joined any more.
func TestRollOutOnDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	net, key := testnet.Loopback(t, 0), groups.RandomKey()
	var stores []logstore.Store
	for i := range 3 {
		stores = append(stores, open(t, t.TempDir()))
		t.Cleanup(func() { stores[i].Close() })
		net.Add(mosaik.WithStorage(stores[i]))
	}
	t.Cleanup(func() { // before the stores
		for _, i := range net.Up() {
			net.Close(i)
		}
	})
	net.DiscoverAll(ctx)
	gs := make([]*shelfGroup, 3)
	join := func(i int, g *shelfGroup, err error) {
		t.Helper()
		if gs[i] = g; err != nil {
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
		g, err := groups.Join(net.Node(i), key, newShelf, hurried, groups.ExpectMembers(3))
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
		g, err := groups.Join(net.Restart(i), key, newShelf2, hurried, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newShelf)))
		join(i, g, err)
	}
	next(0)
	if _, err := gs[1].Execute(ctx, "still the earlier one"); err != nil {
		t.Fatal(err)
	}
	next(1)
	total(0, 31)
	next(2)
	total(2, 31)
	if _, err := gs[2].Execute(ctx, "the new one"); err != nil {
		t.Fatal(err)
	}
	net.WaitFor("three voters", func() bool { return gs[0].Status().Voters == 3 })
	for i := range 3 {
		net.Kill(i)
	}
	for i := range 3 {
		g, err := groups.Join(net.Restart(i), key, newShelf2, hurried, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newShelf)))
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
	for _, s := range all { // a recovery of all groups leaves the earlier one alone
		if replaced := strings.HasPrefix(s.Why, "another group has taken over the state"); replaced == (s.Group == gs[0].ID()) {
			t.Errorf("group %s: %q", s.Group.Short(), s.Why)
		}
	}
	for i := 1; i < 3; i++ {
		if in := net.Node(i).Discovery().Me().Groups(); len(in) != 1 {
			t.Errorf("node %d is in %d groups", i, len(in))
		}
	}
}

// A node that was away while another machine was rolled out comes back with the earlier program. It says that the
// others run, and have left its group: nothing is lost, so it does not advise to recover the group.
func TestAwayDuringRollOut(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	net, key := testnet.Loopback(t, 0), groups.RandomKey()
	for range 3 {
		s := open(t, t.TempDir())
		t.Cleanup(func() { s.Close() })
		net.Add(mosaik.WithStorage(s))
	}
	t.Cleanup(func() { // before the stores
		for _, i := range net.Up() {
			net.Close(i)
		}
	})
	net.DiscoverAll(ctx)
	gs := make([]*shelfGroup, 3)
	join := func(i int, g *shelfGroup, err error) {
		t.Helper()
		if gs[i] = g; err != nil {
			t.Fatal(err)
		}
	}
	for i := range gs {
		g, err := groups.Join(net.Node(i), key, newShelf, hurried, groups.ExpectMembers(3))
		join(i, g, err)
	}
	net.WaitFor("three voters", func() bool { return gs[2].Status().Voters == 3 && gs[2].Status().Online })
	net.Kill(2)
	for range 2 { // the second time the earlier group is not joined any more
		for i := range 2 {
			net.Close(i)
			g, err := groups.Join(net.Restart(i), key, newShelf2, hurried, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newShelf)))
			join(i, g, err)
			net.WaitFor("ready", func() bool { return g.Status().Ready })
		}
		net.WaitFor("the new group", func() bool { return gs[0].Status().Online && gs[1].Status().Online })
	}
	g, err := groups.Join(net.Restart(2), key, newShelf, hurried, groups.ExpectMembers(3))
	join(2, g, err)
	net.WaitFor("the reason", func() bool {
		return strings.Contains(g.Status().Reason, "a later version of the program may have replaced this group")
	})
	if why := g.Status().Reason; strings.Contains(why, "Recover") {
		t.Error(why)
	}
}
