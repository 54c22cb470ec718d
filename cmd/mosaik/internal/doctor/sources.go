package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/discovery"
)

// ways is what the checks of the LAN and the DHT have found. A field is nil if the node does not use that way.
type ways struct {
	lan *lanCheck
	dht *dhtCheck
}

// checkWays checks how nodes find each other by the network's name alone, besides the registry of this host.
func (p *patient) checkWays(ctx context.Context) (out ways) {
	var wait sync.WaitGroup
	for _, w := range p.net.Discovery().Status().Ways {
		switch w.Name {
		case "lan":
			wait.Go(func() { out.lan = p.checkLAN(ctx) })
		case "dht":
			wait.Go(func() { out.dht = p.checkDHT(ctx) })
		}
	}
	wait.Wait()
	return out
}

// wayResults judges the ways. remote says that a node on another host has responded.
func (p *patient) wayResults(w ways, remote bool) (out []Result) {
	if w.lan != nil {
		given := slices.ContainsFunc(p.net.Discovery().Status().Contacts, func(c discovery.ContactStatus) bool { return c.Known && c.Address != "" })
		out = w.lan.results(given, w.dht != nil && remote)
	}
	if w.dht != nil {
		out = append(out, w.dht.results(remote)...)
	}
	return out
}
