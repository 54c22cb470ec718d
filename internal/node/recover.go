package node

import (
	"context"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolRecover is the protocol for asking a node to continue a group without its lost members. The request is a
// [recoverRequest] in JSON. It is a local request whose response is the plan as text; see [Node.requestLocal].
const protocolRecover = "recover/1"

// maxPlanBytes limits the text of a plan, which has one line per member.
const maxPlanBytes = 1 << 20

type recoverRequest struct {
	groupRequest
	Apply bool `json:"apply"`
}

// Recoverer is a service that can continue a group without its lost members; see [Node.RecoverOn].
type Recoverer interface {
	Recover(ctx context.Context, group id.ID, apply bool) (plan string, err error)
}

// serveRecover handles a recovery request.
func (n *Node) serveRecover(s transport.Stream) {
	var req recoverRequest
	serveReport(s, &req, func() (plan string, err error) {
		if !n.verifyProof(req.Proof) {
			return "", errors.New("the node recovers groups only for processes of its user on its host, with the same MOSAIK_REGISTRY")
		}
		err = withService(n, func(ctx context.Context, r Recoverer) error {
			plan, err = r.Recover(ctx, req.Group, req.Apply)
			return err
		})
		return plan, err
	})
}

// RecoverOn asks a node of the same user on this host for the recovery plan of a group. The plan is empty if the group has a
// quorum. If apply is set, the node also executes the plan and waits until the group is online. The recovery may continue
// after ctx is done.
func (n *Node) RecoverOn(ctx context.Context, peer id.PeerID, group id.ID, apply bool) (string, error) {
	req := &recoverRequest{groupRequest{Group: group}, apply}
	var plan planBuffer
	err := n.requestLocal(ctx, peer, protocolRecover, req, &req.Proof, &plan)
	return string(plan), err
}

// planBuffer is a writer that holds at most maxPlanBytes.
type planBuffer []byte

func (b *planBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxPlanBytes {
		return 0, io.ErrShortBuffer
	}
	*b = append(*b, p...)
	return len(p), nil
}
