package groups_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// A node serves only eight snapshots to a peer at once. The other groups wait for over a minute, and are not stuck.
func TestSnapshotsQueueOnSlowLink(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		retention, keys := smallRetention(1<<20), make([]groups.Key, 10)
		state := slices.Repeat([]int64{math.MaxInt64}, 120_000) // 1.2 MB
		newMachine := func() *snapCounter { return &snapCounter{amounts: slices.Clip(state), faults: new(snapFaults)} }
		for i := range keys {
			keys[i] = groups.RandomKey()
			g, err := groups.Join(net.Node(0), keys[i], newMachine, retention)
			if err != nil {
				t.Fatal(err)
			}
			within(t, time.Minute, "online", g.When().Online)
			for range 20 {
				execute(t, g, 1)
			}
			waitForCompaction(t, g)
		}
		net.SetLink(0, 1, testnet.Link{Delay: 50 * time.Millisecond, Bandwidth: 125_000})
		var waiting []*counterGroup
		for _, key := range keys {
			waiting = append(waiting, joinSnapCounter(t, net.Node(1), key, new(snapFaults), retention, groups.ExpectMembers(2)))
		}
		for start := time.Now(); len(waiting) > 0; time.Sleep(time.Second) {
			waiting = slices.DeleteFunc(waiting, func(g *counterGroup) bool { return g.Status().Online })
			for _, g := range waiting {
				if st := g.Status(); strings.Contains(st.Reason, "no progress") || time.Since(start) > 2*time.Minute {
					t.Fatalf("after %v: %v", time.Since(start), st)
				}
			}
		}
	})
}
