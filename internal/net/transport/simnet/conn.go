package simnet

import (
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// conn is a connection. It holds both endpoints.
type conn struct {
	number           uint64
	dialer, acceptor endpoint
}

// state is the state of an endpoint. The acceptor starts as idle and the dialer as handshaking.
type state uint8

const (
	idle        state = iota // the dial has not arrived yet
	handshaking              // the hello is in progress
	usable
	closed
)

// maxStreams is the number of streams that the peer may have open on one connection. Further streams are aborted with
// CodeOverloaded.
const maxStreams = 1024

// endpoint is one side of a connection. It sends all messages through its pipe, so they arrive in order.
type endpoint struct {
	f     *Fabric
	conn  *conn
	host  *host // nil while idle
	dial  *dial // nil for the acceptor
	self  id.PeerID
	peer  id.PeerID
	other *endpoint
	out   pipe

	state        state
	incarnation  transport.Incarnation // the peer's incarnation
	versions     transport.Versions    // the peer's protocol versions
	since        time.Time             // when the endpoint became usable
	lastReceived time.Time             // when the last message arrived
	rtt          time.Duration
	streams      map[uint64]*stream
	opened       uint64 // number of streams that this side has opened
	accepted     int    // number of open streams that the peer opened
}

// connect creates a connection for a dial that has not been sent yet, and returns the dialer's endpoint.
func (f *Fabric) connect(d *dial) *endpoint {
	h, peer := d.host, d.peer
	c := &conn{number: f.nextSeq()}
	c.dialer = endpoint{f: f, conn: c, host: h, dial: d, self: h.id, peer: peer, other: &c.acceptor, state: handshaking}
	c.acceptor = endpoint{f: f, conn: c, self: peer, peer: h.id, other: &c.dialer}
	for _, e := range []*endpoint{&c.dialer, &c.acceptor} {
		e.out = pipe{f: f, dir: direction{e.self, e.peer}}
		e.streams = make(map[uint64]*stream)
	}
	f.conns[c.number] = c
	return &c.dialer
}

// send delivers a message of the given size by running fn on arrival. The message is dropped if this side is closed now
// or the other side is closed on arrival.
func (e *endpoint) send(size int, fn func()) {
	if e.state == closed {
		return
	}
	e.out.send(size, func() {
		if e.other.state == closed {
			return
		}
		e.other.lastReceived = time.Now()
		fn()
	})
}

// establish marks the endpoint as usable after a successful hello.
func (e *endpoint) establish(rtt time.Duration) {
	h := e.host
	e.state = usable
	e.since = time.Now()
	e.lastReceived = e.since
	// A real hello follows the handshakes of the transport, so its round trip includes no outage that has delayed the dial.
	// The limit also omits queues and retransmissions, which the first heartbeat measures.
	e.rtt = min(rtt, e.f.linkOf(e.out.dir).controlDelay()+e.f.linkOf(e.other.out.dir).controlDelay())
	h.supersede(e.peer, e.incarnation, e.lastReceived)
	h.conns[e.peer] = append(h.conns[e.peer], e)
	if len(h.conns[e.peer]) == 1 {
		h.emit(transport.Event{Kind: transport.Connected, Peer: e.peer, Incarnation: e.incarnation})
	}
	if d := h.dials[e.peer]; d != nil {
		d.finish(nil)
	}
	e.f.after(e.host.heartbeat, e.heartbeat)
}

// heartbeat pings the peer, or closes the connection if the peer has been silent for too long. It reschedules itself
// until the endpoint is closed.
func (e *endpoint) heartbeat() {
	if e.state != usable {
		return
	}
	now := time.Now()
	next := now.Add(e.host.heartbeat)
	if !e.f.paused[e.self] {
		dead := e.lastReceived.Add(e.host.deadAfter)
		if !now.Before(dead) {
			e.close(link.CodeTimeout)
			return
		}
		if dead.Before(next) {
			next = dead
		}
		held := e.f.isBlocked(e.out.dir) || e.f.isBlocked(e.other.out.dir) // an outage is not a round trip
		e.send(controlSize, func() {
			e.other.send(controlSize, func() {
				if !held {
					e.rtt = time.Since(now)
				}
			})
		})
	}
	e.f.at(next, e.heartbeat)
}

// close closes the connection and sends the code to the peer.
func (e *endpoint) close(code link.Code) {
	if e.state == closed {
		return
	}
	var newest transport.Incarnation
	var silence time.Duration
	if code == link.CodeSupplanted {
		newest, silence = e.host.newest[e.peer].incarnation, e.host.silence(e.peer)
	}
	sent := time.Now()
	e.send(controlSize, func() {
		if code == link.CodeSupplanted {
			if e.other.state != usable { // the rejected incarnation has just started, so the transit time matters
				silence += time.Since(sent)
			}
			e.other.host.handleSupplanted(newest, silence)
		}
		cause := e.other.closeError(code)
		cause.Remote = true
		e.other.closeLocal(cause)
	})
	e.closeLocal(e.closeError(code))
}

// closeLocal closes this endpoint without notifying the peer.
func (e *endpoint) closeLocal(cause *link.CloseError) {
	was := e.state
	if was == closed {
		return
	}
	e.state = closed
	for _, n := range slices.Sorted(maps.Keys(e.streams)) {
		e.streams[n].connectionLost(cause)
	}
	clear(e.streams)
	if was == usable {
		e.host.removeConn(e, cause)
	} else {
		if cause.Remote && cause.Code != link.CodeUnexpectedClose && cause.Code != link.CodeShutdown {
			e.reportRejection(cause)
		}
		if e.dial != nil {
			e.dial.attemptFailed(cause)
		}
	}
	if o := e.other; o.state == closed || o.state == idle {
		delete(e.f.conns, e.conn.number)
		e.out.drop()
		o.out.drop()
	}
}

// wakeAll wakes all blocked calls on the endpoint's streams.
func (e *endpoint) wakeAll() {
	for _, s := range e.streams {
		s.wake()
	}
}

// handleOpen handles a stream that the peer has opened.
func (e *endpoint) handleOpen(number uint64, protocol string) {
	if e.state != usable {
		return
	}
	handler := e.host.handlers[protocol]
	code := link.CodeUnknownProtocol
	if e.accepted >= maxStreams {
		handler, code = nil, link.CodeOverloaded
	}
	if handler == nil {
		e.send(controlSize, func() { e.other.handleAbort(number, code) })
		return
	}
	s := newStream(e, number, protocol)
	s.announced, s.inbound = true, true
	e.accepted++
	e.streams[number] = s
	e.host.wg.Go(func() { handler(s) })
}

// handleAbort handles the peer's abort of a stream.
func (e *endpoint) handleAbort(number uint64, code link.Code) {
	if s := e.streams[number]; s != nil {
		s.fail(&link.CloseError{Code: code, Remote: true})
	}
}
