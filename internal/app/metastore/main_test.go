package metastore

import (
	"context"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

// cluster is a simulated network whose first nodes are storage nodes that keep their state in memory.
type cluster struct {
	*testnet.Sim
	t       *testing.T
	stores  map[int]*Store
	keepers map[int]*Keeper
	ctx     context.Context
	running sync.WaitGroup
}

// simulate runs a test in virtual time, on a network without nodes.
func simulate(t *testing.T, test func(*testing.T, *cluster), opts ...testnet.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		c := &cluster{Sim: testnet.Simulated(t, 0, append(opts, testnet.Patience(10*time.Minute))...), t: t, stores: map[int]*Store{}, keepers: map[int]*Keeper{}, ctx: ctx}
		defer c.running.Wait()
		defer cancel()
		test(t, c)
	})
}

// addNodes adds n storage nodes that expect three members.
func (c *cluster) addNodes(n int, access ...collections.Option) {
	for range n {
		c.Add(mosaik.WithTags(NodeTag))
		c.keep(c.Len()-1, Options{Voter: true, Members: 3, Access: access})
	}
	c.DiscoverAll(c.ctx)
}

// keep starts the keeper of a node.
func (c *cluster) keep(i int, opts Options, flagged ...Key) {
	c.stores[i] = must(Open(c.Node(i), opts))(c.t)
	keeper := must(NewKeeper(c.stores[i], KeeperConfig{Flagged: flagged}))(c.t)
	c.keepers[i] = keeper
	c.running.Go(func() {
		if err := keeper.Run(c.ctx); err != nil {
			c.t.Errorf("keeper %d: %v", i, err)
		}
	})
}

// addProgram adds a node that is not a storage node.
func (c *cluster) addProgram() *mosaik.Network {
	net := c.Add()
	c.DiscoverAll(c.ctx)
	return net
}

// groups returns the names of the groups that a node has open.
func (c *cluster) groups(i int) (names []string) {
	for _, g := range c.Node(i).Status().Groups {
		names = append(names, g.Name)
	}
	return names
}

// use opens a map on a node for the duration of do, which sees all earlier writes.
func (c *cluster) use(i int, name string, do func(*collections.Map[string, any])) {
	c.t.Helper()
	m := must(collections.NewMap[string, any](c.Node(i), name))(c.t)
	defer m.Close()
	c.WaitUntil("a strong read", func() error { return m.Strong(c.ctx) })
	do(m)
}

func (c *cluster) put(i int, name, key string) {
	c.t.Helper()
	c.use(i, name, func(m *collections.Map[string, any]) { must(m.Put(c.ctx, key, true))(c.t) })
}

// wantOnly checks that a map has exactly one key on the given nodes.
func (c *cluster) wantOnly(name, key string, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.use(i, name, func(m *collections.Map[string, any]) {
			if !m.Has(key) || m.Len() != 1 {
				c.t.Errorf("node %d has %d entries, want only %q", i, m.Len(), key)
			}
		})
	}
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
