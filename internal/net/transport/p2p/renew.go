package p2p

import (
	"context"
	"io"
	"strings"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// renewProtocol restarts the idle timeout of a relayed connection. The stream carries no data, and the peer confirms by
// closing it.
const renewProtocol = "renew/1"

// needsRenewal reports whether the peer might close the connection as idle before a new stream arrives. The two sides can
// disagree about the idle time, the protection and each other's relays. Discovery is exempt, because it repeats its requests.
func (c *conn) needsRenewal(protocol string) bool {
	if c.circuit == nil || strings.HasPrefix(protocol, "discovery/") {
		return false
	}
	return monoNow()-c.lastUsedAt.Load() > int64(c.host.tuning.idleTimeout*3/4)
}

// openRenewed is like [conn.open], but first renews the connection if necessary. If the peer is closing the connection, it
// fails before the caller can send a request whose outcome would be unknown. ctx must have a deadline, which bounds the renewal.
func (c *conn) openRenewed(ctx context.Context, protocol string) (*stream, error) {
	if !c.needsRenewal(protocol) {
		return c.open(ctx, protocol)
	}
	s, err := c.open(ctx, renewProtocol)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	err = s.CloseWrite()
	if err == nil {
		_, err = io.ReadFull(s, make([]byte, 1))
	}
	if link.CodeOf(err) == link.CodeUnneeded { // The reset of the stream can precede the close frame.
		c.host.closeConns([]*conn{c}, link.CodeUnneeded)
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case c.closeReason() != nil:
		return nil, c.closedError()
	}
	return c.open(ctx, protocol) // A rejected renewal leaves the connection usable.
}

func serveRenewal(s transport.Stream) {
	s.(*stream).conn.lastUsedAt.Store(monoNow())
	s.Close()
}
