package fleettest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// lastingFaults holds the faults of the pod outside the quorum.
var lastingFaults = []struct {
	name  string
	apply func(f *fleet, sick *pod, quorum []*pod)
}{
	{"blackout", func(f *fleet, _ *pod, quorum []*pod) { stop(f.pods...); f.start(quorum...) }},
	{"hung calls", func(_ *fleet, sick *pod, _ []*pod) { sick.disk.hungCalls.Store(true) }},
	{"hung syncs", func(_ *fleet, sick *pod, _ []*pod) { sick.disk.hungSyncs.Store(true) }},
	{"slow syncs", func(_ *fleet, sick *pod, _ []*pod) { sick.disk.sync.Store(int64(20 * time.Second)) }},
	{"dead", func(_ *fleet, sick *pod, _ []*pod) { stop(sick) }},
	{"deaf", func(f *fleet, sick *pod, quorum []*pod) {
		f.fabric.Block(quorum[0].id(), sick.id())
		f.fabric.Block(quorum[1].id(), sick.id())
	}},
	{"hung syncs and one link", func(f *fleet, sick *pod, quorum []*pod) {
		sick.disk.hungSyncs.Store(true)
		f.fabric.Block(quorum[0].id(), sick.id())
		f.fabric.Block(sick.id(), quorum[0].id())
	}},
}

// TestLiveness is the simulator's liveness mode for whole nodes. One of three pods has a fault that never ends, and the other
// two may have slow disks. They must serve a client's writes and watches, and create a collection.
func TestLiveness(t *testing.T) {
	for seed := range tier.Pick(2, 21, 280) {
		fault := lastingFaults[seed%len(lastingFaults)]
		t.Run(fmt.Sprint(seed, " ", fault.name), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				rng := rand.New(rand.NewPCG(uint64(seed), 0))
				pods := f.add(3)
				for _, p := range pods {
					p.disk = new(diskFaults)
				}
				f.start(pods...)
				f.ready(pods...)
				pods[0].create("carts")
				f.awaitVoters(pods)
				program := f.addProgram("/memory/50")
				open := func(name string) *probe {
					return f.newProbe(must(collections.NewMapClient[string, any](program, name))(f.T))
				}
				probes := []*probe{open("stock"), open("carts")}
				f.progress(10*time.Second, probes)
				if replaced := pods[rng.IntN(3)]; rng.IntN(2) == 0 {
					wipe(replaced)
					f.start(replaced)
					f.awaitVoters(pods)
				}
				time.Sleep(time.Duration(rng.IntN(2)) * 5 * time.Second) // the groups become quiescent

				rng.Shuffle(3, func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
				sick, quorum := pods[0], pods[1:]
				fault.apply(f, sick, quorum)
				for _, p := range quorum[rng.IntN(3):] {
					p.disk.sync.Store(int64(time.Second))
				}
				for range 4 {
					f.progress(30*time.Second, probes)
					time.Sleep(4 * time.Second)
				}
				if sick.net != nil && sick.whyNotReady() == nil {
					f.Error("the pod with the fault is ready")
				}
				ctx, cancel := context.WithTimeout(f.Context(), 90*time.Second)
				defer cancel()
				must(quorum[1].meta.Create(ctx, metastore.Key{Kind: "map", Name: "orders"}, metastore.Config{}))(f.T)
				f.progress(30*time.Second, append(probes, open("orders")))
			})
		})
	}
}

// awaitVoters waits until the pods are the voters of all groups.
func (f *fleet) awaitVoters(pods []*pod) {
	f.Helper()
	for _, name := range []string{"stock", "carts", metastore.MapName} {
		f.wait("the voters of "+name, func() bool {
			return !slices.ContainsFunc(pods, func(p *pod) bool {
				g := p.group(name)
				return g.Voters != len(pods) || (g.Role != "leader" && g.Role != "follower")
			})
		})
	}
}

// probe writes to a map, and watches it.
type probe struct {
	client *collections.MapClient[string, any]
	writes int
	seen   chan string
}

func (f *fleet) newProbe(client *collections.MapClient[string, any]) *probe {
	p := &probe{client: client, seen: make(chan string, 1000)}
	go func() {
		for e := range client.Watch(f.Context(), 0) {
			p.seen <- e.Key
		}
	}()
	return p
}

// progress requires that each probe writes a new key and receives it from its watch.
func (f *fleet) progress(limit time.Duration, probes []*probe) {
	f.Helper()
	for i, p := range probes {
		ctx, cancel := context.WithTimeout(f.Context(), limit)
		defer cancel()
		p.writes++
		key := fmt.Sprint(p.writes)
		for {
			_, err := p.client.Put(ctx, key, true)
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				f.Fatalf("write %s of probe %d: %v", key, i, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		for seen := ""; seen != key; {
			select {
			case seen = <-p.seen:
			case <-ctx.Done():
				f.Fatalf("the watch of probe %d has not received write %s", i, key)
			}
		}
	}
}
