package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/status"
)

// protocolStatus is the protocol for requesting the status of a node. The client closes its write direction without
// sending data, and the server responds with a [status.Node] in JSON.
const protocolStatus = "status/1"

// Limits of responses.
const (
	maxStatusSize = 4 << 20 // bytes
	ioTimeout     = 5 * time.Second
)

// serveStatus handles a status request.
func (n *Node) serveStatus(s transport.Stream) {
	if !n.statusLimiter.acquire(s.Peer(), time.Now()) {
		s.Abort(link.CodeOverloaded)
		return
	}
	defer n.statusLimiter.release(s.Peer())
	body, err := encodeStatus(n.describe(false), maxStatusSize)
	if err == nil {
		_, err = link.WriteAll(s, body, ioTimeout)
	}
	if err != nil {
		n.Logger.Debug("failed to send the status", "peer", s.Peer(), "err", err)
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}

// encodeStatus encodes st as JSON in at most limit bytes. It omits peers, groups, streams, functions and connections
// until the result fits.
func encodeStatus(st status.Node, limit int) ([]byte, error) {
	for {
		body, err := json.Marshal(st)
		if err != nil || len(body) <= limit {
			return body, err
		}
		parts := func() int { return len(st.Peers) + len(st.Groups) + len(st.Streams) + len(st.Functions) }
		before, connections := parts(), len(st.Connections)
		st.Peers, st.Groups, st.Streams = half(st.Peers), half(st.Groups), half(st.Streams)
		st.Functions, st.Connections = half(st.Functions), half(st.Connections)
		left := parts()
		if left == before && connections == 0 {
			return nil, fmt.Errorf("the status has %d bytes, at most %d allowed", len(body), limit)
		}
		st.Omitted += before - left
	}
}

func half[T any](list []T) []T { return list[:len(list)/2] }

// StatusOf requests the status of a node, which may be this node.
func (n *Node) StatusOf(ctx context.Context, peer id.PeerID) (status.Node, error) {
	if peer == n.ID() {
		return n.Status(), nil
	}
	st, err := n.requestStatus(ctx, peer)
	if err != nil {
		return status.Node{}, fmt.Errorf("mosaik: status of %s: %w", n.Names.Describe(peer), err)
	}
	return st, nil
}

// StatusFailure explains why a node has not reported its status. err is the error of a [Node.StatusOf] call that had the
// given timeout.
func StatusFailure(err error, timeout time.Duration) reason.Reason {
	if full, ok := errors.AsType[*transport.RelayFullError](err); ok {
		return reason.New(status.CodeUnreachable, full.Error())
	}
	if cause, ok := errors.AsType[*transport.SecretError](err); ok {
		return reason.New(status.CodeSecretMismatch, cause.Error())
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), link.CodeOf(err) == link.CodeTimeout:
		return reason.New(status.CodeUnreachable, "timed out after "+humanize.Duration(timeout))
	case errors.Is(err, transport.ErrUnreachable), errors.Is(err, transport.ErrNoAddress):
		return reason.New(status.CodeUnreachable, "it is unreachable from this node")
	case link.CodeOf(err) == link.CodeUnknownProtocol:
		return reason.New(status.CodeStatusUnsupported, "it does not report a status")
	case link.CodeOf(err) == link.CodeShutdown:
		return reason.New(status.CodeShuttingDown, "it is shutting down")
	}
	if inner := errors.Unwrap(err); inner != nil { // The outer error only adds the node's name.
		err = inner
	}
	return reason.New(status.CodeStatusFailed, err.Error())
}

func (n *Node) requestStatus(ctx context.Context, peer id.PeerID) (st status.Node, err error) {
	body, err := transport.Request(ctx, n.Host, peer, protocolStatus, nil, maxStatusSize)
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(body, &st); err != nil {
		return st, fmt.Errorf("malformed response: %w", err)
	}
	if st.ID != peer || st.Network != n.Network {
		return st, fmt.Errorf("the response describes another node")
	}
	for i := range st.Streams {
		st.Streams[i].Node = peer
	}
	for i := range st.Functions {
		st.Functions[i].Node = peer
	}
	return st, nil
}
