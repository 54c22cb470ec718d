package discovery

import (
	"cmp"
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
	listed, includesSelf, pool := 0, false, ""
	add := func(s agent.Seed) {
		listed++
		includesSelf = includesSelf || s.ID == na.self || s.ID.IsZero()
		// One host may be listed twice, such as by name and by address.
		isSame := func(o agent.Seed) bool { return o.ID == s.ID && (!s.ID.IsZero() || o.Address == s.Address) }
		if s.ID != na.self && !slices.ContainsFunc(out.Hosts, isSame) {
			out.Hosts = append(out.Hosts, s)
		}
	}
	ns := na.neighbors
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, a := range ns.addresses.All() {
		hosts := a.Hosts()
		if transport.IsService(a.Raw) || leadsToSeveralNodes(hosts) {
			pool = a.Raw
		}
		for _, t := range hosts {
			s := agent.Seed{Name: a.Raw, Address: a.Raw, ID: cmp.Or(t.Rejected, t.Peer), Silent: t.Checked.IsZero() && !reached(t.Peer)}
			if len(t.Addrs) > 0 {
				s.Address = t.Addrs[0]
			}
			if len(hosts) > 1 {
				s.Name += " at " + s.Address
			}
			add(s)
		}
	}
	for _, k := range ns.contacts.All() {
		if k.Reason() == overlay.Bootstrap.String() {
			add(agent.Seed{Name: na.Describe(k.Addr.ID), ID: k.Addr.ID, Silent: k.LastResponse.IsZero() && !reached(k.Addr.ID)})
		}
	}
	for _, a := range na.env.Bootstrap {
		if a.ID == na.self { // the node is not its own contact
			add(agent.Seed{ID: a.ID})
		}
	}
	out.Configured = listed > 0
	switch {
	case pool != "":
		out.Incomplete = "its peer " + pool + " is a name for several hosts"
	case listed == 0:
		out.Incomplete = "no list of peers"
	case listed == 1 || len(out.Hosts) == 0:
		out.Incomplete = "its list of peers has only one host"
	case !includesSelf:
		out.Incomplete = "its list of peers does not include this node"
	}
	return out
}

// leadsToSeveralNodes reports whether different nodes have responded at the hosts of one address.
func leadsToSeveralNodes(hosts []overlay.Target) bool {
	identified := slices.DeleteFunc(slices.Clone(hosts), func(t overlay.Target) bool { return t.Peer.IsZero() })
	return slices.ContainsFunc(identified, func(t overlay.Target) bool { return t.Peer != identified[0].Peer })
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
