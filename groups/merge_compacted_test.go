package groups_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// snapSplitBrain starts two disconnected nodes, each with a separate history and the given number of commands. It
// returns the sum of each history. compacted selects the logs that are compacted.
func snapSplitBrain(t *testing.T, commands [2]int, compacted [2]bool, faults *snapFaults, opts ...groups.Option) (*testnet.Net, []*counterGroup, [2]int64) {
	t.Helper()
	net := vtime.Net(t, 2)
	key := groups.RandomKey()
	var gs []*counterGroup
	var sums [2]int64
	for i := range commands {
		own := append([]groups.Option{fastConsensus}, opts...)
		if compacted[i] {
			own = append(own, smallRetention(64))
		}
		g := joinSnapCounter(t, net.Node(i), key, faults, own...)
		gs = append(gs, g)
		within(t, bootstrapTimeout(), "bootstrap", g.When().IsLeader)
		for k := range commands[i] {
			sums[i] = execute(t, g, int64(1000*i+k+1)).Value
		}
		if compacted[i] {
			waitForCompaction(t, g)
		}
	}
	return net, gs, sums
}

// A history with a compacted log wins the merge even if the other history is longer, and applies all of its commands.
//
// The test runs on sockets, so that every tier covers a merge and a snapshot transfer on the real transport.
func TestCompactedHistoryWinsMerge(t *testing.T) {
	t.Parallel()
	net, gs, sums := snapSplitBrain(t, [2]int{20, 30}, [2]bool{true, false}, new(snapFaults), groups.MergeRepropose())
	stays := gs[0].Status().History
	connectAll(t, net)
	waitForCommonLeader(t, gs, longTimeout)
	for _, g := range gs {
		waitForIndex(t, g, 50)
		equal(t, "sum", query(t, g, groups.Strong).Value, sums[0]+sums[1])
		equal(t, "history", g.Status().History, stays)
		equal(t, "divergences", len(g.Divergences()), 0)
	}
}

// If both logs are compacted, the shorter history loses. Its members hand their final state to the application, and the
// lineage of the winner records the loss.
func TestMergeOfCompactedLogs(t *testing.T) {
	t.Parallel()
	for name, policy := range map[string]groups.Option{
		"repropose": groups.MergeRepropose(),
		"surface":   groups.MergeSurface(),
		"resolve": groups.MergeFunc(func(groups.Divergence[int64]) []int64 {
			t.Error("MergeFunc was called although the commands were compacted")
			return nil
		}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				faults := new(snapFaults)
				net, gs, sums := snapSplitBrain(t, [2]int{30, 20}, [2]bool{true, true}, faults, policy)
				from, into := gs[1].Status().History, gs[0].Status().History
				diverged := watch(t, gs[1], groups.Diverged)
				connectAll(t, net)
				waitForCommonLeader(t, gs, longTimeout)
				for _, g := range gs {
					equal(t, "sum", query(t, g, groups.Strong).Value, sums[0])
					equal(t, "history", g.Status().History, into)
				}
				eventually(t, "an event", func() bool { return len(diverged()) == 1 })
				equal(t, "commands in the event", diverged()[0].Commands, 20)
				all := gs[1].Divergences()
				equal(t, "divergences", len(all), 1)
				d := all[0]
				if d.From != from || d.Into != into || d.Snapshot == nil || len(d.Commands) == 0 || int(d.First)+len(d.Commands) != 21 ||
					d.Commands[len(d.Commands)-1] != 1020 {
					t.Errorf("divergence %+v", d)
				}
				var state bytes.Buffer
				if _, err := d.Snapshot.WriteTo(&state); err != nil {
					t.Fatal(err)
				}
				old := newSnapCounter()
				if err := old.Restore(&state); err != nil {
					t.Fatal(err)
				}
				equal(t, "sum of the state that was handed over", old.sum, sums[1])
				lineage := gs[0].Status().Lineage
				equal(t, "ancestors", len(lineage), 1)
				equal(t, "lossy", lineage[0].Lossy, name != "surface")
				// The losing member continues with a new session, and Close releases the snapshot.
				equal(t, "index", execute(t, gs[1], 1).Index, 31)
				for _, g := range gs {
					g.Close()
				}
				if _, err := d.Snapshot.WriteTo(&state); err == nil {
					t.Error("the snapshot is still readable after Close")
				}
				eventually(t, "views are released", func() bool { return faults.views.Load() == faults.released.Load() })
			})
		})
	}
}

// If Snapshot fails during a merge, the error is returned by the WriteTo method of Divergence.Snapshot.
func TestMergeOfCompactedLogsWhenSnapshotFails(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		faults := new(snapFaults)
		net, gs, _ := snapSplitBrain(t, [2]int{30, 20}, [2]bool{true, true}, faults, groups.MergeRepropose())
		faults.failSnapshot.Store(true)
		connectAll(t, net)
		eventually(t, "divergence", func() bool { return len(gs[1].Divergences()) == 1 })
		if _, err := gs[1].Divergences()[0].Snapshot.WriteTo(new(bytes.Buffer)); err == nil || errors.Is(err, groups.ErrStateGone) {
			t.Errorf("no view: %v", err)
		}
		faults.failSnapshot.Store(false)
		waitForCommonLeader(t, gs, longTimeout)
	})
}
