package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/status"
)

// LocalNode is another node of this user on this host.
type LocalNode struct {
	ID     id.PeerID
	Groups []status.Group
	Err    error // why the node does not respond; nil if it does
}

var errOtherSecret = errors.New("this user's nodes on this host reject the network secret: set $MOSAIK_SECRET to the secret " +
	"of the service, or unset it if the service has none")

// LocalNodes queries the nodes in the same-host registry. It fails if none responds and one has another network secret.
func (n *Node) LocalNodes(ctx context.Context, statusOf func(context.Context, id.PeerID) (status.Node, error)) (nodes []LocalNode, err error) {
	queried := make(map[id.PeerID]bool)
	responded, otherSecret := false, false
	for _, dir := range local.Dirs() {
		r, err := local.Open(dir, n.Network, n.ID())
		if err != nil {
			return nil, err
		}
		found, err := r.List()
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			if queried[f.Addr.ID] {
				continue
			}
			queried[f.Addr.ID] = true
			err := n.Host.Connect(ctx, f.Addr)
			var st status.Node
			if err == nil {
				st, err = statusOf(ctx, f.Addr.ID)
			}
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			responded, otherSecret = responded || err == nil, otherSecret || link.CodeOf(err) == link.CodeBadProof
			if err != nil {
				err = fmt.Errorf("node %s does not respond: %w", f.Addr.ID.Short(), err)
			}
			nodes = append(nodes, LocalNode{f.Addr.ID, st.Groups, err})
		}
	}
	if !responded && (otherSecret || len(n.Disc.Status().Strangers) > 0) {
		return nil, errOtherSecret
	}
	return nodes, nil
}
