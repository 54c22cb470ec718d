package mosaik_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/dhttest"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// startDHT starts a DHT of 20 nodes.
func startDHT(t *testing.T) *dhttest.DHT {
	t.Helper()
	ostest.NeedLoopbackSources(t)
	d, err := dhttest.New(20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return d
}

// viaDHT makes d the only discovery source of a node.
func viaDHT(d *dhttest.DHT, network string) mosaik.Option {
	return func(c *node.Config) error {
		c.Registry = false
		c.Sources = []agent.Source{dht.New(dht.Config{Network: id.Of(network), Secret: c.Secret, Routers: d.Routers(), Logger: c.Logger})}
		return nil
	}
}

// Nodes that know only the network name all find each other. On an idle host, which only the long tier assumes, this
// takes at most 10 s.
func TestNodesFindEachOtherThroughDHT(t *testing.T) {
	sizes := tier.Pick([]int{2}, []int{2, 5, 15}, []int{2, 3, 5, 10, 15, 35})
	within := tier.Pick(time.Minute, time.Minute, 10*time.Second)
	for _, n := range sizes {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			d := startDHT(t)
			network := fmt.Sprintf("%s %d", t.Name(), time.Now().UnixNano())
			start := time.Now()
			var nodes []*mosaik.Network
			for range n {
				net, err := mosaik.New(t.Context(), network, viaDHT(d, network))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { net.Close() })
				nodes = append(nodes, net)
			}
			for i, net := range nodes {
				for net.Discovery().Catalog().Len() < n-1 {
					if time.Since(start) > within {
						t.Fatalf("after %v node %d sees %d of %d others: %v", within, i, net.Discovery().Catalog().Len(), n-1, net.Discovery().Status())
					}
					time.Sleep(10 * time.Millisecond)
				}
			}
			t.Logf("%d nodes see each other after %v and %d queries", n, time.Since(start), d.Queries())
		})
	}
}
