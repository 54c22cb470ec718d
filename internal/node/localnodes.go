package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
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

// LocalNodes queries the nodes in the same-host registry. It fails if none responds, and the network secret is the cause
// for one of them.
func (n *Node) LocalNodes(ctx context.Context, statusOf func(context.Context, id.PeerID) (status.Node, error)) (nodes []LocalNode, err error) {
	queried := make(map[id.PeerID]bool)
	responded := false
	var secretErr error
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
			switch cause := secretProblem(err); {
			case err == nil:
				responded = true
			case cause != nil:
				secretErr = fmt.Errorf("cannot connect to node %s: %w", f.Addr.ID.Short(), cause)
				err = secretErr
			default:
				err = fmt.Errorf("node %s does not respond: %w", f.Addr.ID.Short(), err)
			}
			nodes = append(nodes, LocalNode{f.Addr.ID, st.Groups, err})
		}
	}
	switch {
	case responded:
	case secretErr != nil:
		return nil, secretErr
	case len(n.Disc.Status().Strangers) > 0:
		return nil, errOtherSecret
	}
	return nodes, nil
}

// secretProblem returns the cause and its remedy if a connection has failed because of the network secret, and nil otherwise.
func secretProblem(err error) error {
	if cause, ok := errors.AsType[*transport.SecretError](err); ok {
		return cause
	}
	if link.CodeOf(err) == link.CodeBadProof {
		return errOtherSecret
	}
	return nil
}
