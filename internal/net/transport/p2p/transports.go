package p2p

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// The swarm dials QUIC shortly after TCP and keeps the first connection that is ready. The transports in this file fix
// two problems that this causes on loopback and private addresses. On a loaded host or a long link, the TCP handshake
// takes longer than its head start. And a QUIC dial to a closed port fails only after a timeout.

// portProbeDelay is how long a QUIC dial may take before portClosed starts to probe the port.
const portProbeDelay = 10 * time.Millisecond

// portProbeBackoff determines how long each probe waits for an ICMP error.
var portProbeBackoff = backoff.Policy{Initial: 2 * portProbeDelay, Max: 500 * time.Millisecond, Factor: 2}

// tcpTransport wraps libp2p's TCP transport and tracks the handshakes that are in progress.
type tcpTransport struct {
	*tcp.TcpTransport
	handshakes *handshakeTracker
	paused     sync.Map // from dialTarget to *pausedDial
}

func (t *tcpTransport) Dial(ctx context.Context, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	return t.DialWithUpdates(ctx, to, p, nil)
}

// DialWithUpdates dials the peer, and sends an update when the TCP connection is established. A private address
// may be far away, so its timeout grows with the time that this has taken.
func (t *tcpTransport) DialWithUpdates(ctx context.Context, to ma.Multiaddr, p peer.ID, updates chan<- tpt.DialUpdate) (tpt.CapableConn, error) {
	if simultaneous, client, _ := network.GetSimultaneousConnect(ctx); simultaneous && !client {
		return nil, errTCPServerRole
	}
	resumed := t.resumeDial(ctx, to, p)
	if resumed != nil {
		return resumed, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	start, timeout := time.Now(), dialTimeoutLocal
	if manet.IsPublicAddr(to) {
		timeout = dialTimeout
	}
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	connected, done := make(chan tpt.DialUpdate, 1), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(done)
	wg.Go(func() {
		select {
		case u := <-connected:
			rtt := time.Since(start)
			timer.Reset(timeout + timeouts.Dial.For(rtt))
			t.handshakes.add(p, rtt)
			defer t.handshakes.done(p)
			u.Addr = to // The swarm identifies the dial by the masked address.
			select {
			case updates <- u:
			default: // The swarm does not depend on the update.
			}
			<-done
		case <-done:
		}
	})
	c, err := t.TcpTransport.DialWithUpdates(ctx, unmaskLinkLocal(to), p, connected)
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return c, err
}

// quicTransport wraps libp2p's QUIC transport. On loopback and private addresses, it gives precedence to a TCP
// handshake that is in progress, and fails quickly if the port is closed.
type quicTransport struct {
	tpt.Transport
	handshakes *handshakeTracker
}

func (t *quicTransport) Dial(ctx context.Context, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	to = unmaskLinkLocal(to)
	if simultaneous, client, _ := network.GetSimultaneousConnect(ctx); simultaneous {
		c, err := t.Transport.Dial(ctx, to, p)
		if err == nil && !client {
			c = &punchedInbound{c}
		}
		return c, err
	}
	if manet.IsPublicAddr(to) {
		return t.Transport.Dial(ctx, to, p)
	}
	// TCP connects within one round trip, so with its head start it preempts this dial before the peer sees a QUIC
	// connection. If TCP is blocked, this dial is not delayed any further.
	deadline := time.Now().Add(dialTimeoutLocal)
	first, stop := t.handshakes.untilHandshake(ctx, p)
	c, err := t.dialPrivate(first, deadline, to, p)
	stop()
	if err == nil || context.Cause(first) != errTCPConnected {
		return c, err
	}
	rtt := t.handshakes.wait(ctx, p) // If TCP succeeds, the swarm cancels ctx.
	return t.dialPrivate(ctx, deadline.Add(timeouts.Dial.For(rtt)), to, p)
}

// dialPrivate makes one attempt to dial a loopback or private address.
func (t *quicTransport) dialPrivate(ctx context.Context, deadline time.Time, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	ctx, stop := context.WithDeadline(ctx, deadline)
	defer stop()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if portClosed(ctx, to) {
			cancel(syscall.ECONNREFUSED)
		}
	})
	c, err := t.Transport.Dial(ctx, to, p)
	cancel(nil)
	wg.Wait()
	if err != nil && context.Cause(ctx) == syscall.ECONNREFUSED {
		err = fmt.Errorf("no process is listening: %w", syscall.ECONNREFUSED)
	}
	return c, err
}

// portClosed probes a UDP port until ctx is canceled, and reports whether the remote host responds with "port
// unreachable". It uses a connected socket, because the unconnected sockets of QUIC do not receive that error. Nodes
// ignore the probes. On Windows it never returns true, because package net disables these errors for UDP sockets.
func portClosed(ctx context.Context, to ma.Multiaddr) bool {
	if !backoff.Sleep(ctx, portProbeDelay) {
		return false
	}
	network, addr, err := manet.DialArgs(to)
	if err != nil {
		return false
	}
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return false
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	for attempt := 1; ctx.Err() == nil; attempt++ {
		c.SetReadDeadline(time.Now().Add(portProbeBackoff.Delay(attempt, 0)))
		_, err := c.Write([]byte{0}) // This is not a valid QUIC packet.
		if err == nil {
			_, err = c.Read(make([]byte, 1))
		}
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return true
		case !isTimeout(err):
			return false
		}
	}
	return false
}
