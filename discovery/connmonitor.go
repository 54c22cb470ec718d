package discovery

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Limits for redialing a peer after its last connection closed.
const (
	// redialAfterTimeout bounds the redial after a connection timed out. The transport has already waited 6 s, and a
	// dead process should be detected within 7 s.
	redialAfterTimeout = 500 * time.Millisecond
	// redialAfterReset bounds the redial after a connection closed abruptly, which is weaker evidence of a crash.
	redialAfterReset = 3 * time.Second
	// maxRedials limits concurrent redials. Further redials wait.
	maxRedials = 64

	// inboundGrace is how long a peer has to dial this node after a redial failed. The peer may be behind a NAT and may
	// have lost only this connection.
	inboundGrace = 250 * time.Millisecond
)

// connMonitor tracks which peers are reachable. The host's callbacks must not block, so they only record the latest
// event for each peer, and run processes the events.
type connMonitor struct {
	d *Discovery
	// kick signals that events are pending. Its capacity is one.
	kick chan struct{}
	// slots is a semaphore that limits concurrent redials.
	slots chan struct{}

	// mu guards all following fields.
	mu      sync.Mutex
	pending map[PeerID]transport.Event
	redials map[PeerID]*redial
	// rejected holds the handshakes that failed because of the network secret or the protocol version.
	rejected map[PeerID]transport.Event
}

// redial is an attempt to reconnect to a peer whose last connection closed. Any newer connection event for the peer
// cancels the attempt and invalidates its result.
type redial struct {
	ctx  context.Context
	stop context.CancelFunc
	// incarnation is the peer's incarnation on the closed connection.
	incarnation transport.Incarnation
}

func newConnMonitor(d *Discovery) *connMonitor {
	return &connMonitor{
		d:        d,
		kick:     make(chan struct{}, 1),
		slots:    make(chan struct{}, maxRedials),
		pending:  make(map[PeerID]transport.Event),
		redials:  make(map[PeerID]*redial),
		rejected: make(map[PeerID]transport.Event),
	}
}

// startRedial registers a redial and cancels any earlier redial of the same peer.
func (c *connMonitor) startRedial(ctx context.Context, e transport.Event) *redial {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancelRedialLocked(e.Peer)
	ctx, stop := context.WithCancel(ctx)
	a := &redial{ctx, stop, e.Incarnation}
	c.redials[e.Peer] = a
	return a
}

// finishRedial unregisters a redial. If the redial is still current and commit is not nil, it calls commit before any
// further event is recorded. The callback must not log, because the host waits for the mutex and a log handler may use
// the network.
func (c *connMonitor) finishRedial(p PeerID, a *redial, commit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.stop()
	if c.redials[p] != a {
		return
	}
	delete(c.redials, p)
	if commit != nil {
		commit()
	}
}

func (c *connMonitor) cancelRedialLocked(p PeerID) {
	if a := c.redials[p]; a != nil {
		a.stop()
		delete(c.redials, p)
	}
}

// onEvent records an event from the host. It does not block.
func (c *connMonitor) onEvent(e transport.Event) {
	switch e.Kind {
	case transport.Connected, transport.Disconnected, transport.DuplicateIdentity:
	case transport.Rejected:
		c.onRejectedHandshake(e)
		return
	case transport.IncarnationRaised:
		c.wake()
		return
	default:
		return
	}
	c.mu.Lock()
	c.pending[e.Peer] = e
	c.cancelRedialLocked(e.Peer)
	c.mu.Unlock()
	c.wake()
}

func (c *connMonitor) wake() { chans.Signal(c.kick) }

func (c *connMonitor) drain() map[PeerID]transport.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	events := c.pending
	c.pending = make(map[PeerID]transport.Event)
	return events
}

// run processes the host's connection events.
func (c *connMonitor) run() {
	cancel := c.d.host.Watch(c.onEvent)
	defer cancel()
	for {
		c.d.local.adoptIncarnation()
		if !chans.Wait(c.d.loopCtx, c.kick) {
			return
		}
		for _, e := range c.drainRejected() {
			c.d.recordMismatch(e)
		}
		for p, e := range c.drain() {
			switch e.Kind {
			case transport.Connected:
				c.onConnected(peerInstance{p, e.Incarnation})
			case transport.Disconnected:
				if timeout := redialTimeout(e.Code); timeout > 0 && c.d.store.known(p) {
					a := c.startRedial(c.d.loopCtx, e)
					c.d.loops.Go(func() { c.redial(p, a, timeout) })
				}
			case transport.DuplicateIdentity:
				c.d.reportDuplicate(0)
			}
		}
	}
}

