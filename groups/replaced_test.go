package groups_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// After a rollout of a new state machine, the earlier group is shown as replaced. It produces no metrics or warnings,
// even when its members stop.
func TestReplacedGroupRaisesNoAlerts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := testnet.Simulated(t, 0), groups.RandomKey()
		regs, logs := make([]*prometheus.Registry, 3), make([]logBuffer, 3)
		for i := range regs {
			regs[i] = prometheus.NewRegistry()
			net.Add(mosaik.WithMetrics(regs[i]), mosaik.WithLogger(logs[i].logger()))
		}
		net.DiscoverAll(t.Context())
		var old, gs []*counterGroup
		for i := range regs {
			old = append(old, joinSnapCounter(t, net.Node(i), key, new(snapFaults), groups.ExpectMembers(3)))
		}
		waitForMembership(t, old)
		execute(t, old[0], 1)
		for i := range regs {
			net.Close(i)
			g, err := groups.Join(net.Restart(i), key, newSnapCounterV2, groups.ExpectMembers(3), groups.StartFrom(groups.Predecessor(newSnapCounter)))
			if err != nil {
				t.Fatal(err)
			}
			gs = append(gs, g)
			for !g.Status().Ready {
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(time.Second)
		}
		waitForMembership(t, gs)
		for i, reg := range regs[:2] { // the third node joined the existing new group directly
			if n := metric(t, reg, "mosaik_groups_online"); n != 1 {
				t.Errorf("node %d: %v groups are online", i, n)
			}
			all, _ := reg.Gather()
			for _, f := range all {
				for _, m := range f.GetMetric() {
					if strings.Contains(m.String(), old[0].ID().Short()) {
						t.Errorf("node %d exports %s for the replaced group", i, f.GetName())
					}
				}
			}
			in := net.Node(i).Status().Groups
			if len(in) != 2 || in[0].Replaced || !in[0].Online || !in[1].Replaced || in[1].ID != old[0].ID() {
				t.Errorf("node %d is in the groups %+v", i, in)
			}
		}
		net.Kill(0)
		net.Kill(2)
		time.Sleep(30 * time.Second)
		if logs[1].count(`"WARN"`, "no quorum") == 0 {
			t.Error("no warning that the new group has no quorum")
		}
		if logs[1].count(`"WARN"`, "no quorum", old[0].ID().Short()) > 0 {
			t.Error("unexpected quorum warning for the replaced group")
		}
	})
}
