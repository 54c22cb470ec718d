package mosaik

import (
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/mdns"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// sources returns the discovery sources that the node's reach enables, in addition to the same-host registry. A node
// with reach Host has none and sends nothing to other hosts.
func sources(c *node.Config) (out []agent.Source) {
	if c.Reach >= transport.ReachLAN && !c.WithoutMDNS {
		out = append(out, mdns.New(c.Network, append([]string{c.Secret}, c.FormerSecrets...)...))
	}
	if c.Reach == transport.ReachInternet && !c.WithoutDHT {
		out = append(out, dht.New(dht.Config{
			Network: c.Network,
			Secret:  c.Secret,
			Former:  c.FormerSecrets,
			Routers: c.DHTRouters,
			Logger:  c.Logger,
		}))
	}
	return out
}
