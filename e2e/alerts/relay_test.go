package alerts

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/node"
)

// relayFaults opens as many circuits to one node as its relay allows.
func relayFaults(w *testEnv) []fault {
	// Only the transport gets the reach Internet, so that the nodes use neither the DHT nor Multicast DNS.
	relaying := func(c *node.Config) error {
		newHost := c.NewHost
		c.NewHost = func(cfg transport.Config) (transport.Host, error) {
			cfg.Reach, cfg.WithoutPortMapping = transport.ReachInternet, true
			return newHost(cfg)
		}
		return nil
	}
	s := w.service("relay", 1, relaying)
	target := node.Of(s.Add(relaying)).Host
	dialer := node.Of(s.Add()).Host
	s.DiscoverAll(w.ctx)
	return []fault{{
		alerts: []string{"MosaikRelayNearLimit relay0"},
		inject: func() {
			s.WaitFor("a reservation", func() bool {
				c, err := target.Open(w.ctx, s.Node(0).ID(), relay.ServerProtocol)
				if err == nil {
					_, err = relay.Reserve(w.ctx, c)
				}
				return err == nil
			})
			target.Handle(relay.CarrierProtocol, func(c transport.Stream) {
				defer c.Close()
				io.Copy(c, c)
			})
			for range relay.DefaultLimits.CircuitsPerPeer {
				c, err := dialer.Open(w.ctx, s.Node(0).ID(), relay.ServerProtocol)
				if err == nil {
					err = relay.RequestCircuit(c, target.ID())
				}
				if err != nil {
					w.Fatal(err)
				}
				w.repeat(20*time.Second, func(context.Context) { c.Write([]byte{0}) }) // The relay closes silent circuits.
			}
		},
	}}
}
