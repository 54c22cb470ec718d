package pebble_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// inspectOnlyGroup returns the stored information about the only group in a store.
func inspectOnlyGroup(t *testing.T, s logstore.Store) groups.StoredGroup {
	t.Helper()
	all, err := groups.InspectStore(t.Context(), s)
	if err != nil || len(all) != 1 || all[0].Err != nil {
		t.Fatalf("%+v, %v", all, err)
	}
	return all[0]
}

// Two of three nodes are lost, and the store of the stopped third node is recovered. That node restarts with all
// commands, and other nodes can join it.
func TestRecoverStore(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3, groups.MergeRepropose())
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		var want []string
		for i := range 30 {
			want = append(want, fmt.Sprint("line ", i))
			cl.write(i%3, want[i])
		}
		cl.checkLines(want, 2) // Make sure that node 2 has all commands.
		before := cl.groups[2].Status()

		if all, err := groups.InspectStore(t.Context(), cl.stores[2]); err != nil || len(all) != 1 || !errors.Is(all[0].Err, logstore.ErrOpen) {
			t.Fatalf("a store in use: %+v, %v", all, err)
		}
		cl.net.Kill(0)
		cl.net.Kill(1)
		cl.net.Close(2)

		plan := inspectOnlyGroup(t, cl.stores[2])
		self := cl.net.Node(2).ID()
		switch {
		case plan.Group != before.Group, plan.History != before.History, plan.Self != self, len(plan.Lineage) != 0:
			t.Errorf("stored: %+v", plan)
		case plan.Commands != 30 || plan.Committed > 30 || plan.Last == 0 || len(plan.Members) != 3 || plan.Why != "":
			t.Errorf("stored: %+v", plan)
		case !plan.Plan.Needed || plan.Plan.Lossless || plan.Plan.Founder != self || len(plan.Plan.Missing) != 2 || len(plan.Plan.Survivors) != 1:
			t.Errorf("plan: %+v", plan.Plan)
		}
		if again := inspectOnlyGroup(t, cl.stores[2]); again.Last != plan.Last || again.History != plan.History {
			t.Errorf("inspection changed the store: %+v after %+v", again, plan)
		}
		if err := groups.RecoverStore(t.Context(), cl.stores[2], plan); err != nil {
			t.Fatal(err)
		}
		if err := groups.RecoverStore(t.Context(), cl.stores[2], plan); err == nil {
			t.Error("a plan was executed twice")
		}
		after := inspectOnlyGroup(t, cl.stores[2])
		if after.History == plan.History || after.Plan.Needed || after.Commands != 30 || len(after.Members) != 1 ||
			len(after.Lineage) != 1 || after.Lineage[0].How != groups.ForkedByOrder || !after.Lineage[0].Lossy {
			t.Errorf("afterwards: %+v", after)
		}
		if err := groups.RecoverStore(t.Context(), cl.stores[2], after); err == nil || !strings.Contains(err.Error(), "quorum by itself") {
			t.Errorf("recovery of a group of one: %v", err)
		}

		cl.restart(2)
		cl.waitOnline(2)
		cl.checkLines(want, 2)
		want = append(want, "after")
		cl.write(2, "after")
		st := cl.groups[2].Status()
		if st.History != after.History || len(st.Lineage) != 1 || st.Lineage[0].History != before.History || st.Lineage[0].How != groups.ForkedByOrder {
			t.Errorf("history %s, lineage %+v", st.History, st.Lineage)
		}

		// The lost nodes return and continue the old history, until the two histories merge.
		cl.restart(0)
		cl.restart(1)
		cl.waitOnline(0, 1)
		cl.write(0, "in the old history, perhaps")
		for i := range 2 {
			cl.connect(i, 2)
		}
		cl.connect(0, 1)
		cl.net.WaitFor("one history of three", func() bool {
			for _, g := range cl.groups {
				if s := g.Status(); !s.Online || len(s.Members) != 3 || s.History != cl.groups[0].Status().History {
					return false
				}
			}
			return true
		})
		// The commands that each side accepted after the fork may be merged in either order.
		want = append(want[:30:30], "after", "in the old history, perhaps")
		for _, i := range []int{0, 1, 2} {
			res, err := cl.groups[i].Query(t.Context(), struct{}{}, groups.Strong)
			slices.Sort(res.Value)
			slices.Sort(want)
			if err != nil || !slices.Equal(res.Value, want) {
				t.Errorf("node %d has %q, %v; want %q", i, res.Value, err, want)
			}
		}
	})
}

