package discovery

import (
	"slices"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Seeds implements [agent.Agent].
func (na nodeAgent) Seeds() (out agent.Seeds) {
	// Gossip can identify a host that this node cannot reach. That only settles the question if the host is in no group.
	catalog := na.Catalog()
	reached := func(p PeerID) bool {
		entry, known := catalog.Get(p)
		return p == na.self || na.host.Connected(p) || (known && len(entry.Groups()) == 0)
	}
	ns := na.neighbors
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, a := range ns.addresses.All() {
		out.Configured = true
		silent, pooled := a.SilentHosts(reached)
		switch {
		case !pooled:
			out.Silent += silent
		case silent > out.Pooled:
			out.Pool, out.Pooled = a.Raw, silent
		}
		for _, t := range a.Targets {
			if !t.Peer.IsZero() && t.Peer != na.self {
				out.Peers = append(out.Peers, t.Peer)
			}
		}
	}
	for _, k := range ns.contacts.All() {
		if k.Reason() != overlay.Bootstrap.String() {
			continue
		}
		out.Configured, out.Peers = true, append(out.Peers, k.Addr.ID)
		if k.LastResponse.IsZero() && !reached(k.Addr.ID) {
			out.Silent++
		}
	}
	out.Listed, out.Incomplete = na.listedPeers(ns.addresses.All())
	return out
}

// listedPeers returns [agent.Seeds.Listed] and [agent.Seeds.Incomplete].
func (d *Discovery) listedPeers(addresses []overlay.Address) (others []agent.ListedPeer, incomplete string) {
	var all []agent.ListedPeer
	for _, a := range addresses {
		peer, single := a.SinglePeer()
		if !single || transport.IsService(a.Raw) {
			return nil, "its peer " + a.Raw + " is a name for several hosts"
		}
		all = append(all, agent.ListedPeer{Name: a.Raw, ID: peer})
	}
	for _, a := range d.env.Bootstrap {
		all = append(all, agent.ListedPeer{Name: d.Describe(a.ID), ID: a.ID})
	}
	mayBeSelf := func(p agent.ListedPeer) bool { return p.ID == d.self || p.ID.IsZero() }
	others = slices.DeleteFunc(slices.Clone(all), func(p agent.ListedPeer) bool { return p.ID == d.self })
	switch {
	case len(all) == 0:
		return nil, "no list of peers"
	case len(all) == 1 || len(others) == 0:
		return nil, "its list of peers has only one host"
	case !slices.ContainsFunc(all, mayBeSelf):
		return nil, "its list of peers does not include this node"
	}
	return others, ""
}

// RefreshSeeds implements [agent.Agent].
func (na nodeAgent) RefreshSeeds() {
	ns := na.neighbors
	ns.mu.Lock()
	changed := ns.addresses.Refresh()
	ns.mu.Unlock()
	if changed {
		ns.wake()
	}
}
