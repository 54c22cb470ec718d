package collection

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

// KeeperTag marks the peer entries of storage nodes, which replicate collections without knowing their types.
const KeeperTag = "mosaik-node"

// Kept is a collection that this process replicates for other programs.
type Kept interface {
	When() *collections.When
	Status() collections.Status
	Close() error
}

// Keep makes the node a voting member of a collection, regardless of the collection's types.
func (k *Kind) Keep(net *mosaik.Network, name string, opts ...collections.Option) (Kept, error) {
	h, err := k.open(net, name, append([]collections.Option{collections.Voter()}, opts...)...)
	if err != nil {
		return nil, err
	}
	return h, nil
}

// ensureTypes waits until the collection has types, and returns the handle to use instead of h, which it may close. A
// Go program declares its types as soon as it is online. If all members are storage nodes, no program will do so: a
// read then sees an empty collection, and a write declares strings as the types.
func (k *Kind) ensureTypes(ctx context.Context, net *mosaik.Network, c Config, h handle, writes bool) (handle, error) {
	wait := c.Wait
	if onlyStorageNodes(net, h.Status()) {
		wait = 0
		if err := h.Strong(ctx); err != nil { // Catch up on recent declarations.
			return h, err
		}
	}
	switch {
	case jsoncollection.AwaitTypes(ctx, h, wait) || wait == 0 && !writes:
		return h, nil
	case ctx.Err() != nil:
		return h, context.Cause(ctx)
	case !writes:
		return h, fmt.Errorf("the %s %q exists, but no program has declared its types yet", k.Name, c.Name)
	}
	h.Close() // Close the JSON handle before opening the typed handle.
	h, err := jsoncollection.Typed[string](k.Name)(net, c.Name, append([]collections.Option{collections.Observer()}, c.Access...)...)
	if err != nil {
		return h, err
	}
	ok := jsoncollection.AwaitTypes(ctx, h, c.Wait)
	h.Close()
	if h, err = k.open(net, c.Name, c.Access...); err != nil {
		return h, err
	}
	if !ok || !jsoncollection.AwaitTypes(ctx, h, c.Wait) {
		if ctx.Err() != nil {
			return h, context.Cause(ctx)
		}
		return h, fmt.Errorf("the %s %q has no types yet, and declaring string types failed: %s", k.Name, c.Name, h.Status().Reason)
	}
	return h, awaitOnline(ctx, h, c.Wait)
}

// onlyStorageNodes reports whether the network has a storage node and all other members of the collection are storage
// nodes.
func onlyStorageNodes(net *mosaik.Network, s collections.Status) bool {
	keepers := make(map[mosaik.PeerID]bool)
	for p := range net.Discovery().Catalog().Tagged(KeeperTag) {
		keepers[p.ID()] = true
	}
	for _, m := range s.Group.Members {
		if m.Peer != net.ID() && !keepers[m.Peer] {
			return false
		}
	}
	return len(keepers) > 0
}
