package discovery

import (
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/net/agent"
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
	return out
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
