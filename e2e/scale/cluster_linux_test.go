package scale

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

const (
	members  = 3
	mebibyte = 1 << 20
)

// cluster is a network on loopback whose nodes may have stores on disk.
type cluster struct {
	*testnet.Net
	tb     testing.TB
	dir    string // empty if the nodes keep their state in memory
	stores []logstore.Store
}

// startCluster starts three nodes. options, if not nil, returns the options of each node.
func startCluster(tb testing.TB, durable bool, options func() []mosaik.Option) *cluster {
	c := &cluster{tb: tb}
	if durable {
		c.dir = tb.TempDir()
	}
	tb.Cleanup(func() {
		for _, s := range c.stores {
			s.Close()
		}
	})
	c.Net = testnet.Loopback(tb, 0, testnet.Patience(10*time.Minute))
	tb.Cleanup(func() {
		for _, i := range c.Up() {
			c.Kill(i) // faster than thousands of graceful departures
		}
	})
	for range members {
		var opts []mosaik.Option
		if options != nil {
			opts = options()
		}
		c.add(opts...)
	}
	return c
}

// add starts another node.
func (c *cluster) add(opts ...mosaik.Option) *mosaik.Network {
	if c.dir != "" {
		store := must(pebble.Open(c.storeDir(c.Len())))
		c.stores, opts = append(c.stores, store), append(opts, mosaik.WithStorage(store))
	}
	net := c.Add(opts...)
	c.DiscoverAll(c.tb.Context())
	return net
}

func (c *cluster) storeDir(i int) string { return filepath.Join(c.dir, strconv.Itoa(i)) }

// openMap opens a map on the first three nodes, and waits until all of them vote. It returns the handles and the
// leader's handle.
func openMap[K comparable, V any](c *cluster) (all []*collections.Map[K, V], leader *collections.Map[K, V]) {
	for i := range members {
		all = append(all, must(collections.NewMap[K, V](c.Node(i), "m", collections.ExpectMembers(members))))
	}
	c.WaitFor("three voters", func() bool {
		leader = nil
		for _, m := range all {
			g := m.Status().Group
			if !g.Online || g.Voters != members {
				return false
			}
			if g.Leader == g.Self {
				leader = cmp.Or(leader, m)
			}
		}
		return leader != nil
	})
	return all, leader
}

// liveHeap returns the bytes of reachable objects.
func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // the first collection only moves pooled objects aside
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// bytesWritten returns the bytes that the process has written to disks.
func bytesWritten() float64 {
	_, rest, _ := strings.Cut(string(must(os.ReadFile("/proc/self/io"))), "\nwrite_bytes: ")
	return must(strconv.ParseFloat(strings.Fields(rest)[0], 64))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
