package p2p

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Identify is usually followed by Connect. Over TCP, it therefore pauses the TLS handshake when it has seen the peer's
// certificate, and the next dial to that peer and address resumes it. The handshake must not finish earlier, because the
// peer would then wait for a hello on a connection that may never be used.

// maxDialPause is how long a paused dial waits to be resumed before it fails.
const maxDialPause = 500 * time.Millisecond

// peerCheck replaces the comparison with the dialed peer ID in a TLS handshake. It may block.
type peerCheck func(actual peer.ID) error

type peerCheckKey struct{}

// peerCheckOf returns the check in the context of a dial, or nil.
func peerCheckOf(ctx context.Context) peerCheck {
	check, _ := ctx.Value(peerCheckKey{}).(peerCheck)
	return check
}

// dialTarget is the key of a paused dial.
type dialTarget struct {
	peer peer.ID
	addr string // host:port
}

// pausedDial is a TCP dial that has identified its peer.
type pausedDial struct {
	resume chan struct{} // unbuffered; the sender owns conn
	cancel context.CancelFunc
	done   chan struct{}   // closed when the dial has finished
	conn   tpt.CapableConn // nil if the dial has failed
}

// dialAndPause dials a [randomPeer] and returns the same error as a plain dial, but leaves the handshake paused.
func (h *host) dialAndPause(ctx context.Context, t *tcpTransport, to ma.Multiaddr, random peer.ID) error {
	dialCtx, cancel := context.WithCancel(h.ctx)
	d := &pausedDial{resume: make(chan struct{}), cancel: cancel, done: make(chan struct{})}
	result := make(chan error, 2) // from the check and from the dial
	var check peerCheck = func(actual peer.ID) error {
		mismatch, target := sec.ErrPeerIDMismatch{Expected: random, Actual: actual}, dialTarget{actual, hostPort(to)}
		if actual == h.stack.swarm.LocalPeer() {
			return mismatch
		}
		t.paused.Store(target, d)
		defer t.paused.CompareAndDelete(target, d)
		result <- mismatch
		select {
		case <-d.resume:
			return nil
		case <-time.After(maxDialPause):
		case <-dialCtx.Done():
		}
		return mismatch
	}
	started := h.spawn(func() {
		defer cancel()
		defer close(d.done)
		c, err := t.Dial(context.WithValue(dialCtx, peerCheckKey{}, check), to, random)
		d.conn = c
		result <- err
	})
	if !started {
		cancel()
		return transport.ErrClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		cancel()
		return context.Cause(ctx)
	}
}

// resumeDial finishes a paused dial. It returns nil if there is none, or if it fails.
func (t *tcpTransport) resumeDial(ctx context.Context, to ma.Multiaddr, p peer.ID) tpt.CapableConn {
	found, ok := t.paused.LoadAndDelete(dialTarget{p, hostPort(to)})
	if !ok {
		return nil
	}
	t.handshakes.add(p, 0)
	defer t.handshakes.done(p)
	d := found.(*pausedDial)
	select {
	case d.resume <- struct{}{}:
	case <-d.done:
	}
	if !chans.Wait(ctx, d.done) {
		d.cancel()
		<-d.done
	}
	return d.conn
}
