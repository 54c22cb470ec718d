package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

const entryLease = 10 * time.Second // the default

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// withSim runs a test on a simulated network of n nodes that have found each other.
func withSim(t *testing.T, n int, test func(*testing.T, *testnet.Sim)) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, n)
		net.DiscoverAll(t.Context())
		test(t, net)
	})
}

// withRegistry runs a test with a client on each of three nodes. Node 0 is the only member.
func withRegistry(t *testing.T, test func(*testing.T, *testnet.Sim, []*registry)) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		must(collections.NewMap[string, string](net.Node(0), "services", collections.ExpectMembers(1)))
		var clients []*registry
		for _, node := range net.Nodes() {
			clients = append(clients, must(collections.NewMapClient[string, string](node, "services")))
		}
		test(t, net, clients)
	})
}

func TestRegistryRecipe(t *testing.T) {
	withRegistry(t, func(t *testing.T, net *testnet.Sim, clients []*registry) {
		var seen atomic.Value
		await := func(want string) { net.WaitFor(want, func() bool { return seen.Load() == want }) }
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ended := make(chan error, 3)
		for i, key := range []string{"db/0", "api/1", "api/2"} {
			go func() { ended <- register(ctx, clients[i], key, fmt.Sprint("host", i)) }()
		}
		go discover(t.Context(), clients[0], "api/", func(live map[string]string) { seen.Store(fmt.Sprint(live)) })
		await("map[api/1:host1 api/2:host2]")
		net.Partition([]int{1})
		await("map[api/2:host2]")
		time.Sleep(30 * time.Second) // Several attempts to register fail.
		net.Heal()
		await("map[api/1:host1 api/2:host2]")
		time.Sleep(time.Second) // The owner receives its lease.
		stop()
		if err := errors.Join(<-ended, <-ended, <-ended); err != nil {
			t.Fatal(err)
		}
		await("map[]")
	})
}

func TestLeaderRecipe(t *testing.T) {
	withRegistry(t, func(t *testing.T, net *testnet.Sim, clients []*registry) {
		type term struct {
			ctx   context.Context
			node  int
			token uint64
		}
		terms := make(chan term, 2)
		for i := 1; i <= 2; i++ {
			go campaign(t.Context(), clients[i], fmt.Sprint("host", i), func(ctx context.Context, token uint64) {
				terms <- term{ctx, i, token}
				<-ctx.Done()
			})
		}
		next := func() term {
			net.WaitFor("a leader", func() bool { return len(terms) > 0 })
			leader := <-terms
			if addr, _, err := clients[0].Get(t.Context(), "leader"); addr != fmt.Sprint("host", leader.node) {
				t.Errorf("node %d leads, but the address is %q, %v", leader.node, addr, err)
			}
			return leader
		}
		first := next()
		time.Sleep(30 * time.Second)
		if len(terms) > 0 || first.ctx.Err() != nil {
			t.Fatal("the leader changed without a fault")
		}
		net.Partition([]int{first.node})
		if second := next(); first.ctx.Err() == nil || second.token <= first.token {
			t.Errorf("%+v follows %+v", second, first)
		}
	})
}

// An outage ends the leases of healthy instances. The caller must keep them, and still drop an instance that has crashed.
func TestRegistryRecipeBridgesOutage(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, outage := range []time.Duration{7 * time.Second, 10 * time.Second, time.Minute, 0} { // zero loses the servers' data
		t.Run(outage.String(), func(t *testing.T) {
			withSim(t, 7, func(t *testing.T, net *testnet.Sim) {
				serve := func(i int) {
					must(collections.NewMap[string, string](net.Node(i), "services", collections.ExpectMembers(3)))
				}
				connect := func(i int) *registry { return must(collections.NewMapClient[string, string](net.Node(i), "services")) }
				for i := range 3 {
					serve(i)
					go register(t.Context(), connect(3+i), fmt.Sprint("api/", i), "addr")
					time.Sleep(time.Second)
				}
				time.Sleep(entryLease)
				lists := make(chan string, 100)
				for _, prefix := range []string{"api/", "db/"} {
					go discover(t.Context(), connect(6), prefix, func(live map[string]string) { lists <- fmt.Sprint(prefix, len(live)) })
					time.Sleep(time.Second)
				}
				if outage > 0 {
					net.Isolate(0, 1)
					time.Sleep(outage)
					net.Kill(5)
					net.Heal()
				} else {
					for _, i := range []int{0, 1, 2, 5} {
						net.Kill(i)
					}
					for i := range 3 {
						net.Restart(i)
						serve(i)
					}
				}
				time.Sleep(3 * gracePeriod)
				var got []string
				for len(lists) > 0 {
					got = append(got, <-lists)
				}
				if want := "[api/3 db/0 api/2]"; fmt.Sprint(got) != want {
					t.Errorf("got %v, want %s", got, want)
				}
			})
		})
	}
}
