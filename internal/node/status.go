package node

import (
	"cmp"
	"runtime/debug"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Status describes the node, its peers and its services.
func (n *Node) Status() status.Node { return n.describe(true) }

// SetHTTP sets the URL that the status reports as [status.Node.HTTP].
func (n *Node) SetHTTP(url string) { n.httpURL.Store(&url) }

// describe builds the status. If allPeers is false, it lists only the peers that this node cannot reach.
func (n *Node) describe(allPeers bool) status.Node {
	disc, catalog := n.Disc.Status(), n.Disc.Catalog()
	me := catalog.Local()
	out := status.Node{
		ID: n.ID(), Name: n.Name, Zone: n.Zone, Network: n.Network, Version: moduleVersion(), Started: me.StartedAt(),
		Addrs: append([]string{}, disc.Self.Addrs...), Known: disc.Peers,
		Peers: []status.Peer{}, Groups: []status.Group{}, Streams: []status.Stream{}, Functions: []status.Function{},
		Notes: disc.Notes(), NoteCodes: disc.NoteCodes(),
		Reach: disc.Reach, Connections: make([]status.Connection, 0, len(disc.Connections)),
	}
	if url := n.httpURL.Load(); url != nil {
		out.HTTP = *url
	}
	out.At = time.Now()
	if n.Clock != nil {
		out.At = n.Clock()
	}
	conns := make(map[id.PeerID]discovery.ConnectionStatus)
	for _, c := range disc.Connections {
		conns[c.Peer] = c
		link := status.Connection{Peer: c.Peer, Transport: c.Transport, Relay: c.Relay, Since: c.Since}
		if p, ok := catalog.Get(c.Peer); ok {
			link.RTT = roundTrip(p)
		}
		out.Connections = append(out.Connections, link)
	}
	if allPeers {
		for p := range catalog.Peers() {
			out.Peers = append(out.Peers, describePeer(p, conns[p.ID()]))
		}
	}
	for p := range catalog.Lost() {
		out.Peers = append(out.Peers, describePeer(p, conns[p.ID()]))
	}
	n.mu.Lock()
	services := n.services // append-only, so it can be read without the lock
	n.mu.Unlock()
	for _, a := range services {
		a.service.Describe(&out)
	}
	return out
}

func describePeer(p discovery.PeerInfo, conn discovery.ConnectionStatus) status.Peer {
	out := status.Peer{
		ID: p.ID(), Name: p.Name(), Addrs: append([]string{}, p.Addr().Addrs...), Tags: []string{},
		Started: p.StartedAt(), Seen: p.SeenAt(), Transport: conn.Transport, Relay: conn.Relay,
	}
	for _, t := range p.Tags() {
		out.Tags = append(out.Tags, cmp.Or(p.NameOf(t), t.String()))
	}
	out.RTT = roundTrip(p)
	if at, lost := p.LostSince(); lost {
		out.Lost = at
	}
	return out
}

// roundTrip returns the round-trip time to a peer in milliseconds, zero if it was not measured.
func roundTrip(p discovery.PeerInfo) float64 {
	rtt, ok := p.RTT()
	if !ok {
		return 0
	}
	return float64(rtt.Round(time.Microsecond)) / float64(time.Millisecond)
}

// moduleVersion returns the version of this module that the program was built with.
func moduleVersion() string {
	const path = "github.com/mosaik-go/mosaik"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append(info.Deps, &info.Main) {
			if m.Path == path && m.Version != "" {
				return m.Version
			}
		}
	}
	return "(devel)"
}