// redialTimeout returns how long to redial a peer whose last connection closed with the code. It returns zero if the
// code does not suggest that the peer is down. A peer that shuts down announces its departure, but that message may
// have been lost.
func redialTimeout(code link.Code) time.Duration {
	switch code {
	case link.CodeTimeout:
		return redialAfterTimeout
	case link.CodeUnexpectedClose, link.CodeShutdown:
		return redialAfterReset
	default:
		return 0
	}
}

// onConnected handles a new connection to a peer.
func (c *connMonitor) onConnected(l peerInstance) {
	p := l.peer
	c.d.mismatches.forget(p)
	c.d.undialed.peers.forget(p)
	if c.d.store.markReachable(p) {
		c.d.log.Info("peer reached again", "peer", p)
	}
	c.d.endBackoffsOnConnect(p)
	c.d.prober.sample(p)
	c.d.registry.onConnected(l)
}

// redial reconnects to a peer, or marks the peer as lost if that fails.
func (c *connMonitor) redial(p PeerID, a *redial, timeout time.Duration) {
	var commit func()
	var lost error
	defer func() {
		c.finishRedial(p, a, commit)
		if lost != nil {
			c.d.log.Info("peer lost", "peer", p, "err", lost)
			c.presumeDead(peerInstance{p, a.incarnation}, presumeDeadAfter)
		}
	}()
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-a.ctx.Done():
		return
	}
	if info, ok := c.d.Catalog().Get(p); ok {
		rtt, _ := info.RTT()
		timeout += timeouts.Redial.For(rtt)
	}
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	grace := time.After(inboundGrace)
	err := c.d.host.Connect(ctx, PeerAddr{ID: p})
	if err == nil || rejectedByPeer(err) {
		return
	}
	if !chans.Wait(a.ctx, grace) {
		return
	}
	commit = func() {
		if c.d.loopCtx.Err() == nil && !c.d.host.Connected(p) && c.d.store.markLost(p, a.incarnation) {
			lost = err
		}
	}
}

// onDialFailure handles a failed dial to a peer that was not connected. The failure alone proves little, because the
// peer may be behind a NAT. The peer is marked as lost only if it has also missed three heartbeats.
func (c *connMonitor) onDialFailure(p PeerID, err error) {
	_, byRelay := errors.AsType[*transport.RelayFullError](err)
	if !errors.Is(err, transport.ErrUnreachable) && !errors.Is(err, context.DeadlineExceeded) || rejectedByPeer(err) && !byRelay {
		return
	}
	if c.missedHeartbeats(p) && !c.d.host.Connected(p) && c.d.store.markLost(p, 0) {
		c.d.log.Info("peer lost", "peer", p, "err", err)
		if r := c.d.store.record(p); r != nil {
			c.presumeDead(peerInstance{p, transport.Incarnation(r.Entry.Start)}, 0)
		}
	}
}

// missedHeartbeats reports whether a peer has missed three heartbeats.
func (c *connMonitor) missedHeartbeats(p PeerID) bool {
	maxSilence := scale(c.d.cfg.heartbeatInterval(c.d.store.size()), 3*(1+c.d.cfg.AnnounceJitter))
	return c.d.store.silence(p) > maxSilence
}

// rejectedByPeer reports whether the peer actively rejected a connection, which proves that it is alive.
func rejectedByPeer(err error) bool {
	closed, ok := errors.AsType[*link.CloseError](err)
	return ok && closed.Remote && closed.Code != link.CodeUnexpectedClose && closed.Code != link.CodeTimeout && closed.Code != link.CodeShutdown
}

// presumeDeadAfter is how long a peer must stay lost before its incarnation is presumed dead, so that an older node
// with the same identity may take over. It is longer than a transient connection failure.
const presumeDeadAfter = 15 * time.Second

// presumeDead waits for the delay and then declares the incarnation dead if it is still lost.
func (c *connMonitor) presumeDead(l peerInstance, delay time.Duration) {
	if !backoff.Sleep(c.d.loopCtx, delay) {
		return
	}
	if c.d.store.isLost(l) {
		c.d.host.Supersede(l.peer, l.incarnation, transport.SilentForever)
	}
}
