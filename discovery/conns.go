package discovery

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Limits for redialing a peer after its last connection closed.
const (
	// redialAfterReset bounds the redial after a connection closed abruptly, which is weaker evidence of a crash.
	retrySilent = 500 * time.Millisecond
	retryBroken = 3 * time.Second
	// maxRedials limits concurrent redials. Further redials wait.
	maxRetries = 64

	// inboundGrace is how long a peer has to dial this node after a redial failed. The peer may be behind a NAT and may
	// have lost only this connection.
	callBack = 250 * time.Millisecond
)

// connMonitor tracks which peers are reachable. The host's callbacks must not block, so they only record the latest
// event for each peer, and runConnMonitor processes the events.
type conns struct {
	// kick signals that events are pending. Its capacity is one.
	kick chan struct{}
	// slots is a semaphore that limits concurrent redials.
	slots chan struct{}

	// mu guards all following fields.
	mu       sync.Mutex
	notes    map[PeerID]transport.Event
	attempts map[PeerID]*attempt
	// rejected holds the handshakes that failed because of the network secret or the protocol version.
	refused map[PeerID]transport.Event
}

// redial is an attempt to reconnect to a peer whose last connection closed. Any newer connection event for the peer
// cancels the attempt and invalidates its result.
type attempt struct {
	ctx  context.Context
	stop context.CancelFunc
	// incarnation is the peer's incarnation on the closed connection.
	incarnation transport.Incarnation
}

func newConns() *conns {
	return &conns{
		kick:  make(chan struct{}, 1),
		slots: make(chan struct{}, maxRetries),
		notes: make(map[PeerID]transport.Event),

		attempts: make(map[PeerID]*attempt),
		refused:  make(map[PeerID]transport.Event),
	}
}

// startRedial registers a redial and cancels any earlier redial of the same peer.
func (c *conns) begin(ctx context.Context, e transport.Event) *attempt {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.overtakeLocked(e.Peer)
	ctx, stop := context.WithCancel(ctx)
	a := &attempt{ctx, stop, e.Incarnation}
	c.attempts[e.Peer] = a
	return a
}

// finishRedial unregisters a redial. If the redial is still current and commit is not nil, it calls commit before any
// further event is recorded. The callback must not log, because the host waits for the mutex and a log handler may use
// the network.
func (c *conns) end(p PeerID, a *attempt, verdict func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.stop()
	if c.attempts[p] != a {
		return
	}
	delete(c.attempts, p)
	if verdict != nil {
		verdict()
	}
}

func (c *conns) overtakeLocked(p PeerID) {
	if a := c.attempts[p]; a != nil {
		a.stop()
		delete(c.attempts, p)
	}
}

// onEvent records an event from the host. It does not block.
func (c *conns) note(e transport.Event) {
	switch e.Kind {
	case transport.Connected, transport.Disconnected, transport.DuplicateIdentity:
	case transport.Refused:
		c.noteRefused(e)
		return
	case transport.IncarnationRaised:
		c.wake()
		return
	default:
		return
	}
	c.mu.Lock()
	c.notes[e.Peer] = e
	c.overtakeLocked(e.Peer)
	c.mu.Unlock()
	c.wake()
}

func (c *conns) wake() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

func (c *conns) take() map[PeerID]transport.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	notes := c.notes
	c.notes = make(map[PeerID]transport.Event)
	return notes
}

// runConnMonitor processes the host's connection events.
func (d *Discovery) runConns() {
	cancel := d.host.Watch(d.conns.note)
	defer cancel()
	for {
		d.renew()
		select {
		case <-d.loopCtx.Done():
			return
		case <-d.conns.kick:
		}
		for p, e := range d.conns.takeRefused() {
			if e.Code == link.CodeBadProof {
				d.estrange(p)
			} else {
				d.outdated(p, e.Detail)
			}
		}
		for p, e := range d.conns.take() {
			switch e.Kind {
			case transport.Connected:
				d.connected(life{p, e.Incarnation})
			case transport.Disconnected:
				if patience := patienceFor(e.Code); patience > 0 && d.store.known(p) {
					a := d.conns.begin(d.loopCtx, e)
					d.loops.Go(func() { d.tryAgain(p, a, patience) })
				}
			case transport.DuplicateIdentity:
				d.duplicateReported(0)
			}
		}
	}
}

// redialTimeout returns how long to redial a peer whose last connection closed with the code. It returns zero if the
// code does not suggest that the peer is down. A peer that shuts down announces its departure, but that message may
// have been lost.
func patienceFor(code link.Code) time.Duration {
	switch code {
	case link.CodeTimeout:
		return retrySilent
	case link.CodeUnexpectedClose, link.CodeShutdown:
		return retryBroken
	default:
		return 0
	}
}

// onConnected handles a new connection to a peer.
func (d *Discovery) connected(l life) {
	p := l.peer
	d.estranged.forget(p)
	if d.store.find(p) {
		d.log.Info("peer reached again", "peer", p)
		d.neighbours.hurry(p)
	}
	d.sample(p)
	d.registry.connected(l)
}

// redial reconnects to a peer, or marks the peer as lost if that fails.
func (d *Discovery) tryAgain(p PeerID, a *attempt, patience time.Duration) {
	var verdict func()
	var lost error
	defer func() {
		d.conns.end(p, a, verdict)
		if lost != nil {
			d.log.Info("peer lost", "peer", p, "err", lost)
			d.gone(life{p, a.incarnation}, goneAfter)
		}
	}()
	select {
	case d.conns.slots <- struct{}{}:
		defer func() { <-d.conns.slots }()
	case <-a.ctx.Done():
		return
	}
	ctx, cancel := context.WithTimeout(a.ctx, patience)
	defer cancel()
	grace := time.After(callBack)
	err := d.host.Connect(ctx, PeerAddr{ID: p})
	if err == nil || answered(err) {
		return
	}
	select {
	case <-grace:
	case <-a.ctx.Done():
		return
	}
	verdict = func() {
		if d.loopCtx.Err() == nil && !d.host.Connected(p) && d.store.lose(p, a.incarnation) {
			lost = err
		}
	}
}

// onDialFailure handles a failed dial to a peer that was not connected. The failure alone proves little, because the
// peer may be behind a NAT. The peer is marked as lost only if it has also missed three heartbeats.
func (d *Discovery) unreached(p PeerID, err error) {
	if !errors.Is(err, transport.ErrUnreachable) && !errors.Is(err, context.DeadlineExceeded) || answered(err) {
		return
	}
	quiet := stretch(d.cfg.announceEvery(d.store.size()), 3*(1+d.cfg.AnnounceJitter))
	if d.store.silence(p) > quiet && !d.host.Connected(p) && d.store.lose(p, 0) {
		d.log.Info("peer lost", "peer", p, "err", err)
		if r := d.store.record(p); r != nil {
			d.gone(life{p, transport.Incarnation(r.Entry.Start)}, 0)
		}
	}
}

// rejectedByPeer reports whether the peer actively rejected a connection, which proves that it is alive.
func answered(err error) bool {
	closed, ok := errors.AsType[*link.CloseError](err)
	return ok && closed.Remote && closed.Code != link.CodeUnexpectedClose && closed.Code != link.CodeTimeout && closed.Code != link.CodeShutdown
}
