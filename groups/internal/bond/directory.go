package bond

import (
	"iter"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
)

// Directory is the mesh's view of the node's catalog.
type Directory interface {
	// Update makes the following methods reflect the current catalog. It returns the groups that a node has started or
	// stopped to list since the last call, and the nodes whose entries have changed.
	Update() (groups []id.ID, peers []id.PeerID)

	// Members returns the other peers whose entries list the group.
	Members(group id.ID) iter.Seq[discovery.PeerInfo]

	// Local returns this node's peer entry.
	Local() discovery.PeerInfo

	// Watch returns a channel that is signaled after each change of the catalog, including this node's entry, until
	// stop is called.
	Watch() (changed <-chan struct{}, stop func())
}
