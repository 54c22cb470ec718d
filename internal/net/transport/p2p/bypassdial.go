package p2p

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// The dialer of a connection opens a control stream with the number of a stream, and gets a token. It dials the same address
// again, selects bypassALPN in the TLS handshake, and sends the token, which the peer confirms with one byte. The token shows
// that the second connection belongs to the first, whose hello has checked the network and the secret.
const (
	bypassProtocol = "bypass/1"
	bypassALPN     = "mosaik-bypass"

	bypassSetupTimeout = 2 * time.Second
	maxBypasses        = 32 // of a host; together they keep at most 32 times maxUnacked

	// A bypass that ends within stableBypass has failed, and delays the next one. An idle bypass lasts longer.
	stableBypass = idleTicks * bypassTick
)

var (
	bypassBackoff = backoff.Exponential(2*time.Second, 10*time.Minute)

	errBypassTaken = errors.New("the connection was a bypass")
)

type bypassToken [16]byte

// bypasses holds the bypasses of a host. The zero value is empty. It is safe for concurrent use.
type bypasses struct {
	count    atomic.Int32 // including those that are being opened
	expected sync.Map     // from a bypassToken to its *expectedBypass
}

// expectedBypass is an inbound bypass whose token has been issued.
type expectedBypass struct {
	peer   peer.ID
	socket chan *coalescedConn
	done   chan struct{} // closed when the bypass has ended or is no longer expected
}

// beginLocked reserves a bypass, and returns a context that ends with it. The caller must call finish unless ok is false.
func (b *bypassStream) beginLocked() (ctx context.Context, ok bool) {
	h := b.conn.host
	if b.closed || b.end != nil {
		return nil, false
	}
	if h.bypasses.count.Add(1) > maxBypasses {
		h.bypasses.count.Add(-1)
		return nil, false
	}
	ctx, b.end = context.WithCancel(h.ctx)
	return ctx, true
}

// finish releases the bypass that began at a monoNow value.
func (b *bypassStream) finish(began int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.end()
	b.end, b.control = nil, nil
	b.conn.host.bypasses.count.Add(-1)
	if now := monoNow(); now-began >= int64(stableBypass) {
		b.failures = 0
	} else {
		b.failures++
		b.retryAt = now + int64(bypassBackoff.Delay(b.failures, 0))
	}
}

// openIfBusyLocked starts to open a bypass if the latest busyWrites have been quick and the peer is near.
func (b *bypassStream) openIfBusyLocked() {
	now, rtt := monoNow(), time.Duration(b.conn.lowestRTT.Load())
	busy := now-b.busySince < int64(busyTime)
	b.busySince = now
	if !busy || now < b.retryAt || rtt == 0 || rtt > maxBypassRTT {
		return
	}
	ctx, ok := b.beginLocked()
	if !ok {
		return
	}
	b.conn.host.spawn(func() {
		defer b.finish(now)
		if err := b.openBypass(ctx); err != nil {
			b.conn.host.log.Debug("cannot open a second connection", "peer", b.conn.peer, "err", err)
		}
	})
}

// openBypass opens a bypass, and runs it until it ends.
func (b *bypassStream) openBypass(ctx context.Context) error {
	c := b.conn
	setup, cancel := context.WithTimeout(ctx, bypassSetupTimeout)
	defer cancel()
	deadline, _ := setup.Deadline()
	scope, err := c.host.stack.limits.OpenConnection(network.DirOutbound, true, c.raw.RemoteMultiaddr())
	if err != nil {
		return err
	}
	defer scope.Done()
	control, err := c.open(setup, bypassProtocol)
	if err != nil {
		return err
	}
	defer control.Close()
	control.SetReadDeadline(deadline)
	control.SetWriteDeadline(deadline)
	var token bypassToken
	if _, err := control.Write(binary.BigEndian.AppendUint64(nil, b.number)); err != nil {
		return err
	}
	if _, err := io.ReadFull(control, token[:]); err != nil {
		return err
	}
	socket, err := c.dialBypass(setup, token)
	if err != nil {
		// The peer may already have written to the bypass, and must learn that it has to use yamux.
		control.SetWriteDeadline(time.Now().Add(bypassControlTimeout))
		control.Write(binary.BigEndian.AppendUint64([]byte{bypassStop}, 0))
		return err
	}
	b.runBypass(ctx, control, socket)
	return nil
}

