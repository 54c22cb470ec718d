package p2p

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// conn is one connection to a peer. It becomes usable when the hello completes. All int64 times are [monoNow] values.
type conn struct {
	host      *host
	raw       network.Conn
	peer      id.PeerID
	transport string        // "tcp" or "quic"
	dialed    bool          // this side dialed the connection
	createdAt time.Time     // start of the hello timeout
	activity  *activityConn // tracks reads on a TCP or relayed connection; nil for QUIC
	circuit   *circuitConn  // the underlying circuit; nil for a direct connection

	ready       chan struct{} // closed when the hello succeeds or fails
	done        chan struct{} // closed when the connection is marked closed
	controlDone chan struct{} // closed when the reader of the control stream exits
	drained     chan struct{} // has capacity one; signaled when the last stream closes
	pathChanged chan struct{} // has capacity one; see [nat.RelayedConn]

	streams         atomic.Int32 // open streams, excluding the control stream
	earlyStreams    atomic.Int32 // inbound streams that are waiting for the hello
	lastFrameAt     atomic.Int64 // when the last control frame arrived, or carrier data in place of a pong
	lastCarriedAt   atomic.Int64 // when data last arrived on a carrier or a reservation; zero if none has
	pingPostponed   atomic.Bool  // carrier data currently replaces this side's pings
	rtt             atomic.Int64 // the latest round-trip time in nanoseconds; zero before the first pong
	streamBytes     atomic.Int64 // bytes that the streams have read and written, excluding the control stream
	lastUsedAt      atomic.Int64 // when a stream was last opened or closed
	sentIncarnation atomic.Int64 // the incarnation in this side's hello
	helloSentAt     atomic.Int64 // when this side's hello was sent
	firstPingAt     atomic.Int64 // when the peer's first ping arrived, which shows that the peer uses the connection

	// These fields are written before ready is closed, and are constant afterward.
	incarnation transport.Incarnation // the peer's incarnation
	versions    transport.Versions    // the protocol versions that the peer supports
	dialSeq     uint64                // increases with each connection that the same side dials

	wasUsable bool // the connection has been usable; guarded by host.mu

	tearingDown atomic.Bool // teardown has been called

	puncher nat.HolePuncher // used only if the connection is relayed

	mu             sync.Mutex           // guards the following fields; lock host.mu first
	closeErr       *link.CloseError     // why the connection closed; nil while it is open
	isReady        bool                 // ready is closed
	controlClaimed bool                 // the control stream has been claimed
	helloDone      bool                 // the hello succeeded
	control        network.Stream       // the control stream; nil until it is open
	hasDuplicate   bool                 // there is another connection to the peer
	unannounced    map[*stream]struct{} // outbound streams whose header has not been sent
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
	peerID, err := fromLibp2pID(p)
	c := &conn{
		host:        h,
		raw:         raw,
		peer:        peerID,
		transport:   "quic",
		dialed:      raw.Stat().Direction == network.DirOutbound,
		createdAt:   time.Now(),
		ready:       make(chan struct{}),
		done:        make(chan struct{}),
		controlDone: make(chan struct{}),
		pathChanged: make(chan struct{}, 1),
		drained:     make(chan struct{}, 1),
	}
	if raw.As(&c.activity) {
		c.transport = "tcp"
		c.circuit = circuitOf(c.activity)
		if c.circuit != nil {
			c.transport = c.circuit.transport
		}
	}
	var accepted *punchedInbound
	if raw.As(&accepted) {
		c.dialed = false
	}
	if c.dialed {
		h.dials++
		c.dialSeq = h.dials
	}
	c.lastUsedAt.Store(monoNow())
	if raw.IsClosed() {
		c.closeErr = &link.CloseError{Code: link.CodeUnexpectedClose, Remote: true}
		c.isReady = true
		close(c.ready)
		close(c.done)
		return c
	}
	h.conns[p] = append(h.conns[p], c)
	switch {
	case h.closing:
		h.spawnLocked(func() { c.close(link.CodeShutdown) })
	case err != nil:
		h.spawnLocked(func() { c.close(link.CodeProtocolViolation) })
	default:
		h.spawnLocked(c.runHello)
	}
	return c
}

// connected and disconnected are the swarm's notification callbacks.
func (h *host) connected(_ network.Network, raw network.Conn) {
	h.metrics.opened.Inc()
	h.connOf(raw)
}

