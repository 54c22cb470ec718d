package bond

import (
	"iter"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
)

// Directory is the mesh's view of the node's catalog.
type Directory interface {
	// Members returns the other peers whose entries list the group.
	Members(group id.ID) iter.Seq[discovery.PeerInfo]

	// Local returns this node's peer entry.
	Local() discovery.PeerInfo

	// Watch returns a channel that is signaled after each change of the catalog, including this node's entry, until
	// stop is called.
	Watch() (changed <-chan struct{}, stop func())
}
