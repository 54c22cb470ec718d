package groups_test

import (
	"math"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// A member that returns with an old state is not ready while it waits for a snapshot, although it receives heartbeats.
func TestNotReadyBeforeSnapshot(t *testing.T) {
	for _, failing := range []string{"Restore", "Snapshot"} {
		t.Run(failing, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				var gs []*counterGroup
				key, faults := groups.RandomKey(), new(snapFaults)
				for i := range 3 {
					gs = append(gs, joinSnapCounter(t, net.Node(i), key, faults, noAutoRemoval, groups.ExpectMembers(3),
						groups.WithRetention(groups.Retention{Keep: 20, MaxEntries: 50})))
				}
				waitForVoters(t, net.Net, 3, gs)
				leader := leaderOf(t, gs)
				late := (leader + 1) % 3
				net.Isolate(late)
				const commands = 300
				for range commands {
					execute(t, gs[leader], 1)
					time.Sleep(25 * time.Millisecond)
				}
				faults.failRestores.Store(math.MaxInt32)
				faults.failSnapshot.Store(failing == "Snapshot")
				net.Heal()
				for range 400 {
					if s := gs[late].Status(); s.Ready {
						t.Fatalf("ready with %d of %d commands", s.Committed, commands)
					}
					time.Sleep(50 * time.Millisecond)
				}
				faults.failRestores.Store(0)
				faults.failSnapshot.Store(false)
				within(t, time.Minute, "online", gs[late].When().Online)
				equal(t, "the sum", query(t, gs[late], groups.Strong).Value, commands)
			})
		})
	}
}