func (h *host) disconnected(_ network.Network, raw network.Conn) {
	c := h.removeConn(raw)
	if c == nil {
		return
	}
	if p := raw.RemotePeer(); len(h.stack.swarm.ConnsToPeer(p)) == 0 {
		h.stack.swarm.Peerstore().RemovePeer(p) // Otherwise the peerstore would keep the peer's key forever.
	}
	h.spawn(func() {
		if c.isControlClaimed() {
			<-c.controlDone // The reader of the control stream determines the reason.
		}
		c.markClosed(c.awaitRemoteReason())
	})
}

// removeConn removes and returns the conn for a libp2p connection. It returns nil if there is none.
func (h *host) removeConn(raw network.Conn) *conn {
	p := raw.RemotePeer()
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.conns[p]
	i := slices.IndexFunc(list, func(c *conn) bool { return c.raw == raw })
	if i < 0 {
		return nil
	}
	c := list[i]
	h.conns[p] = slices.Delete(list, i, i+1)
	if len(list) == 1 {
		delete(h.conns, p)
	}
	return c
}

// runHello starts the hello on an outbound connection. On an inbound connection, it enforces the hello timeout.
func (c *conn) runHello() {
	if c.dialed {
		c.openControl()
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
		if !c.isControlClaimed() {
			break
		}
		timer.Reset(2 * closeWait) // The control stream has the same deadline. Let it send the reason.
	}
	c.close(link.CodeTimeout)
}

// markUsable makes the connection usable after a successful hello. It returns a close reason instead if the host or the
// connection has closed meanwhile, or if the peer's incarnation is outdated.
func (c *conn) markUsable(remote hello, rtt time.Duration) *link.CloseError {
	h := c.host
	h.mu.Lock()
	if h.closing {
		h.mu.Unlock()
		return &link.CloseError{Code: link.CodeShutdown}
	}
	st := h.peerLocked(c.peer)
	if remote.incarnation < st.newest {
		h.mu.Unlock()
		return &link.CloseError{Code: link.CodeSupplanted}
	}
	if reason := c.markReady(remote); reason != nil {
		h.mu.Unlock()
		return reason
	}
	old := h.supersedeLocked(c.peer, remote.incarnation, monoNow())
	for _, o := range old {
		st.remove(o)
	}
	if len(old) > 0 && len(st.usable) == 0 {
		h.emitLocked(transport.Event{Kind: transport.Disconnected, Peer: c.peer, Incarnation: old[0].incarnation, Code: link.CodeSupplanted})
	}
	c.wasUsable = true
	if !c.dialed {
		h.acceptLimiter.refund(sourceIP(c.raw), time.Now())
	}
	h.recordWorkingAddrLocked(c, st)
	if c.circuit == nil {
		h.nat.Wake()
	} else if c.dialed && h.cfg.Reach != transport.ReachHost {
		h.spawnLocked(func() { c.puncher.Run(h.ctx, natConn{c}, h.log) })
	}
	st.usable = append(st.usable, c)
	h.announceStreamsLocked(st)
	st.rtt = rtt
	if st.connected != nil {
		st.connected.fire()
		st.connected = nil
	}
	h.metrics.usable[c.transport].Inc()
	if len(st.usable) == 1 {
		h.emitLocked(transport.Event{Kind: transport.Connected, Peer: c.peer, Incarnation: remote.incarnation})
	} else if !st.resolving {
		st.resolving = h.spawnLocked(func() { h.resolveDuplicates(c.peer) })
	}
	h.mu.Unlock()
	if c.circuit == nil {
		h.nat.PeerReachable(c.peer)
	}
	h.closeConns(old, link.CodeSupplanted)
	h.closeConns(h.staleConns(c.peer), link.CodeTimeout)
	h.log.Debug("peer connected", "peer", c.peer, "transport", c.transport, "dialed", c.dialed)
	return nil
}

// markReady completes the hello, or returns the close reason if the connection is already closed. The caller must hold
// host.mu, so that a goroutine that waits for ready finds the connection in the peer's list.
func (c *conn) markReady(remote hello) *link.CloseError {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closeErr != nil {
		return c.closeErr
	}
	c.incarnation, c.versions = remote.incarnation, remote.versions
	if !c.dialed {
		c.dialSeq = remote.dialSeq
	}
	now := monoNow()
	c.lastUsedAt.Store(now)
	c.lastFrameAt.Store(now)
	c.isReady, c.helloDone = true, true
	close(c.ready)
	return nil
}

