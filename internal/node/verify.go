package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolVerify is the protocol for asking a node to compare the states of a group's members. The request is a
// [groupRequest] in JSON. Authorization and the response work as in [protocolMerge].
const protocolVerify = "verify/1"

// Verifier is a service that can compare the states of a group's members.
type Verifier interface {
	Verify(ctx context.Context, group id.ID) error
}

// serveVerify handles a request to compare states.
func (n *Node) serveVerify(s transport.Stream) {
	var req groupRequest
	serveAction(s, &req, func() error {
		if !n.verifyProof(req.Proof) {
			return errors.New("the node compares states only for processes of its user on its host")
		}
		err := withService(n, func(ctx context.Context, v Verifier) error { return v.Verify(ctx, req.Group) })
		if errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("the comparison has not finished within %v; it continues, and the status will show any difference", actionTimeout)
		}
		return err
	})
}

// VerifyOn asks a node of the same user on this host to compare the states of a group's members. It returns nil if all
// of them are equal.
func (n *Node) VerifyOn(ctx context.Context, peer id.PeerID, group id.ID) error {
	req := &groupRequest{Group: group}
	return n.requestLocal(ctx, peer, protocolVerify, req, &req.Proof, io.Discard)
}
