package node

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolMerge is the protocol for asking a node to merge two conflicting histories of a group. The request is a
// [mergeRequest] in JSON. It is a local request whose response has no body; see [Node.requestLocal].
const protocolMerge = "merge/1"

// actionTimeout limits a merge or a similar action. It is shorter than the client's timeout for the response.
const actionTimeout = 2*stallTimeout - ioTimeout

// mergeRequest has a Choice, or only a History if a command of v0.15 has sent it. A node of v0.15 accepts both forms, and ignores
// DropWrites.
type mergeRequest struct {
	Proof   string      `json:"proof"`
	Group   id.ID       `json:"group"`
	History string      `json:"history"`
	Choice  *MergeOrder `json:"choice,omitempty"`
}

// MergeOrder is an operator's order to merge a group's history with a conflicting history.
type MergeOrder struct {
	History    string `json:"history"`               // short name of the conflicting history
	Keep       string `json:"keep"`                  // short name of either history, or empty for the one that the status recommends
	DropWrites bool   `json:"drop_writes,omitempty"` // the merge may drop writes without a copy
}

// Merger is a service that can end the conflicts of its groups.
type Merger interface {
	Merge(ctx context.Context, group id.ID, order MergeOrder) error
}

// serveMerge handles a merge request.
func (n *Node) serveMerge(s transport.Stream) {
	var req mergeRequest
	serveAction(s, &req, func() error { return n.merge(req) })
}

// serveAction reads a request into req, runs the action, and responds with its error.
func serveAction(s transport.Stream, req any, action func() error) {
	serveReport(s, req, func() (string, error) { return "", action() })
}

// serveReport is like serveAction for an action that returns the body of the response.
func serveReport(s transport.Stream, req any, action func() (string, error)) {
	if readRequest(s, req) != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	if body, err := action(); writeResponse(s, body, err) != nil {
		s.Abort(link.CodeCancelled)
		return
	}
	s.Close()
}

func (n *Node) merge(req mergeRequest) error {
	if !n.verifyProof(req.Proof) {
		return errors.New("the node merges histories only for processes of its user on its host")
	}
	order := cmp.Or(req.Choice, &MergeOrder{History: req.History})
	return withService(n, func(ctx context.Context, m Merger) error { return m.Merge(ctx, req.Group, *order) })
}

// withService calls do with the node's group service, which implements S.
func withService[S any](n *Node, do func(context.Context, S) error) error {
	n.mu.Lock()
	services := n.services
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), actionTimeout)
	defer cancel()
	for _, a := range services {
		if service, ok := a.service.(S); ok {
			return do(ctx, service)
		}
	}
	return errors.New("the node has no groups")
}

// MergeOn asks a node of the same user on this host to merge its history of a group with a conflicting history, and
// waits for the result; see [Merger]. The merge may continue after ctx is done.
func (n *Node) MergeOn(ctx context.Context, peer id.PeerID, group id.ID, order MergeOrder) error {
	req := &mergeRequest{Group: group, Choice: &order}
	return n.requestLocal(ctx, peer, protocolMerge, req, &req.Proof, io.Discard)
}