// markClosed marks the connection as closed and removes it from its peer. Only the first reason is kept. The socket
// stays open until [conn.teardown].
func (c *conn) markClosed(reason *link.CloseError) {
	c.mu.Lock()
	if c.closeErr != nil {
		c.mu.Unlock()
		return
	}
	c.closeErr = reason
	if !c.isReady {
		c.isReady = true
		close(c.ready)
	}
	c.mu.Unlock()
	close(c.done)
	c.host.connClosed(c, reason)
}

// connClosed removes a closed connection from its peer, and updates the metrics, events and log.
func (h *host) connClosed(c *conn, reason *link.CloseError) {
	h.metrics.countClose(reason.Code)
	// Log without the mutex, because a log handler may use the network.
	if msg, level := h.detachConn(c, reason); msg != "" {
		h.log.Log(h.ctx, level, msg, "peer", c.peer, "address", addrIP(c.raw.RemoteMultiaddr()), "reason", reason.Reason(), "remote", reason.Remote)
	}
}

// detachConn is the part of connClosed that holds the mutex. It returns the message to log, which may be empty.
func (h *host) detachConn(c *conn, reason *link.CloseError) (msg string, level slog.Level) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[c.peer]
	switch {
	case c.wasUsable:
		h.metrics.usable[c.transport].Dec()
		h.recordPathLossLocked(c, reason.Code)
		if st != nil && c.incarnation == st.newest {
			st.lastSeen = max(st.lastSeen, c.lastActivity())
		}
		if st != nil && st.remove(c) && len(st.usable) == 0 {
			h.emitLocked(transport.Event{Kind: transport.Disconnected, Peer: c.peer, Incarnation: c.incarnation, Code: reason.Code})
			return "peer disconnected", slog.LevelDebug
		}
	case isRejection(reason.Code):
		h.metrics.countRejection(reason)
		h.emitLocked(transport.Event{Kind: transport.Rejected, Peer: c.peer, Code: reason.Code, Detail: reason.Detail})
		// A hello timeout can be caused by load, so it does not count against the address.
		if !c.dialed && !reason.Remote && reason.Code != link.CodeTimeout {
			h.acceptLimiter.recordRejection(sourceIP(c.raw), time.Now())
		}
		if h.shouldLogRejectionLocked(c.peer, reason.Code) {
			return "peer rejected during the hello", slog.LevelInfo
		}
		return "peer rejected during the hello", slog.LevelDebug // Anyone can cause any number of rejections.
	}
	return "", 0
}

// shouldLogRejectionLocked reports whether to log a rejection at level info. It allows one line per peer and code in
// each rejectionLogInterval, and limits the total rate.
func (h *host) shouldLogRejectionLocked(p id.PeerID, code link.Code) bool {
	key, now := rejectionKey{p, code}, time.Now()
	if last, ok := h.loggedRejections[key]; ok && now.Sub(last) < rejectionLogInterval || !h.logLimiter.Allow() {
		return false
	}
	if len(h.loggedRejections) >= maxLoggedRejections {
		clear(h.loggedRejections)
	}
	h.loggedRejections[key] = now
	return true
}

// isRejection reports whether a connection that closed with code before the hello completed was rejected, as opposed to
// broken or abandoned.
func isRejection(code link.Code) bool {
	switch code {
	case link.CodeSuccess, link.CodeShutdown, link.CodeUnexpectedClose, link.CodeUnneeded, link.CodeCancelled:
		return false
	default:
		return true
	}
}

// closeReason returns why the connection closed, or nil while it is open.
func (c *conn) closeReason() *link.CloseError {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closeErr
}

// closedError returns the close reason as an error that is never nil.
func (c *conn) closedError() error {
	if reason := c.closeReason(); reason != nil {
		return reason
	}
	return &link.CloseError{Code: link.CodeUnexpectedClose}
}

// lastActivity returns when data last arrived, as a [monoNow] value.
func (c *conn) lastActivity() int64 {
	if c.activity != nil {
		return c.activity.lastReadAt.Load()
	}
	return c.lastFrameAt.Load()
}

// roundTrip returns the latest round-trip time, or zero if it is unknown.
func (c *conn) roundTrip() time.Duration { return time.Duration(c.rtt.Load()) }

// addStream and removeStream count the open streams.
func (c *conn) addStream(protocol string) {
	c.streams.Add(1)
	c.markUsed(protocol)
}

func (c *conn) removeStream(protocol string) {
	c.markUsed(protocol)
	if c.streams.Add(-1) == 0 {
		chans.Signal(c.drained)
	}
}
