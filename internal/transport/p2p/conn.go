package p2p

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat"
)

// conn is one connection to a peer. It becomes usable when the hello completes. All int64 times are [monoNow] values.
type conn struct {
	host      *host
	raw       network.Conn
	peer      id.PeerID
	transport string
	dialed    bool // this side dialed the connection
	born      time.Time
	ear       *ear         // tracks reads on a TCP or relayed connection; nil for QUIC
	circuit   *circuitConn // the underlying circuit; nil for a direct connection

	ready      chan struct{} // closed when the hello succeeds or fails
	gone       chan struct{} // closed when the connection is marked closed
	controlled chan struct{} // closed when the reader of the control stream exits
	drained    chan struct{} // has capacity one; signaled when the last stream closes

	streams atomic.Int32 // open streams, excluding the control stream
	early   atomic.Int32 // inbound streams that are waiting for the hello
	heard   atomic.Int64 // when the last control frame arrived
	used    atomic.Int64 // when a stream was last opened or closed
	said    atomic.Int64 // the incarnation in this side's hello
	asked   atomic.Int64 // when this side's hello was sent
	met     atomic.Int64 // when the peer's first ping arrived, which shows that the peer uses the connection

	// These fields are written before ready is closed, and are constant afterward.
	incarnation transport.Incarnation // the peer's incarnation
	speaks      transport.Versions    // the protocol versions that the peer supports
	order       uint64                // increases with each connection that the same side dials

	wasUp bool // the connection has been usable; guarded by host.mu

	hanging atomic.Bool // teardown has been called

	puncher nat.HolePuncher // used only if the connection is relayed

	mu      sync.Mutex           // guards the following fields; lock host.mu first
	closed  *link.CloseError     // why the connection closed; nil while it is open
	isReady bool                 // ready is closed
	begun   bool                 // the control stream has been claimed
	greeted bool                 // the hello succeeded
	control network.Stream       // the control stream; nil until it is open
	doubled bool                 // there is another connection to the peer
	silent  map[*stream]struct{} // outbound streams whose header has not been sent
}

// connOf returns the conn for a libp2p connection. On the first call, it creates the conn and starts the hello.
func (h *host) connOf(raw network.Conn) *conn {
	p := raw.RemotePeer()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.conns[p] {
		if c.raw == raw {
			return c
		}
	}
	who, err := idOf(p)
	c := &conn{
		host:       h,
		raw:        raw,
		peer:       who,
		transport:  "quic",
		dialed:     raw.Stat().Direction == network.DirOutbound,
		born:       time.Now(),
		ready:      make(chan struct{}),
		gone:       make(chan struct{}),
		controlled: make(chan struct{}),
		drained:    make(chan struct{}, 1),
	}
	if raw.As(&c.ear) {
		c.transport = "tcp"
		if c.circuit = circuitOf(c.ear); c.circuit != nil {
			c.transport = c.circuit.over
		}
	}
	var accepted *punchedInbound
	if raw.As(&accepted) {
		c.dialed = false
	}
	if c.dialed {
		h.dials++
		c.order = h.dials
	}
	c.used.Store(clock())
	if raw.IsClosed() {
		c.closed = &link.CloseError{Code: link.CodeUnexpectedClose, Remote: true}
		c.isReady = true
		close(c.ready)
		close(c.gone)
		return c
	}
	h.conns[p] = append(h.conns[p], c)
	switch {
	case h.closing:
		h.startLocked(func() { c.close(link.CodeShutdown) })
	case err != nil:
		h.startLocked(func() { c.close(link.CodeProtocolViolation) })
	default:
		h.startLocked(c.greet)
	}
	return c
}

// connected and disconnected are the swarm's notification callbacks.
func (h *host) connected(_ network.Network, raw network.Conn) {
	h.meter.opened.Inc()
	h.connOf(raw)
}

