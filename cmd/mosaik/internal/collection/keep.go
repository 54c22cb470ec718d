package collection

import (
	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
)

// KeeperTag marks the peer entries of storage nodes, which replicate collections without knowing their types.
const KeeperTag = metastore.NodeTag

// Kept is a collection that this process replicates for other programs.
type Kept interface {
	When() *collections.When
	Status() collections.Status
	Close() error
}

// Keep makes the node a voting member of a collection, regardless of the collection's types.
func (k *Kind) Keep(net *mosaik.Network, name string, opts ...collections.Option) (Kept, error) {
	h, err := k.open.Replica(net, name, append([]collections.Option{collections.Voter()}, opts...)...)
	if err != nil {
		return nil, err
	}
	return h, nil
}
