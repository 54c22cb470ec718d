package relay

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// frame is the unit of data on a carrier. It has a length prefix, as [link.Reader] expects.
type frame struct {
	fin    bool   // the sender has closed, and no data follows
	offset uint64 // stream offset of data
	ack    uint64 // offset up to which the sender's application has read
	data   []byte
}

const frameHeader = 1 + 8 + 8

func (f *frame) Fields(c *wirefmt.Coder) {
	c.Bool(&f.fin)
	c.Fixed64(&f.offset)
	c.Fixed64(&f.ack)
	c.Rest(&f.data)
}

func appendFrame(dst []byte, f *frame) []byte {
	n := frameHeader + len(f.data)
	return wirefmt.Append(append(dst, byte(n>>24), byte(n>>16), byte(n>>8), byte(n)), f)
}

// Carrier is a stream that can carry a connection.
type Carrier interface {
	link.Stream
	Peer() id.PeerID // the remote end of the stream: a relay, or the peer itself
}

// Dial creates a connection on a stream to the peer; see [RequestCircuit]. On failure, it aborts the stream.
//
// spawn must run its argument in a new goroutine, or return false if the host is closed. These goroutines exit soon
// after the connection is closed.
func Dial(ctx context.Context, s Carrier, spawn func(func()) bool) (*Conn, error) {
	c := newConn(spawn, true)
	if err := c.attach(ctx, s); err != nil {
		return nil, err
	}
	return c, nil
}

// Migrate makes s the carrier of the connection. s must lead to the same peer. Only the dialer may call Migrate. It may
// try several streams concurrently, and should cancel the other calls when one succeeds. On failure, Migrate aborts s
// and keeps the current carrier.
func (c *Conn) Migrate(ctx context.Context, s Carrier) error { return c.attach(ctx, s) }

func (c *Conn) attach(ctx context.Context, s Carrier) error {
	stop := context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })
	defer stop()
	c.mu.Lock()
	first := c.nextSeq == 0
	seq := c.nextSeq
	c.nextSeq++
	req := attachRequest{session: c.session, seq: seq, received: c.received, proof: prove(c.key, dialer, seq, c.received)}
	key, connErr := c.key, c.err
	c.mu.Unlock()
	err := connErr
	if err == nil && !first && key == nil {
		err = errPathLost
	}
	var resp attachResponse
	if err == nil {
		setTimeout(s, messageTimeout)
		err = link.Send(s, &req)
	}
	if err == nil {
		err = link.Receive(s, maxMessageSize, &resp)
	}
	if err == nil && !sameProof(resp.proof, prove(key, acceptor, seq, resp.received)) {
		err = errBadMessage
	}
	if err == nil && !stop() {
		err = context.Cause(ctx)
	}
	if err == nil {
		setTimeout(s, 0)
		err = c.install(s, seq, resp.received)
	}
	if err != nil {
		s.Abort(codeOf(err))
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
	}
	return err
}

// setTimeout sets the read and write deadlines of a stream to d from now. Zero clears them.
func setTimeout(s link.Stream, d time.Duration) {
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	s.SetReadDeadline(t)
	s.SetWriteDeadline(t)
}

// errStaleCarrier reports a candidate carrier that a later candidate has overtaken.
var errStaleCarrier = errors.New("a newer stream already carries the connection")

// install makes s the carrier, unless a stream with a higher sequence number is already installed. received is the
// offset up to which the peer has received data. Transmission resumes there.
func (c *Conn) install(s Carrier, seq, received uint64) error {
	c.mu.Lock()
	defer c.unlock()
	switch {
	case c.err != nil:
		return c.err
	case seq < c.minSeq:
		return errStaleCarrier
	case received > c.acked+uint64(c.out.Len()):
		return errBadMessage
	}
	if old := c.carrier; old != nil {
		c.deferred = append(c.deferred, func() { old.Abort(link.CodeSuccess) })
	}
	c.carrier, c.via, c.minSeq = s, s.Peer(), seq+1
	c.sent = max(received, c.acked)
	c.progressAt, c.probeOffset, c.pacer = time.Now(), 0, pacer{limit: initialPacingLimit}
	c.ackDue, c.finSent = true, false
	c.changed.Broadcast()
	c.deferred = append(c.deferred, func() { c.receiveLoop(s) }, func() { c.sendLoop(s) })
	return nil
}

