package metastore

import (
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
