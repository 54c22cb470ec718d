package node

import (
	"context"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolTime is the protocol for asking a node to advance the time of a group. The request is a [groupRequest] in JSON.
// Authorization and the response work as in [protocolMerge].
const protocolTime = "time/1"

type groupRequest struct {
	Proof string `json:"proof"`
	Group id.ID  `json:"group"`
}

// TimeAdvancer is a service that can advance a group's time to the clocks of its voters.
type TimeAdvancer interface {
	AdvanceTime(ctx context.Context, group id.ID) error
}

// serveTime handles a request to advance the time of a group.
func (n *Node) serveTime(s transport.Stream) {
	var req groupRequest
	serveAction(s, &req, func() error { return n.advanceTime(req) })
}

func (n *Node) advanceTime(req groupRequest) error {
	if !n.verifyProof(req.Proof) {
		return errors.New("the node advances a group's time only for processes of its user on its host")
	}
	return withService(n, func(ctx context.Context, a TimeAdvancer) error { return a.AdvanceTime(ctx, req.Group) })
}

// AdvanceTimeOn asks a node of the same user on this host to advance the time of a group, and waits for the result.
func (n *Node) AdvanceTimeOn(ctx context.Context, peer id.PeerID, group id.ID) error {
	req := &groupRequest{Group: group}
	return n.requestLocal(ctx, peer, protocolTime, req, &req.Proof, io.Discard)
}