// carrierFailed handles an error on a carrier. The connection stays open if it can still migrate.
func (c *Conn) carrierFailed(s link.Stream, err error) {
	c.mu.Lock()
	defer c.unlock()
	if c.carrier != s {
		return
	}
	if c.key == nil || c.closed {
		c.failLocked(errPathLost, codeOf(err))
		return
	}
	c.deferred = append(c.deferred, func() { s.Abort(codeOf(err)) })
	c.carrier = nil
	c.changed.Broadcast()
	c.notifyLost()
}

// sendLoop writes frames to s until s is no longer the carrier.
func (c *Conn) sendLoop(s link.Stream) {
	var buf []byte
	for {
		c.mu.Lock()
		for c.carrier == s && !c.pendingLocked() {
			if cap(buf) > maxIdleBuffer {
				buf = nil
			}
			c.changed.Wait()
		}
		if c.carrier != s {
			c.mu.Unlock()
			return
		}
		pending := c.out.Bytes()[c.sent-c.acked:]
		f := frame{offset: c.sent, ack: c.readOffsetLocked(), data: pending[:min(len(pending), maxFrameData)]}
		f.fin = c.closed && len(f.data) == len(pending)
		buf = appendFrame(buf[:0], &f)
		// A deferred acknowledgment does not measure the path, so new data replaces its probe.
		deferrable := !c.dialed && c.sent-c.acked <= maxDeferredBytes
		c.sent += uint64(len(f.data))
		if len(f.data) > 0 && (c.probeOffset <= c.acked || deferrable) {
			c.probeOffset, c.probeSentAt = c.sent, time.Now()
		}
		c.lastAck, c.ackDue = f.ack, false
		c.mu.Unlock()
		if _, err := s.Write(buf); err != nil {
			c.carrierFailed(s, err)
			return
		}
		if f.fin {
			c.markFinSent(s)
		}
	}
}

// markFinSent records that all data and the final frame have been written to s.
func (c *Conn) markFinSent(s link.Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier == s {
		c.finSent = true
		c.changed.Broadcast()
	}
}

func (c *Conn) pendingLocked() bool {
	return c.sent < c.acked+uint64(c.out.Len()) || c.ackDue || c.closed && !c.finSent
}

// receiveLoop reads frames from s until s is no longer the carrier.
func (c *Conn) receiveLoop(s link.Stream) {
	in := link.NewReader(s, frameHeader+maxFrameData)
	for {
		b, err := in.Next()
		if err != nil {
			c.carrierFailed(s, err)
			return
		}
		var f frame
		if wirefmt.Decode(b, &f) != nil || !c.handleFrame(s, &f) {
			c.carrierFailed(s, errBadMessage) // The relay may have corrupted the frame, so another carrier may work.
			return
		}
	}
}

// handleFrame processes a received frame. It returns false if the frame violates the protocol.
func (c *Conn) handleFrame(s link.Stream, f *frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier != s {
		return true // The peer retransmits the frame on the new carrier.
	}
	if f.ack > c.acked+uint64(c.out.Len()) || f.offset > c.received {
		return false
	}
	if f.ack > c.acked {
		if c.acked < c.probeOffset && c.probeOffset <= f.ack {
			c.pacer.sample(time.Since(c.probeSentAt))
		}
		c.out.Next(int(f.ack - c.acked))
		releaseBuffer(&c.out)
		c.acked = f.ack
		c.sent = max(c.sent, f.ack)
		c.progressAt = time.Now()
	}
	if known := c.received - f.offset; known < uint64(len(f.data)) {
		fresh := f.data[known:]
		if c.in.Len()+len(fresh) > window {
			return false
		}
		if !c.closed { // Discard data after Close.
			c.in.Write(fresh)
		}
		c.received += uint64(len(fresh))
	}
	c.eof = c.eof || f.fin
	c.changed.Broadcast()
	return true
}

