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

type callCounterGroup = groups.Group[[]byte, struct{}, int]

const (
	loadCommands    = 20
	loadCommandSize = 200 << 10 // size of each command in bytes
)

// startLoadedGroup starts an in-memory group on n nodes and executes loadCommands commands. The links are limited so
// that transferring all commands takes transferTime.
func startLoadedGroup(t *testing.T, n int, transferTime time.Duration) (*testnet.Sim, []*callCounterGroup) {
	link := testnet.Link{Delay: time.Millisecond, Bandwidth: int(loadCommands * loadCommandSize / transferTime.Seconds())}
	net := testnet.Simulated(t, n, testnet.Links(link), testnet.Patience(5*time.Minute))
	net.DiscoverAll(t.Context())
	gs, key := make([]*callCounterGroup, n), groups.RandomKey()
	joinNode := func(i int, node *mosaik.Network) {
		g, err := groups.Join(node, key, newCallCounter, groups.ExpectMembers(n))
		if err != nil {
			t.Fatal(err)
		}
		gs[i] = g
	}
	for i, node := range net.Nodes() {
		joinNode(i, node)
	}
	net.OnRestart(joinNode)
	waitForVoters(t, net.Net, n, gs)
	for range loadCommands {
		if _, err := gs[0].Execute(t.Context(), make([]byte, loadCommandSize)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(transferTime)
	return net, gs
}

// wantAllCommands fails the test unless the group recovers with all of its commands.
func wantAllCommands(t *testing.T, net *testnet.Sim, gs []*callCounterGroup) {
	t.Helper()
	waitForVoters(t, net.Net, len(gs), gs)
	for i, g := range gs {
		if res, err := g.Query(t.Context(), struct{}{}, groups.Strong); err != nil || res.Value != loadCommands {
			t.Errorf("node %d has %d of %d commands, %v: %v", i, res.Value, loadCommands, err, g.Status())
		}
	}
}

// Three in-memory members crash and restart in turn, faster than a member can fetch the whole state. No command is
// lost, because each member resumes from the entries that it already has.
func TestCrashesInTurn(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, gs := startLoadedGroup(t, 3, 5*time.Second)
		for i := range gs {
			net.Kill(i)
			time.Sleep(500 * time.Millisecond)
			net.Restart(i)
			// The log is sent as four messages of 1.25 s each. Three messages fit into this time, which allows for one
			// message that Raft repeats while it probes the new member.
			time.Sleep(4 * time.Second)
		}
		wantAllCommands(t, net, gs)
	})
}

// Three of five in-memory members crash together and restart. One of the two survivors forks the history and then
// crashes too, either immediately or while the others fetch the state. No command is lost.
func TestCrashOfRecoveringMember(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, after := range []time.Duration{0, 20 * time.Millisecond, time.Second} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, gs := startLoadedGroup(t, 5, 5*time.Second)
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
				wantAllCommands(t, net, gs)
			})
		})
	}
}
