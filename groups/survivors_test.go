package groups_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

type tallyGroup = groups.Group[[]byte, struct{}, int]

const (
	tallied   = 20
	talliedBy = 200 << 10 // bytes of each command
)

// tallies returns groups on n nodes in memory that hold tallied commands. A link needs so long to carry all of them.
func tallies(t *testing.T, n int, carried time.Duration) (*testnet.Sim, []*tallyGroup) {
	link := testnet.Link{Delay: time.Millisecond, Bandwidth: int(tallied * talliedBy / carried.Seconds())}
	net := testnet.Simulated(t, n, testnet.Links(link), testnet.Patience(5*time.Minute))
	net.DiscoverAll(t.Context())
	gs, key := make([]*tallyGroup, n), groups.RandomKey()
	enter := func(i int, node *mosaik.Network) {
		g, err := groups.Join(node, key, newTally, groups.ExpectMembers(n))
		if err != nil {
			t.Fatal(err)
		}
		gs[i] = g
	}
	for i, node := range net.Nodes() {
		enter(i, node)
	}
	net.OnRestart(enter)
	voting(t, net.Net, n, gs)
	for range tallied {
		if _, err := gs[0].Execute(t.Context(), make([]byte, talliedBy)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(carried)
	return net, gs
}

// hasAll fails the test unless the group comes back with all of its commands.
func hasAll(t *testing.T, net *testnet.Sim, gs []*tallyGroup) {
	t.Helper()
	voting(t, net.Net, len(gs), gs)
	for i, g := range gs {
		if res, err := g.Query(t.Context(), struct{}{}, groups.Strong); err != nil || res.Value != tallied {
			t.Errorf("node %d has %d of %d commands, %v: %v", i, res.Value, tallied, err, g.Status())
		}
	}
}

// Each of three members in memory crashes and is started again, before the one that crashed next to it would have fetched
// the state from its beginning. It has enough of it all the same, since each continues with what it has.
func TestCrashesInTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, gs := tallies(t, 3, 5*time.Second)
		for i := range gs {
			net.Kill(i)
			time.Sleep(500 * time.Millisecond)
			net.Restart(i)
			// The log travels as four messages of 1.25 s each. Three fit into this time, which leaves room for one that
			// raft repeats while it probes the new member.
			time.Sleep(4 * time.Second)
		}
		hasAll(t, net, gs)
	})
}

// Three of five members in memory crash at once and are started again. Of the two others, which have everything, one
// continues and crashes as well, at once or while the others fetch the state.
func TestCrashOfTheOneThatContinues(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, after := range []time.Duration{0, 20 * time.Millisecond, time.Second} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, gs := tallies(t, 5, 5*time.Second)
				for i := range 3 {
					net.Kill(i)
				}
				time.Sleep(time.Second)
				for i := range 3 {
					net.Restart(i)
				}
				next := 0
				for next == 0 {
					time.Sleep(time.Millisecond)
					for i := 3; i < 5; i++ {
						if len(gs[i].Status().Lineage) > 0 && gs[i].IsLeader() {
							next = i
						}
					}
				}
				time.Sleep(after)
				net.Kill(next)
				time.Sleep(time.Second)
				net.Restart(next)
				hasAll(t, net, gs)
			})
		})
	}
}
