package p2p

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// errTCPConnected cancels a QUIC dial in favor of a TCP connection.
var errTCPConnected = errors.New("a TCP handshake is in progress")

// handshakeTracker counts, for each peer, the outbound TCP connections whose handshake is in progress. It is safe for
// concurrent use.
type handshakeTracker struct {
	mu    sync.Mutex
	peers map[peer.ID]*peerHandshakes
	dials map[peer.ID][]*context.CancelCauseFunc // the contexts of untilHandshake
}

type peerHandshakes struct {
	count int           // handshakes in progress
	rtt   time.Duration // how long the first of them took to connect
	idle  chan struct{} // closed when count drops to zero
}

func newHandshakeTracker() *handshakeTracker {
	return &handshakeTracker{peers: make(map[peer.ID]*peerHandshakes), dials: make(map[peer.ID][]*context.CancelCauseFunc)}
}

// add records a handshake on a connection that took rtt to establish. The caller must call done.
func (hs *handshakeTracker) add(p peer.ID, rtt time.Duration) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	w := hs.peers[p]
	if w == nil {
		w = &peerHandshakes{rtt: rtt, idle: make(chan struct{})}
		hs.peers[p] = w
	}
	w.count++
	for _, cancel := range hs.dials[p] {
		(*cancel)(errTCPConnected)
	}
}

func (hs *handshakeTracker) done(p peer.ID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	w := hs.peers[p]
	w.count--
	if w.count == 0 {
		delete(hs.peers, p)
		close(w.idle)
	}
}

// untilHandshake returns a context that is canceled with errTCPConnected as soon as a handshake with the peer is in
// progress. The caller must call stop.
func (hs *handshakeTracker) untilHandshake(ctx context.Context, p peer.ID) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.peers[p] != nil {
		cancel(errTCPConnected)
	}
	hs.dials[p] = append(hs.dials[p], &cancel)
	return ctx, func() {
		cancel(nil)
		hs.mu.Lock()
		defer hs.mu.Unlock()
		hs.dials[p] = slices.DeleteFunc(hs.dials[p], func(c *context.CancelCauseFunc) bool { return c == &cancel })
		if len(hs.dials[p]) == 0 {
			delete(hs.dials, p)
		}
	}
}

// wait blocks until no handshake with the peer is in progress, the handshakes are overdue, or ctx is done. It returns
// their round-trip time, or zero if there were none.
func (hs *handshakeTracker) wait(ctx context.Context, p peer.ID) (rtt time.Duration) {
	hs.mu.Lock()
	w := hs.peers[p]
	hs.mu.Unlock()
	if w == nil {
		return 0
	}
	select {
	case <-w.idle:
	case <-time.After(timeouts.TCPHandshake.For(w.rtt)):
	case <-ctx.Done():
	}
	return w.rtt
}