func (h *host) disconnected(_ network.Network, raw network.Conn) {
	c := h.lose(raw)
	if c == nil {
		return
	}
	if p := raw.RemotePeer(); len(h.stack.swarm.ConnsToPeer(p)) == 0 {
		h.stack.swarm.Peerstore().RemovePeer(p) // Otherwise the peerstore would keep the peer's key forever.
	}
	h.start(func() {
		if c.hasBegun() {
			<-c.controlled // The reader of the control stream determines the reason.
		}
		c.end(c.cause())
	})
}

// removeConn removes and returns the conn for a libp2p connection. It returns nil if there is none.
func (h *host) lose(raw network.Conn) *conn {
	p := raw.RemotePeer()
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.conns[p]
	i := slices.IndexFunc(list, func(c *conn) bool { return c.raw == raw })
	if i < 0 {
		return nil
	}
	c := list[i]
	if h.conns[p] = slices.Delete(list, i, i+1); len(list) == 1 {
		delete(h.conns, p)
	}
	return c
}

// runHello starts the hello on an outbound connection. On an inbound connection, it enforces the hello timeout.
func (c *conn) greet() {
	if c.dialed {
		c.dial()
		return
	}
	timer := time.NewTimer(helloTimeout)
	defer timer.Stop()
	for range 2 {
		select {
		case <-c.ready:
			return
		case <-timer.C:
		}
		if !c.hasBegun() {
			break
		}
		timer.Reset(2 * farewellWait) // The control stream has the same deadline. Let it send the reason.
	}
	c.close(link.CodeTimeout)
}

// markUsable makes the connection usable after a successful hello. It returns a close reason instead if the host or the
// connection has closed meanwhile, or if the peer's incarnation is outdated.
func (c *conn) up(theirs hello, rtt time.Duration) *link.CloseError {
	h := c.host
	h.mu.Lock()
	if h.closing {
		h.mu.Unlock()
		return &link.CloseError{Code: link.CodeShutdown}
	}
	st := h.peerLocked(c.peer)
	if theirs.incarnation < st.newest {
		h.mu.Unlock()
		return &link.CloseError{Code: link.CodeSupplanted}
	}
	if why := c.becomeReady(theirs); why != nil {
		h.mu.Unlock()
		return why
	}
	old := h.supersedeLocked(c.peer, theirs.incarnation, clock())
	for _, o := range old {
		st.remove(o)
	}
	if len(old) > 0 && len(st.usable) == 0 {
		h.emitLocked(transport.Event{Kind: transport.Disconnected, Peer: c.peer, Incarnation: old[0].incarnation, Code: link.CodeSupplanted})
	}
	c.wasUp = true
	if !c.dialed {
		h.knocks.letIn(origin(c.raw), time.Now())
	}
	h.workedLocked(c, st)
	if c.circuit == nil {
		h.nat.Wake()
	} else if c.dialed && h.cfg.Reach != transport.ReachHost {
		h.startLocked(func() { c.puncher.Run(h.ctx, natConn{c}, h.log) })
	}
	st.usable = append(st.usable, c)
	h.introduceLocked(st)
	st.rtt = rtt
	if st.arrival != nil {
		st.arrival.end()
		st.arrival = nil
	}
	h.meter.usable[c.transport].Inc()
	if len(st.usable) == 1 {
		h.emitLocked(transport.Event{Kind: transport.Connected, Peer: c.peer, Incarnation: theirs.incarnation})
	} else if !st.resolving {
		st.resolving = h.startLocked(func() { h.resolveDuplicates(c.peer) })
	}
	h.mu.Unlock()
	h.drop(old, link.CodeSupplanted)
	h.drop(h.outdone(c.peer), link.CodeTimeout)
	h.log.Debug("peer connected", "peer", c.peer, "transport", c.transport, "dialed", c.dialed)
	return nil
}

// markReady completes the hello, or returns the close reason if the connection is already closed. The caller must hold
// host.mu, so that a goroutine that waits for ready finds the connection in the peer's list.
func (c *conn) becomeReady(theirs hello) *link.CloseError {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed != nil {
		return c.closed
	}
	c.incarnation, c.speaks = theirs.incarnation, theirs.speaks
	if !c.dialed {
		c.order = theirs.order
	}
	now := clock()
	c.used.Store(now)
	c.heard.Store(now)
	c.isReady, c.greeted = true, true
	close(c.ready)
	return nil
}

