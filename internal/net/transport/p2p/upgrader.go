package p2p

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	manet "github.com/multiformats/go-multiaddr/net"
)

// tlsSelection is the multistream-select message with which a dialer proposes TLS. The acceptor confirms it with an echo.
const tlsSelection = "\x13/multistream/1.0.0\n\x0b/tls/1.0.0\n"

var errNotANode = errors.New("the server is not a mosaik node")

// tcpUpgrader wraps libp2p's upgrader to save round trips on outbound TCP connections.
type tcpUpgrader struct {
	tpt.Upgrader
	limits network.ResourceManager
}

func (u tcpUpgrader) Upgrade(
	ctx context.Context, t tpt.Transport, c manet.Conn, dir network.Direction, p peer.ID, scope network.ConnManagementScope,
) (_ tpt.CapableConn, err error) {
	if peerCheckOf(ctx) != nil { // The scope belongs to a random peer. libp2p assigns a new scope to the actual peer.
		scope.Done()
		scope, err = u.limits.OpenConnection(dir, true, c.RemoteMultiaddr())
		if err != nil {
			c.Close()
			return nil, err
		}
	}
	if socket, ok := c.(socketConn); ok && dir == network.DirOutbound {
		c = &pipelinedConn{socketConn: socket, assumed: strings.NewReader(tlsSelection)}
	}
	return u.Upgrader.Upgrade(ctx, t, c, dir, p, scope)
}

// socketConn is a connection that exposes its socket, which limitUnsent and socketReader need.
type socketConn interface {
	manet.Conn
	syscall.Conn
}

// pipelinedConn lets the TLS handshake start before the acceptor has confirmed tlsSelection. Read returns the
// confirmation immediately, and checks the actual confirmation before it returns any further bytes.
type pipelinedConn struct {
	socketConn
	assumed   *strings.Reader
	confirmed bool
}

func (c *pipelinedConn) Read(b []byte) (int, error) {
	if c.confirmed {
		return c.socketConn.Read(b)
	}
	if c.assumed.Len() > 0 {
		return c.assumed.Read(b)
	}
	actual := make([]byte, len(tlsSelection))
	n, err := io.ReadFull(c.socketConn, actual)
	if string(actual[:n]) != tlsSelection[:n] {
		return 0, errNotANode
	}
	if err != nil {
		return 0, err
	}
	c.confirmed = true
	return c.socketConn.Read(b)
}
