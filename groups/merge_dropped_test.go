package groups_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// droppedNote returns the note about dropped writes of a node's only group, or an empty string.
func droppedNote(n *mosaik.Network) string {
	g := n.Status().Groups[0]
	if i := slices.Index(g.NoteCodes, status.CodeWritesDropped); i >= 0 {
		return g.Notes[i]
	}
	return ""
}

// The losing member reports dropped writes in its status, its metrics and its log.
func TestMergeReportsDroppedWrites(t *testing.T) {
	t.Parallel()
	keep := func(n int) groups.Option {
		return groups.MergeFunc(func(d groups.Divergence[int64]) []int64 { return d.Commands[:n] })
	}
	for name, tc := range map[string]struct {
		policy    groups.Option
		compacted bool
		writes    int
		bound     string
	}{
		"repropose":            {policy: groups.MergeRepropose()},
		"compacted":            {policy: groups.MergeRepropose(), compacted: true, writes: 20},
		"surface":              {policy: groups.MergeSurface(), writes: 20},
		"function keeps all":   {policy: keep(20)},
		"function omits some":  {policy: keep(17), writes: 3, bound: "up to "},
		"function panics":      {policy: keep(-1), writes: 20, bound: "up to "},
		"function is bypassed": {policy: keep(20), compacted: true, writes: 20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, key := testnet.Simulated(t, 0), groups.RandomKey()
				opts := []groups.Option{tc.policy}
				if tc.compacted {
					opts = append(opts, smallRetention(64))
				}
				var logs [2]logBuffer
				var regs [2]*prometheus.Registry
				var gs []*counterGroup
				for i, commands := range []int{30, 20} {
					regs[i] = prometheus.NewRegistry()
					node := net.Add(mosaik.WithLogger(logs[i].logger()), mosaik.WithMetrics(regs[i]))
					gs = append(gs, joinSnapCounter(t, node, key, new(snapFaults), opts...))
					within(t, time.Minute, "online", gs[i].When().Online)
					for k := range commands {
						execute(t, gs[i], int64(k+1))
					}
					if tc.compacted {
						waitForCompaction(t, gs[i])
					}
				}
				want := ""
				if tc.writes > 0 {
					want = fmt.Sprintf("a merge has dropped %s%d acknowledged writes of history %s", tc.bound, tc.writes, gs[1].Status().History)
				}
				check := func(node int, note string, writes int) {
					t.Helper()
					equal(t, "note", droppedNote(net.Node(node)), note)
					equal(t, "gauge", metric(t, regs[node], "mosaik_groups_merge_dropped_writes"), float64(writes))
				}
				check(1, "", 0)
				net.DiscoverAll(t.Context())
				waitForCommonLeader(t, gs, time.Minute)
				time.Sleep(time.Second)
				check(0, "", 0)
				check(1, want, tc.writes)
				equal(t, "warnings", logs[1].count(`"WARN"`, "dropped acknowledged writes", fmt.Sprintf(`"writes":%d`, tc.writes)), min(tc.writes, 1))
			})
		})
	}
}

// The commands from before a fork are not dropped, although the losing log is compacted.
func TestMergeDropsOnlyWritesAfterFork(t *testing.T) {
	t.Parallel()
	for _, writes := range []int{0, 20} {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, key := testnet.Simulated(t, 3), groups.RandomKey()
				net.DiscoverAll(t.Context())
				var gs []*counterGroup
				for _, n := range net.Nodes() {
					gs = append(gs, joinSnapCounter(t, n, key, new(snapFaults), smallRetention(64), groups.MergeSurface(),
						groups.AvailabilityFirst(3*time.Second)))
				}
				waitForMembership(t, gs)
				for range 30 {
					execute(t, gs[0], 1)
				}
				time.Sleep(time.Second)
				old := gs[0].Status().History
				net.Partition([]int{0, 1}, []int{2})
				net.WaitFor("a fork", func() bool { s := gs[2].Status(); return s.Online && s.History != old })
				// Both sides have the same number of writes, so it does not matter which side wins.
				for range writes {
					execute(t, gs[0], 1)
					execute(t, gs[2], 1)
				}
				time.Sleep(time.Second)
				histories := []string{old, old, gs[2].Status().History}
				var events []func() []groups.Event
				for _, g := range gs {
					events = append(events, watch(t, g, groups.Diverged))
				}
				net.Heal()
				waitForCommonLeader(t, gs, time.Minute)
				time.Sleep(time.Second)
				for i, g := range gs {
					want, diverged := "", 0
					if lost := g.Status().History != histories[i]; lost && writes > 0 {
						want, diverged = "a merge has dropped 20 acknowledged writes of history "+histories[i], writes
					}
					equal(t, "note", droppedNote(net.Node(i)), want)
					for _, ev := range events[i]() {
						diverged -= ev.Commands
					}
					equal(t, "commands that the events lack", diverged, 0)
				}
			})
		})
	}
}