// maxSessions bounds the inbound relayed connections of a host.
const maxSessions = 1024

// Sessions holds the inbound relayed connections of a host. It is safe for concurrent use.
type Sessions struct {
	spawn func(func()) bool

	mu  sync.Mutex
	all map[[16]byte]*Conn
}

// NewSessions returns an empty set. See [Dial] for spawn.
func NewSessions(spawn func(func()) bool) *Sessions {
	return &Sessions{spawn: spawn, all: make(map[[16]byte]*Conn)}
}

// Accept handles a stream of [CarrierProtocol]. It returns a new connection, or nil if the stream becomes the carrier
// of an existing connection. from is the dialer according to the stream's header, and is not authenticated. On failure,
// Accept aborts the stream.
func (ss *Sessions) Accept(s Carrier) (c *Conn, from id.PeerID, err error) {
	setTimeout(s, messageTimeout)
	var header carrierHeader
	var req attachRequest
	if err = link.Receive(s, maxMessageSize, &header); err == nil {
		err = link.Receive(s, maxMessageSize, &req)
	}
	if err == nil {
		c, err = ss.open(s, &req)
	}
	if err != nil {
		s.Abort(codeOf(err))
		return nil, header.peer, err
	}
	return c, header.peer, nil
}

func (ss *Sessions) open(s Carrier, req *attachRequest) (fresh *Conn, err error) {
	ss.mu.Lock()
	c := ss.all[req.session]
	switch {
	case c == nil && req.seq > 0:
		err = &link.CloseError{Code: link.CodeUnknownPeer}
	case c != nil && req.seq == 0:
		err = errBadMessage
	case c == nil && len(ss.all) >= maxSessions:
		err = &link.CloseError{Code: link.CodeOverloaded}
	case c == nil:
		c = newConn(ss.spawn, false)
		c.session, c.onClose = req.session, ss.remove
		ss.all[req.session] = c
		fresh = c
	}
	ss.mu.Unlock()
	if err == nil {
		err = c.accept(s, req)
	}
	if err != nil && fresh != nil {
		fresh.fail(err, codeOf(err))
		fresh = nil
	}
	return fresh, err
}

func (ss *Sessions) remove(session [16]byte) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.all, session)
}

// accept responds to an attachRequest. The dialer may be trying several streams, so s becomes the carrier only when the
// dialer sends a frame on it.
func (c *Conn) accept(s Carrier, req *attachRequest) error {
	c.mu.Lock()
	err := c.err
	if err == nil && (req.seq < c.minSeq || req.seq > 0 && c.key == nil ||
		!sameProof(req.proof, prove(c.key, dialer, req.seq, req.received))) {
		err = errors.New("stream is not authenticated by the peer")
	}
	resp := attachResponse{received: c.received, proof: prove(c.key, acceptor, req.seq, c.received)}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if err := link.Send(s, &resp); err != nil {
		return err
	}
	if req.seq > 0 {
		chosen := &peekedCarrier{Carrier: s, peeked: make([]byte, 1)}
		if _, err := io.ReadFull(s, chosen.peeked); err != nil { // Wait for the first byte of the first frame.
			return err
		}
		s = chosen
	}
	setTimeout(s, 0)
	return c.install(s, req.seq, req.received)
}

// peekedCarrier is a carrier that first returns bytes that have already been read from it.
type peekedCarrier struct {
	Carrier
	peeked []byte
}

func (c *peekedCarrier) Read(b []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Carrier.Read(b)
	}
	n := copy(b, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}
