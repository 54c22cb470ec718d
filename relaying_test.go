package mosaik_test

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	inner "github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// relayingTransport gives only the transport the reach Internet, so that a node relays on loopback and does not use the
// DHT or mDNS.
func relayingTransport(c *inner.Config) error {
	newHost := c.NewHost
	c.NewHost = func(cfg transport.Config) (transport.Host, error) {
		cfg.Reach, cfg.WithoutPortMapping = transport.ReachInternet, true
		return newHost(cfg)
	}
	return nil
}

// A node that peers cannot dial gets a relay reservation from a default node, but not from a node with WithoutRelaying.
func TestWithoutRelaying(t *testing.T) {
	t.Parallel()
	const network = "without relaying"
	nonRelay := openUnregistered(t, network, relayingTransport, mosaik.WithListen("127.0.0.1:0"), mosaik.WithoutRelaying())
	relay := openUnregistered(t, network, relayingTransport, mosaik.WithListen("127.0.0.1:0"))
	// This node's packets come from 127.0.0.1, where it does not listen.
	hidden := openUnregistered(t, network, relayingTransport, mosaik.WithListen(ostest.OtherLoopback()+"/tcp/0"))
	reachability := func(n *mosaik.Network) transport.Reachability { return inner.Of(n).Host.Reachability() }
	dial := func(n *mosaik.Network) {
		t.Helper()
		waitFor(t, time.Minute, "a connection", func() bool { return hidden.Discovery().Dial(t.Context(), n.Addr()) == nil })
	}
	dial(nonRelay)
	waitFor(t, time.Minute, "both nodes know whether they can be dialed", func() bool {
		return reachability(nonRelay).Open && reachability(hidden).Known && !reachability(hidden).Open
	})
	dial(relay)
	waitFor(t, time.Minute, "a relay", func() bool { return slices.Contains(reachability(hidden).Relays, relay.ID()) })
	if relays := reachability(hidden).Relays; len(relays) != 1 || reachability(nonRelay).Relayed != 0 {
		t.Errorf("the relays are %v, want only %v", relays, relay.ID())
	}
}
