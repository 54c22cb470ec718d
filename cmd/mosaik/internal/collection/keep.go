package collection

import (
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// KeeperTag is on the entries of nodes that keep collections without knowing their types.
const KeeperTag = "mosaik-node"

// Kept is a collection that this process keeps for others.
type Kept interface {
	When() *collections.When
	Status() collections.Status
	Close() error
}

// Keep makes a node a member of a collection, whatever types it has.
func (k *Kind) Keep(net *mosaik.Network, name string, opts ...collections.Option) (Kept, error) {
	h, err := k.open(net, name, append([]collections.Option{collections.Voter()}, opts...)...)
	if err != nil {
		return nil, err
	}
	return h, nil
}

// typed returns a handle to a collection that has types, or to one that is empty and is only read. A program with Go
// types declares them as soon as it is online. Where only keepers are, which have none, a write makes it a collection of
// text.
func (k *Kind) typed(ctx context.Context, net *mosaik.Network, c Config, h handle, writes bool) (handle, error) {
	wait := c.Wait
	if onlyKept(net, h.Status()) {
		wait = 0
		if err := h.Strong(ctx); err != nil { // what others have declared meanwhile
			return h, err
		}
	}
	switch {
	case described(ctx, h, wait) || wait == 0 && !writes:
		return h, nil
	case ctx.Err() != nil:
		return h, context.Cause(ctx)
	case !writes:
		return h, fmt.Errorf("the %s %q is there, but no program has said yet what it has", k.Name, c.Name)
	}
	h.Close() // a node has handles of one type only
	h, err := k.openText(net, c.Name, append([]collections.Option{collections.Observer()}, c.Access...)...)
	if err != nil {
		return h, err
	}
	ok := described(ctx, h, c.Wait)
	h.Close()
	if h, err = k.open(net, c.Name, c.Access...); err != nil {
		return h, err
	}
	if !ok || !described(ctx, h, c.Wait) {
		if ctx.Err() != nil {
			return h, context.Cause(ctx)
		}
		return h, fmt.Errorf("the %s %q has no types yet, and text could not be declared: %s", k.Name, c.Name, h.Status().Reason)
	}
	return h, online(ctx, h, c.Wait)
}

// onlyKept reports whether all other members of a collection are keepers.
func onlyKept(net *mosaik.Network, s collections.Status) bool {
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

// described waits until the collection has its types. It reports false if they do not come in time.
func described(ctx context.Context, h handle, wait time.Duration) bool {
	for end := time.Now().Add(wait); h.Status().Values == nil; {
		if !time.Now().Before(end) {
			return false
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return false
		}
	}
	return true
}
