package metastore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/testnet"
)

// A node whose first connection takes longer than discoveryTimeout does not assume that there are no storage nodes.
func TestSlowFirstConnection(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		must(c.stores[0].Create(c.ctx, Key{"map", "m"}, Config{}))(t)
		s := must(Open(c.Add(mosaik.WithPeers(c.Node(0).Addr().String())), Options{}))(t)
		s.started = s.started.Add(-discoveryTimeout) // A simulated handshake has fewer round trips than a real one.
		if all := must(s.List(c.ctx))(t); len(all) != 1 {
			t.Errorf("List returned %v, want one map", all)
		}
	}, testnet.Links(testnet.Link{Delay: 400 * time.Millisecond}))
}

// Requests call Lookup without a deadline, so it must not wait for a new replica that is catching up.
func TestLookupNeverWaits(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		key := Key{"map", "m"}
		must(c.stores[0].Create(c.ctx, key, Config{}))(t)
		for i := range 6 { // The replica gets its first entries long before the last.
			must(c.stores[0].view.Load().records.Put(c.ctx, fmt.Sprint(i, strings.Repeat("padding", 50_000)), record{}))(t)
		}
		c.SetLinks(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})
		s := must(Open(c.Add(mosaik.WithPeers(c.Node(0).Addr().String())), Options{}))(t)
		go s.List(c.ctx) // opens the replica
		for exists := false; !exists && c.ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			start := time.Now()
			exists, _ = s.Lookup(key)
			if time.Since(start) > 0 {
				t.Fatalf("Lookup took %v", time.Since(start))
			}
		}
	})
}
