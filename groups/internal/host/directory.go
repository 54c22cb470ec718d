package host

import (
	"iter"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/id"
)

// directory adapts the node's catalog to bond.Directory. Only the loop of the mesh uses it.
type directory struct {
	*discovery.Discovery
	catalog discovery.Catalog                 // as of the last Update
	entries map[id.PeerID]discovery.PeerEntry // the entries in catalog, including lost peers and this node
}

var _ bond.Directory = (*directory)(nil)

// Update implements bond.Directory.
func (d *directory) Update() (groups []id.ID, peers []id.PeerID) {
	previous := d.entries
	d.catalog, d.entries = d.Catalog(), make(map[id.PeerID]discovery.PeerEntry, len(previous))
	for _, all := range []iter.Seq[discovery.PeerInfo]{d.catalog.All(), d.catalog.Lost()} {
		for p := range all {
			old := previous[p.ID()]
			d.entries[p.ID()] = p.PeerEntry
			delete(previous, p.ID())
			if old != p.PeerEntry {
				groups, peers = appendDifference(groups, old.Groups(), p.Groups()), append(peers, p.ID())
			}
		}
	}
	for peer, gone := range previous {
		groups, peers = append(groups, gone.Groups()...), append(peers, peer)
	}
	return groups, peers
}

// appendDifference appends the IDs that are in exactly one of two ascending lists.
func appendDifference(dst, a, b []id.ID) []id.ID {
	for len(a) > 0 && len(b) > 0 {
		switch order := a[0].Compare(b[0]); {
		case order < 0:
			dst, a = append(dst, a[0]), a[1:]
		case order > 0:
			dst, b = append(dst, b[0]), b[1:]
		default:
			a, b = a[1:], b[1:]
		}
	}
	return append(append(dst, a...), b...)
}

// Members implements bond.Directory.
func (d *directory) Members(group id.ID) iter.Seq[discovery.PeerInfo] {
	return d.catalog.InGroup(group)
}

// Local implements bond.Directory.
func (d *directory) Local() discovery.PeerInfo { return d.catalog.Local() }