// dialsBypass is the key of a context value that makes the TLS handshake select bypassALPN.
type dialsBypass struct{}

// dialBypass opens the second connection.
func (c *conn) dialBypass(ctx context.Context, token bypassToken) (_ *coalescedConn, err error) {
	raw, err := new(manet.Dialer).DialContext(ctx, unmaskLinkLocal(c.raw.RemoteMultiaddr()))
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	defer func() {
		if !keep() && err == nil {
			err = ctx.Err()
		}
		if err != nil {
			raw.Close()
		}
	}()
	socket, ok := raw.(socketConn)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	if _, err := io.WriteString(raw, tlsSelection); err != nil {
		return nil, err
	}
	pipelined := &pipelinedConn{socketConn: socket, assumed: strings.NewReader("")}
	secure, err := c.host.stack.security.SecureOutbound(context.WithValue(ctx, dialsBypass{}, true), pipelined, c.raw.RemotePeer())
	if err != nil {
		return nil, err
	}
	if _, err := secure.Write(token[:]); err != nil {
		return nil, err
	}
	_, err = io.ReadFull(secure, make([]byte, 1))
	return secure.(*coalescedConn), err
}

// serveBypass handles a control stream.
func serveBypass(s transport.Stream) {
	control := s.(*stream)
	defer control.Close()
	c, began := control.conn, monoNow()
	deadline := time.Now().Add(bypassSetupTimeout)
	control.SetReadDeadline(deadline)
	control.SetWriteDeadline(deadline)
	var number [8]byte
	if _, err := io.ReadFull(control, number[:]); err != nil {
		return
	}
	found, ok := c.bypassable.Load(binary.BigEndian.Uint64(number[:]))
	if !ok {
		return
	}
	b := found.(*bypassStream)
	b.mu.Lock()
	ctx, ok := b.beginLocked()
	b.mu.Unlock()
	if !ok {
		return
	}
	defer b.finish(began)

	var token bypassToken
	rand.Read(token[:])
	expected := &expectedBypass{peer: c.raw.RemotePeer(), socket: make(chan *coalescedConn), done: make(chan struct{})}
	c.host.bypasses.expected.Store(token, expected)
	defer close(expected.done)
	defer c.host.bypasses.expected.Delete(token)
	if _, err := control.Write(token[:]); err != nil {
		return
	}
	select {
	case socket := <-expected.socket:
		socket.Write([]byte{0}) // If this fails, the dialer sends bypassStop.
		b.runBypass(ctx, control, socket)
	case <-time.After(time.Until(deadline)):
	case <-ctx.Done():
	case <-c.done:
	}
}

// acceptBypass passes an inbound bypass to its control stream, and returns when it has ended.
func (g *gater) acceptBypass(socket *coalescedConn) {
	h := (*host)(g)
	var token bypassToken
	socket.SetReadDeadline(time.Now().Add(bypassSetupTimeout))
	_, err := io.ReadFull(socket, token[:])
	found, ok := h.bypasses.expected.LoadAndDelete(token)
	if err != nil || !ok || found.(*expectedBypass).peer != socket.RemotePeer() {
		h.metrics.countRejection(&link.CloseError{Code: link.CodeProtocolViolation})
		if from, ok := socket.RemoteAddr().(*net.TCPAddr); ok {
			h.acceptLimiter.recordRejection(from.AddrPort().Addr(), time.Now())
		}
		return
	}
	expected := found.(*expectedBypass)
	select {
	case expected.socket <- socket:
	case <-expected.done:
	}
	<-expected.done
}

// bypassSplitter takes bypasses out of libp2p's inbound connections. libp2p counts a bypass against its limits for as long as
// SecureInbound runs.
type bypassSplitter struct {
	sec.SecureTransport
	gater connmgr.ConnectionGater
}

func (s bypassSplitter) SecureInbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	secure, err := s.SecureTransport.SecureInbound(ctx, insecure, p)
	if err != nil {
		return nil, err
	}
	socket := secure.(*coalescedConn)
	if socket.SecureConn.(*tlsConn).ConnectionState().NegotiatedProtocol != bypassALPN {
		return secure, nil
	}
	defer insecure.Close()
	if g, ok := s.gater.(*gater); ok {
		g.acceptBypass(socket)
	}
	return nil, errBypassTaken
}
