package node

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// VersionOf returns the latest protocol version of a peer, which may be this node. It connects to the peer if
// necessary. If ctx has no deadline, it times out after 10 s.
func (n *Node) VersionOf(ctx context.Context, peer id.PeerID) (uint8, error) {
	if peer == n.Host.ID() {
		return transport.SupportedVersions.Max, nil
	}
	// the peer never sees a stream that is aborted before its first byte
	s, err := n.Host.Open(ctx, peer, protocolStatus)
	if err != nil {
		return 0, err
	}
	defer s.Abort(link.CodeCancelled)
	return s.PeerVersions().Max, nil
}