// markClosed marks the connection as closed and removes it from its peer. Only the first reason is kept. The socket
// stays open until [conn.teardown].
func (c *conn) end(why *link.CloseError) {
	c.mu.Lock()
	if c.closed != nil {
		c.mu.Unlock()
		return
	}
	c.closed = why
	if !c.isReady {
		c.isReady = true
		close(c.ready)
	}
	c.mu.Unlock()
	close(c.gone)
	c.host.lost(c, why)
}

// connClosed removes a closed connection from its peer, and updates the metrics, events and log.
func (h *host) lost(c *conn, why *link.CloseError) {
	h.meter.close(why.Code)
	// Log without the mutex, because a log handler may use the network.
	if text, level := h.detach(c, why); text != "" {
		h.log.Log(h.ctx, level, text, "peer", c.peer, "address", ipIn(c.raw.RemoteMultiaddr()), "reason", why.Reason(), "remote", why.Remote)
	}
}

// detachConn is the part of connClosed that holds the mutex. It returns the message to log, which may be empty.
func (h *host) detach(c *conn, why *link.CloseError) (text string, level slog.Level) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[c.peer]
	switch {
	case c.wasUp:
		h.meter.usable[c.transport].Dec()
		if st != nil && c.incarnation == st.newest {
			st.seen = max(st.seen, c.lastHeard())
		}
		if st != nil && st.remove(c) && len(st.usable) == 0 {
			h.emitLocked(transport.Event{Kind: transport.Disconnected, Peer: c.peer, Incarnation: c.incarnation, Code: why.Code})
			return "peer disconnected", slog.LevelDebug
		}
	case refusal(why.Code):
		h.meter.refuse(why)
		h.emitLocked(transport.Event{Kind: transport.Refused, Peer: c.peer, Code: why.Code, Detail: why.Detail})
		// A hello timeout can be caused by load, so it does not count against the address.
		if !c.dialed && !why.Remote && why.Code != link.CodeTimeout {
			h.knocks.refused(origin(c.raw), time.Now())
		}
		if h.newsLocked(c.peer, why.Code) {
			return "peer rejected during the hello", slog.LevelInfo
		}
		return "peer rejected during the hello", slog.LevelDebug // Anyone can cause any number of rejections.
	}
	return "", 0
}

// shouldLogRejectionLocked reports whether to log a rejection at level info. It allows one line per peer and code in
// each rejectionLogInterval, and limits the total rate.
func (h *host) newsLocked(p id.PeerID, code link.Code) bool {
	key, now := loggedRefusal{p, code}, time.Now()
	if last, ok := h.told[key]; ok && now.Sub(last) < tellAgain || !h.loud.Allow() {
		return false
	}
	if len(h.told) >= toldMax {
		clear(h.told)
	}
	h.told[key] = now
	return true
}

// isRejection reports whether a connection that closed with code before the hello completed was rejected, as opposed to
// broken or abandoned.
func refusal(code link.Code) bool {
	switch code {
	case link.CodeSuccess, link.CodeShutdown, link.CodeUnexpectedClose, link.CodeUnneeded, link.CodeCancelled:
		return false
	default:
		return true
	}
}

// closeReason returns why the connection closed, or nil while it is open.
func (c *conn) why() *link.CloseError {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// closedError returns the close reason as an error that is never nil.
func (c *conn) ended() error {
	if why := c.why(); why != nil {
		return why
	}
	return &link.CloseError{Code: link.CodeUnexpectedClose}
}

// lastActivity returns when data last arrived, as a [monoNow] value.
func (c *conn) lastHeard() int64 {
	if c.ear != nil {
		return c.ear.heard.Load()
	}
	return c.heard.Load()
}

// addStream and removeStream count the open streams.
func (c *conn) enter() {
	c.streams.Add(1)
	c.used.Store(clock())
}

func (c *conn) leave() {
	c.used.Store(clock())
	if c.streams.Add(-1) == 0 {
		select {
		case c.drained <- struct{}{}:
		default:
		}
	}
}
