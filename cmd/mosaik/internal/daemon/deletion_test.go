package daemon

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// These tests belong to package metastore, whose tests must not import pebble.

var prices = metastore.Key{Kind: "map", Name: "prices"}

// program is the index of the node that follows the three storage nodes.
const program = 3

// memberRemoval is longer than a stopped member on disk remains in its group.
const memberRemoval = 6 * time.Minute

// diskCluster is a simulated network of three storage nodes and a program, all with stores on disk.
type diskCluster struct {
	*testnet.Sim
	t    *testing.T
	meta *metastore.Store // of the first node
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// withDiskCluster runs a test in virtual time, on a cluster that has the run-time collection prices.
func withDiskCluster(t *testing.T, test func(*testing.T, *diskCluster)) {
	tier.Need(t, tier.CI, "it simulates long outages")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stores []mosaik.Option
		for range program + 1 {
			store := must(pebble.Open(t.TempDir()))(t)
			t.Cleanup(func() { store.Close() })
			stores = append(stores, mosaik.WithStorage(store))
		}
		c := &diskCluster{Sim: testnet.Simulated(t, 0, testnet.Patience(2*memberRemoval)), t: t}
		ctx, cancel := context.WithCancel(t.Context())
		var keepers sync.WaitGroup
		defer keepers.Wait()
		defer cancel()
		for i := range program {
			meta := must(metastore.Open(c.Add(stores[i], mosaik.WithTags(metastore.NodeTag)), metastore.Options{Voter: true, Members: 3}))(t)
			keeper := must(metastore.NewKeeper(meta, metastore.KeeperConfig{}))(t)
			keepers.Go(func() { _ = keeper.Run(ctx) }) // It fails when a test stops its node.
			if i == 0 {
				c.meta = meta
			}
		}
		c.Add(stores[program])
		c.DiscoverAll(ctx)
		must(c.meta.Create(ctx, prices, metastore.Config{}))(t)
		test(t, c)
	})
}

func (c *diskCluster) open(node int) *collections.Map[string, any] {
	return must(collections.NewMap[string, any](c.Node(node), prices.Name))(c.t)
}

// removed reports whether the first node has closed the collection.
func (c *diskCluster) removed() bool { return len(c.Node(0).Status().Groups) == 1 }

// A program stops before a deletion, and returns after the collection was created again.
func TestStoppedProgramDoesNotRestoreData(t *testing.T) {
	for name, stoppedFor := range map[string]time.Duration{"still a member": 0, "no longer a member": memberRemoval} {
		t.Run(name, func(t *testing.T) {
			withDiskCluster(t, func(t *testing.T, c *diskCluster) {
				ctx := t.Context()
				must(c.open(program).Put(ctx, "old", true))(t)
				c.Close(program)
				time.Sleep(stoppedFor)
				must(c.meta.Delete(ctx, prices))(t)
				time.Sleep(memberRemoval)
				must(c.meta.Create(ctx, prices, metastore.Config{}))(t)
				stored := c.open(0)
				must(stored.Put(ctx, "new", true))(t)
				c.Restart(program)
				returned := c.open(program)
				c.WaitFor("the program to catch up", func() bool { return returned.Has("new") })
				if returned.Has("old") || stored.Has("old") {
					t.Error("the deleted entry has returned")
				}
			})
		})
	}
}

func TestForgetPrograms(t *testing.T) {
	withDiskCluster(t, func(t *testing.T, c *diskCluster) {
		ctx := t.Context()
		must(c.open(program).Put(ctx, "old", true))(t)
		c.Close(program)
		must(c.meta.Delete(ctx, prices))(t)
		time.Sleep(memberRemoval)
		if c.removed() || !must(c.meta.ForgetPrograms(ctx, prices))(t) {
			t.Error("the nodes have not kept the collection for the program")
		}
		c.WaitFor("the removal", c.removed)
	})
}

// A storage node that is down is not taken for a program.
func TestStoppedNodeDelaysRemoval(t *testing.T) {
	withDiskCluster(t, func(t *testing.T, c *diskCluster) {
		c.Close(2)
		time.Sleep(memberRemoval)
		must(c.meta.Delete(t.Context(), prices))(t)
		c.WaitFor("the removal", c.removed)
	})
}
