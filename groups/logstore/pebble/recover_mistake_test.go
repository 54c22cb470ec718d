package pebble_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// checkMerged waits until all nodes are members of one history, and checks that each has the lines in want, in any
// order.
func (cl *cluster) checkMerged(want []string) {
	cl.t.Helper()
	for i := range cl.groups {
		for j := range i {
			cl.connect(i, j)
		}
	}
	cl.net.WaitFor("all nodes to share one history", func() bool {
		for _, g := range cl.groups {
			if s := g.Status(); !s.Online || len(s.Members) != len(cl.groups) || s.History != cl.groups[0].Status().History {
				return false
			}
		}
		return true
	})
	want = slices.Sorted(slices.Values(want))
	for i, g := range cl.groups {
		res, err := g.Query(cl.t.Context(), struct{}{}, groups.Strong)
		slices.Sort(res.Value)
		if err != nil || !slices.Equal(res.Value, want) {
			cl.t.Errorf("node %d has %q, %v; want %q", i, res.Value, err, want)
		}
		if d := g.Divergences(); len(d) != 0 {
			cl.t.Errorf("node %d: %+v", i, d)
		}
	}
}

// An operator recovers a store by mistake, although the other members are healthy and form a quorum. Whether they are
// stopped or running, MergeRepropose loses no command that either side has acknowledged.
func TestRecoverStoreByMistake(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	for name, running := range map[string]bool{"while the others are stopped": false, "while the others run": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				cl := newCluster(t, 3, groups.MergeRepropose())
				cl.waitOnline(0, 1, 2)
				cl.waitVoters(0, 3)
				want := []string{"from all three nodes"}
				cl.write(0, want[0])
				cl.checkLines(want, 2)
				write := func(i int, line string) {
					want = append(want, line)
					cl.write(i, line)
				}
				cl.net.Close(2)
				for n := range 10 {
					write(n%2, fmt.Sprint("from the quorum ", n))
				}
				if !running {
					cl.net.Close(0)
					cl.net.Close(1)
				}
				if err := groups.RecoverStore(t.Context(), cl.stores[2], inspectOnlyGroup(t, cl.stores[2])); err != nil {
					t.Fatal(err)
				}
				cl.restart(2)
				cl.waitOnline(2)
				write(2, "from the recovered node")
				if !running {
					cl.net.Close(2)
					cl.restart(0)
					cl.restart(1)
					cl.connect(0, 1)
					cl.waitOnline(0, 1)
					write(0, "from the restarted quorum")
					cl.restart(2)
				}
				cl.checkMerged(want)
			})
		})
	}
}

// Two of five nodes survive, and the store of one survivor is recovered. The other survivor has no quorum and no
// additional entries, so it joins the recovered node.
func TestOtherSurvivorFollowsRecoveredStore(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 5, groups.MergeRepropose())
		cl.waitOnline(0, 1, 2, 3, 4)
		cl.waitVoters(0, 5)
		want := []string{"one", "two"}
		cl.write(0, "one")
		cl.net.Close(4) // Node 4 misses the next command.
		cl.write(1, "two")
		cl.checkLines(want, 3)
		for i := range 4 {
			cl.net.Close(i)
		}
		if err := groups.RecoverStore(t.Context(), cl.stores[3], inspectOnlyGroup(t, cl.stores[3])); err != nil {
			t.Fatal(err)
		}
		cl.restart(3)
		cl.restart(4)
		cl.connect(4, 3)
		cl.waitOnline(3, 4)
		cl.waitVoters(3, 2)
		cl.checkLines(want, 3, 4)
		// The other three nodes return and continue without the survivors. Their commands are not lost either.
		for i := range 3 {
			cl.restart(i)
			for j := range i {
				cl.connect(i, j)
			}
		}
		want = append(want, "three")
		cl.waitOnline(0, 1, 2)
		cl.write(0, "three")
		cl.checkMerged(want)
	})
}