// A recovery that is interrupted at any point leaves either the complete old history or the complete new history.
func TestRecoverStoreIsAtomic(t *testing.T) {
	tier.Need(t, tier.CI, "it opens a store for each of many crashes")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 2)
		cl.waitOnline(0, 1)
		cl.waitVoters(0, 2)
		for i := range 20 {
			cl.write(i%2, strings.Repeat(fmt.Sprint("line ", i), 200))
		}
		cl.net.Close(1)
		if err := cl.stores[1].Close(); err != nil {
			t.Fatal(err)
		}
		mem := vfs.NewCrashableMem()
		if ok, err := vfs.Clone(vfs.Default, mem, cl.dirs[1], "store", vfs.CloneSync); !ok || err != nil {
			t.Fatal(ok, err)
		}
		rng := rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex // guards crashed and watch
		var crashed []*vfs.MemFS
		watch := false
		watching := func(on bool) {
			mu.Lock()
			watch = on
			mu.Unlock()
		}
		s := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if watch && op.Kind != errorfs.OpFileRead && op.Kind != errorfs.OpFileReadAt {
				for _, percent := range []int{0, 50, 100} {
					crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}))
				}
			}
			return nil
		}))))
		plan := inspectOnlyGroup(t, s)
		if plan.Commands != 20 || !plan.Plan.Lossless {
			t.Fatalf("%+v", plan)
		}
		watching(true)
		err := groups.RecoverStore(t.Context(), s, plan)
		watching(false)
		if err != nil {
			t.Fatal(err)
		}
		crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}))
		done := inspectOnlyGroup(t, s).History
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		old := 0
		for i, fs := range crashed {
			s := open(t, "store", pebble.WithFS(fs))
			got := inspectOnlyGroup(t, s)
			switch {
			case got.Commands != 20 || got.Why == "" && !got.Plan.Needed:
				t.Errorf("crash %d of %d: %+v", i, len(crashed), got)
			case got.History == plan.History:
				old++
				if len(got.Members) != 2 || i == len(crashed)-1 {
					t.Errorf("crash %d of %d: %+v", i, len(crashed), got)
				}
			case got.History != done || len(got.Members) != 1 || got.Lineage[0].Lossy || got.Lineage[0].Commands != 20:
				t.Errorf("crash %d of %d: %+v", i, len(crashed), got)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		t.Logf("%d crashes, %d of them left the old history", len(crashed), old)
		if old == 0 || old == len(crashed) {
			t.Error("all crashes had the same outcome")
		}
	})
}

// A recovered node with a compacted log continues from its snapshot image, including after further restarts. New
// members receive that state.
func TestRecoverStoreWithCompactedLog(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 2)
		key := groups.RandomKey()
		join := func(i int) *countersGroup {
			g, err := groups.Join(cl.net.Node(i), key, newCounters, groups.WithRetention(groups.Retention{Keep: 20, MaxEntries: 100}), fastBootstrap, groups.ExpectMembers(2))
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		total := 0
		write := func(g *countersGroup, n int) {
			t.Helper()
			for range n {
				if _, err := g.Execute(ctx, fmt.Sprint("item ", total%50)); err != nil {
					t.Fatalf("%v\n%s", err, g.Status())
				}
				total++
			}
		}
		holds := func(g *countersGroup) {
			t.Helper()
			if res, err := g.Query(ctx, "", groups.Strong); err != nil || res.Value["total"] != total || res.Index != groups.Index(total) {
				t.Fatalf("%v at %d, %v; want %d\n%s", res.Value, res.Index, err, total, g.Status())
			}
		}
		other, g := join(0), join(1)
		cl.net.WaitFor("two voters", func() bool { return other.Status().Voters == 2 && g.Status().Voters == 2 })
		cl.net.WaitFor("a compacted log", func() bool {
			write(other, 50)
			return g.Status().LogCut
		})
		holds(g)
		before := g.Status()
		cl.net.Kill(0)
		cl.net.Kill(1)
		find := func() groups.StoredGroup {
			all, err := groups.InspectStore(ctx, cl.stores[1])
			at := slices.IndexFunc(all, func(s groups.StoredGroup) bool { return s.Group == before.Group })
			if err != nil || at < 0 || all[at].Err != nil {
				t.Fatalf("%+v, %v", all, err)
			}
			return all[at]
		}
		plan := find()
		if plan.History != before.History || int(plan.Commands) != total || !plan.Plan.Lossless {
			t.Fatalf("%+v, want %d commands", plan, total)
		}
		if err := groups.RecoverStore(ctx, cl.stores[1], plan); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if found := find(); len(found.Lineage) != 1 || int(found.Commands) != total || found.Why == "" {
				t.Fatalf("%+v, want %d commands", found, total)
			}
			cl.net.Restart(1)
			g = join(1)
			holds(g)
			write(g, 1)
			cl.net.Kill(1)
		}
		cl.net.Restart(1)
		g = join(1)
		holds(g)
		i := cl.net.Len()
		cl.net.Add()
		cl.connect(i, 1)
		other = join(i)
		holds(other)
		write(other, 200)
		holds(g)
	})
}
