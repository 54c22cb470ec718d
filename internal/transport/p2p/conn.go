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

// conn is one connection to a peer. It becomes usable when its hello is done.
type conn struct {
	host      *host
	raw       network.Conn
	peer      id.PeerID
	transport string
	dialed    bool // by this side
	born      time.Time
	ear       *ear         // of a TCP connection, or one through relays
	circuit   *circuitConn // what it stands on if it leads through relays; nil: it is direct

	ready      chan struct{} // closed when the hello ended, well or not
	gone       chan struct{} // closed when the connection is over for this host
	controlled chan struct{} // closed when the control stream is no longer read, if it ever was
	drained    chan struct{} // capacity one: a token when the last stream was closed

	streams atomic.Int32 // open ones, without the control stream
	early   atomic.Int32 // incoming ones that wait for the hello
	heard   atomic.Int64 // when something last arrived on a stream, on the clock
	used    atomic.Int64 // when a stream was last opened or closed, on the clock
	said    atomic.Int64 // the incarnation in this side's hello
	asked   atomic.Int64 // when that was sent, on the clock
	met     atomic.Int64 // when the peer's first ping came, on the clock; from then on the peer uses the connection, too

	// Written before ready is closed.
	incarnation transport.Incarnation // of the peer
	speaks      transport.Versions    // likewise
	order       uint64                // rises with each connection that the same side dialled

	wasUp bool // was usable at some time; guarded by the host's mutex

	hanging atomic.Bool // hangUp was called

	puncher nat.HolePuncher // used only if the connection is relayed

	mu      sync.Mutex           // guards all following fields; the host's comes first
	closed  *link.CloseError     // why it ended
	isReady bool                 // ready is closed
	begun   bool                 // there is a control stream
	greeted bool                 // the hello was done
	control network.Stream       // the control stream
	doubled bool                 // there is another connection to the peer
	silent  map[*stream]struct{} // opened by this side, and the peer does not know of them yet
}

// connOf returns the record of a library connection, making it on first sight.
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

// connected and disconnected are called by the library.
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
		h.stack.swarm.Peerstore().RemovePeer(p) // the library would remember its key for ever
	}
	h.start(func() {
		if c.hasBegun() {
			<-c.controlled // its reader finds out why
		}
		c.end(c.cause())
	})
}

// lose takes out the record of a library connection, and returns it; nil if there is none.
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

// greet does this side's part of the hello: the dialler's by itself, the acceptor's by making sure that it comes.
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
		timer.Reset(2 * farewellWait) // the control stream has the same deadline, and says goodbye
	}
	c.close(link.CodeTimeout)
}

// up makes the connection usable, unless the hello came too late or from a life that is over. It returns the reason
// if not.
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

// becomeReady ends the hello well, or returns why the connection is over already. The host is locked, so that no caller
// that waits for ready finds the connection missing from its peer's list.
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

// end notes why the connection is over for this host; the first reason stands.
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

// lost takes a connection that is over out of its peer's list, and reports what that means.
func (h *host) lost(c *conn, why *link.CloseError) {
	h.meter.close(why.Code)
	if text, level := h.detach(c, why); text != "" { // not under the mutex: a log handler may use the network
		h.log.Log(h.ctx, level, text, "peer", c.peer, "address", ipIn(c.raw.RemoteMultiaddr()), "reason", why.Reason(), "remote", why.Remote)
	}
}

// detach is the part of lost that needs the mutex. It returns what to log, if anything.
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
		// Machines that are busy say their hello too late, and are not to blame.
		if !c.dialed && !why.Remote && why.Code != link.CodeTimeout {
			h.knocks.refused(origin(c.raw), time.Now())
		}
		if h.newsLocked(c.peer, why.Code) {
			return "peer refused in the hello", slog.LevelInfo
		}
		return "peer refused in the hello", slog.LevelDebug // strangers can make any number of these
	}
	return "", 0
}

// newsLocked reports whether a refusal is worth a line in the log: that of one peer for one cause is not again soon,
// nor are many at once.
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

// refusal reports whether a connection that ended with the code before its hello was done was refused, rather than broken
// or given up in passing.
func refusal(code link.Code) bool {
	switch code {
	case link.CodeSuccess, link.CodeShutdown, link.CodeUnexpectedClose, link.CodeUnneeded, link.CodeCancelled:
		return false
	default:
		return true
	}
}

// why returns why the connection ended, nil while it lives.
func (c *conn) why() *link.CloseError {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// ended returns why the connection ended, as an error that is never nil.
func (c *conn) ended() error {
	if why := c.why(); why != nil {
		return why
	}
	return &link.CloseError{Code: link.CodeUnexpectedClose}
}

// lastHeard returns when something last arrived, on the clock.
func (c *conn) lastHeard() int64 {
	if c.ear != nil {
		return c.ear.heard.Load()
	}
	return c.heard.Load()
}

// enter and leave count the streams.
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
