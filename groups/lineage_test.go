package groups_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// When two histories with commands merge, both members log a warning, and the node status names the losing history.
func TestMergeIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := testnet.Simulated(t, 0), groups.RandomKey()
		var logs [2]logBuffer
		var gs []*counterGroup
		for i := range logs {
			gs = append(gs, join(t, net.Add(mosaik.WithLogger(logs[i].logger())), key, groups.MergeRepropose()))
			within(t, time.Minute, "online", gs[i].When().Online)
			for k := range 2 - i {
				execute(t, gs[i], int64(10*i+k+1))
			}
		}
		lost := gs[1].Status().History
		net.DiscoverAll(t.Context())
		waitForMembership(t, gs)
		time.Sleep(time.Second)
		for i := range logs {
			if n := logs[i].count(`"WARN"`, "merged into", lost); n != 1 {
				t.Errorf("node %d warned %d times of the merge", i, n)
			}
			g := net.Node(i).Status().Groups[0]
			if len(g.Lineage) != 1 || g.Lineage[0].History != lost || g.Lineage[0].Commands != 1 || g.Lineage[0].How != "merged" {
				t.Errorf("node %d: lineage %+v, want history %s", i, g.Lineage, lost)
			}
		}
	})
}
