package groups_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// Three durable voters are closed in quick succession while three spares exist. The group stays online, because each
// voter transfers its vote before it stops.
func TestVotersClosedInSuccession(t *testing.T) {
	simulated(t, 6, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		at := make(map[mosaik.PeerID]int)
		var gs []*counterGroup
		for i, node := range net.Nodes() {
			at[node.ID()] = i
			gs = append(gs, join(t, node, key, groups.WithStorage(newFakeDisk()), groups.ExpectMembers(6), groups.WithConsensus(groups.Consensus{MaxVoters: 3})))
		}
		net.WaitFor("three voters of six", func() bool {
			for _, g := range gs {
				if st := g.Status(); !st.Online || st.Voters != 3 || len(st.Members) != 6 {
					return false
				}
			}
			return true
		})
		execute(t, gs[0], 1)
		time.Sleep(time.Second) // let all members apply the command
		members, startTime := gs[0].Status().Members, time.Now()
		for _, m := range members {
			if m.Voter {
				net.Close(at[m.Peer])
			}
		}
		if took := time.Since(startTime); took > 1500*time.Millisecond {
			t.Errorf("closing took %v", took)
		}
		for _, m := range members {
			if !m.Voter {
				execute(t, gs[at[m.Peer]], 1)
			}
		}
	})
}
