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

	"github.com/mosaik-go/mosaik/internal/backoff"
)

// The library dials QUIC a moment after TCP, and then takes what is ready first. On loopback and private addresses that
// is too simple in two ways, which the dialers here mend: a machine that is busy with the handshake over TCP needs
// longer than that moment, and an address where no process listens any more is waited for in vain.

// handshakePatience is how long QUIC waits for a handshake that is under way over TCP.
const handshakePatience = time.Second

// portProbeDelay is how long a QUIC dial may take before portClosed starts to probe the port.
const portProbeDelay = 10 * time.Millisecond

// portProbeBackoff determines how long each probe waits for an ICMP error.
var portProbeBackoff = backoff.Policy{Initial: 2 * portProbeDelay, Max: 500 * time.Millisecond, Factor: 2}

// handshakes counts the dials over TCP that have a connection and work on its handshake, by peer.
type handshakes struct {
	mu   sync.Mutex
	with map[peer.ID]*handshakesWith
}

type handshakesWith struct {
	count int
	none  chan struct{} // closed when the last one is over
}

func newHandshakes() *handshakes { return &handshakes{with: make(map[peer.ID]*handshakesWith)} }

func (hs *handshakes) begin(p peer.ID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	w := hs.with[p]
	if w == nil {
		w = &handshakesWith{none: make(chan struct{})}
		hs.with[p] = w
	}
	w.count++
}

func (hs *handshakes) end(p peer.ID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	w := hs.with[p]
	if w.count--; w.count == 0 {
		delete(hs.with, p)
		close(w.none)
	}
}

// wait waits until no handshake with the peer is under way, but not for long.
func (hs *handshakes) wait(ctx context.Context, p peer.ID) error {
	hs.mu.Lock()
	w := hs.with[p]
	hs.mu.Unlock()
	if w == nil {
		return nil
	}
	timer := time.NewTimer(handshakePatience)
	defer timer.Stop()
	select {
	case <-w.none:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// tcpDialer is the library's TCP, which here says when a handshake is under way.
type tcpDialer struct {
	*tcp.TcpTransport
	handshakes *handshakes
}

func (t *tcpDialer) Dial(ctx context.Context, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	return t.DialWithUpdates(ctx, to, p, nil)
}

// DialWithUpdates dials, and tells the caller when a connection is there.
func (t *tcpDialer) DialWithUpdates(ctx context.Context, to ma.Multiaddr, p peer.ID, updates chan<- tpt.DialUpdate) (tpt.CapableConn, error) {
	if half, client, _ := network.GetSimultaneousConnect(ctx); half && !client {
		return nil, errTCPServerRole
	}
	connected, over := make(chan tpt.DialUpdate, 1), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(over)
	wg.Go(func() {
		select {
		case u := <-connected:
			t.handshakes.begin(p)
			defer t.handshakes.end(p)
			u.Addr = to // the swarm knows the dial by the disguised address
			select {
			case updates <- u:
			default: // the library does without
			}
			<-over
		case <-over:
		}
	})
	return t.TcpTransport.DialWithUpdates(ctx, undisguise(to), p, connected)
}

// quicDialer is the library's QUIC, which here gives precedence to a handshake over TCP, and does not wait for who is not
// there.
type quicDialer struct {
	tpt.Transport
	handshakes *handshakes
}

func (t *quicDialer) Dial(ctx context.Context, to ma.Multiaddr, p peer.ID) (tpt.CapableConn, error) {
	to = undisguise(to)
	if half, client, _ := network.GetSimultaneousConnect(ctx); half {
		c, err := t.Transport.Dial(ctx, to, p)
		if err == nil && !client {
			c = &punchedInbound{c}
		}
		return c, err
	}
	if manet.IsPublicAddr(to) {
		return t.Transport.Dial(ctx, to, p)
	}
	if err := t.handshakes.wait(ctx, p); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if refused(ctx, to) {
			cancel(syscall.ECONNREFUSED)
		}
	})
	c, err := t.Transport.Dial(ctx, to, p)
	cancel(nil)
	wg.Wait()
	if err != nil && context.Cause(ctx) == syscall.ECONNREFUSED {
		err = fmt.Errorf("no process listens: %w", syscall.ECONNREFUSED)
	}
	return c, err
}

// refused reports whether the machine at an address says that the port is closed, as it does for TCP. A socket that
// sends to one address alone is told so, which those of QUIC are not; nodes ignore what it sends. It returns false when
// ctx ends. On Windows it never returns true, because package net disables these reports for UDP sockets.
func refused(ctx context.Context, to ma.Multiaddr) bool {
	timer := time.NewTimer(portProbeDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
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
		_, err := c.Write([]byte{0}) // no packet of QUIC begins so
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
