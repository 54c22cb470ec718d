package relay

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// frame is the unit of data on a carrier. It has a length prefix, as [link.Reader] expects.
type frame struct {
	end  bool   // the sender has closed, and no data follows
	at   uint64 // stream offset of data
	read uint64 // offset up to which the sender's application has read
	data []byte
}

const frameHeader = 1 + 8 + 8

func (f *frame) Fields(c *wirefmt.Cursor) {
	c.Bool(&f.end)
	c.Fixed64(&f.at)
	c.Fixed64(&f.read)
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
func Begin(ctx context.Context, s Carrier, spawn func(func()) bool) (*Conn, error) {
	c := newConn(spawn, true)
	if err := c.carryOn(ctx, s); err != nil {
		return nil, err
	}
	return c, nil
}

// Migrate makes s the carrier of the connection. s must lead to the same peer. Only the dialer may call Migrate. It may
// try several streams concurrently, and should cancel the other calls when one succeeds. On failure, Migrate aborts s
// and keeps the current carrier.
func (c *Conn) Move(ctx context.Context, s Carrier) error { return c.carryOn(ctx, s) }

func (c *Conn) carryOn(ctx context.Context, s Carrier) error {
	stop := context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })
	defer stop()
	c.mu.Lock()
	first := c.turns == 0
	turn := c.turns
	c.turns++
	open := opening{session: c.session, turn: turn, received: c.received, proof: prove(c.key, dialler, turn, c.received)}
	key, over := c.key, c.err
	c.mu.Unlock()
	err := over
	if err == nil && !first && key == nil {
		err = errLost
	}
	var answer acceptance
	if err == nil {
		limit(s, messageTime)
		err = link.Send(s, &open)
	}
	if err == nil {
		err = link.Receive(s, messageMax, &answer)
	}
	if err == nil && !sameProof(answer.proof, prove(key, acceptor, turn, answer.received)) {
		err = errMessage
	}
	if err == nil && !stop() {
		err = context.Cause(ctx)
	}
	if err == nil {
		limit(s, 0)
		err = c.install(s, turn, answer.received)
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
func limit(s link.Stream, d time.Duration) {
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	s.SetReadDeadline(t)
	s.SetWriteDeadline(t)
}

// errStaleCarrier reports a candidate carrier that a later candidate has overtaken.
var errLate = errors.New("a newer stream already carries the connection")

// install makes s the carrier, unless a stream with a higher sequence number is already installed. received is the
// offset up to which the peer has received data. Transmission resumes there.
func (c *Conn) install(s Carrier, turn, received uint64) error {
	c.mu.Lock()
	defer c.unlock()
	switch {
	case c.err != nil:
		return c.err
	case turn < c.taken:
		return errLate
	case received > c.confirmed+uint64(c.out.Len()):
		return errMessage
	}
	if old := c.carrier; old != nil {
		c.later = append(c.later, func() { old.Abort(link.CodeSuccess) })
	}
	c.carrier, c.via, c.taken = s, s.Peer(), turn+1
	c.sent = max(received, c.confirmed)
	c.since, c.marked = time.Now(), 0
	c.ackDue, c.finished = true, false
	c.changed.Broadcast()
	c.later = append(c.later, func() { c.receive(s) }, func() { c.send(s) })
	return nil
}

// carrierFailed handles an error on a carrier. The connection stays open if it can still migrate.
func (c *Conn) broke(s link.Stream, err error) {
	c.mu.Lock()
	defer c.unlock()
	if c.carrier != s {
		return
	}
	if c.key == nil || c.closed {
		c.failLocked(errLost, codeOf(err))
		return
	}
	c.later = append(c.later, func() { s.Abort(codeOf(err)) })
	c.carrier = nil
	c.changed.Broadcast()
	c.tellLost()
}

// sendLoop writes frames to s until s is no longer the carrier.
func (c *Conn) send(s link.Stream) {
	var buf []byte
	for {
		c.mu.Lock()
		for c.carrier == s && !c.pendingLocked() {
			if cap(buf) > keptSize {
				buf = nil
			}
			c.changed.Wait()
		}
		if c.carrier != s {
			c.mu.Unlock()
			return
		}
		waiting := c.out.Bytes()[c.sent-c.confirmed:]
		f := frame{at: c.sent, read: c.readLocked(), data: waiting[:min(len(waiting), frameMax)]}
		f.end = c.closed && len(f.data) == len(waiting)
		buf = appendFrame(buf[:0], &f)
		c.sent += uint64(len(f.data))
		if len(f.data) > 0 && c.marked <= c.confirmed {
			c.marked, c.markedAt = c.sent, time.Now()
		}
		c.told, c.ackDue = f.read, false
		c.mu.Unlock()
		if _, err := s.Write(buf); err != nil {
			c.broke(s, err)
			return
		}
		if f.end {
			c.finishedOn(s)
		}
	}
}

// markFinSent records that all data and the final frame have been written to s.
func (c *Conn) finishedOn(s link.Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier == s {
		c.finished = true
		c.changed.Broadcast()
	}
}

func (c *Conn) pendingLocked() bool {
	return c.sent < c.confirmed+uint64(c.out.Len()) || c.ackDue || c.closed && !c.finished
}

// receiveLoop reads frames from s until s is no longer the carrier.
func (c *Conn) receive(s link.Stream) {
	in := link.NewReader(s, frameHeader+frameMax)
	for {
		b, err := in.Next()
		if err != nil {
			c.broke(s, err)
			return
		}
		var f frame
		if wirefmt.Decode(b, &f) != nil || !c.take(s, &f) {
			c.broke(s, errMessage) // The relay may have corrupted the frame, so another carrier may work.
			return
		}
	}
}

// handleFrame processes a received frame. It returns false if the frame violates the protocol.
func (c *Conn) take(s link.Stream, f *frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier != s {
		return true // The peer retransmits the frame on the new carrier.
	}
	if f.read > c.confirmed+uint64(c.out.Len()) || f.at > c.received {
		return false
	}
	if f.read > c.confirmed {
		c.out.Next(int(f.read - c.confirmed))
		release(&c.out)
		c.confirmed = f.read
		c.sent = max(c.sent, f.read)
		c.since = time.Now()
	}
	if known := c.received - f.at; known < uint64(len(f.data)) {
		fresh := f.data[known:]
		if c.in.Len()+len(fresh) > window {
			return false
		}
		if !c.closed { // Discard data after Close.
			c.in.Write(fresh)
		}
		c.received += uint64(len(fresh))
	}
	c.eof = c.eof || f.end
	c.changed.Broadcast()
	return true
}

// maxSessions bounds the inbound relayed connections of a host.
const sessionsMax = 1024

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
func (a *Sessions) Carry(s Carrier) (c *Conn, from id.PeerID, err error) {
	limit(s, messageTime)
	var who caller
	var open opening
	if err = link.Receive(s, messageMax, &who); err == nil {
		err = link.Receive(s, messageMax, &open)
	}
	if err == nil {
		c, err = a.open(s, &open)
	}
	if err != nil {
		s.Abort(codeOf(err))
		return nil, who.peer, err
	}
	return c, who.peer, nil
}

func (a *Sessions) open(s Carrier, open *opening) (fresh *Conn, err error) {
	a.mu.Lock()
	c := a.all[open.session]
	switch {
	case c == nil && open.turn > 0:
		err = &link.CloseError{Code: link.CodeUnknownPeer}
	case c != nil && open.turn == 0:
		err = errMessage
	case c == nil && len(a.all) >= sessionsMax:
		err = &link.CloseError{Code: link.CodeOverloaded}
	case c == nil:
		c = newConn(a.spawn, false)
		c.session, c.forget = open.session, a.forget
		a.all[open.session] = c
		fresh = c
	}
	a.mu.Unlock()
	if err == nil {
		err = c.accept(s, open)
	}
	if err != nil && fresh != nil {
		fresh.fail(err, codeOf(err))
		fresh = nil
	}
	return fresh, err
}

func (a *Sessions) forget(session [16]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.all, session)
}

// accept responds to an attachRequest. The dialer may be trying several streams, so s becomes the carrier only when the
// dialer sends a frame on it.
func (c *Conn) accept(s Carrier, open *opening) error {
	c.mu.Lock()
	err := c.err
	if err == nil && (open.turn < c.taken || open.turn > 0 && c.key == nil ||
		!sameProof(open.proof, prove(c.key, dialler, open.turn, open.received))) {
		err = errors.New("stream is not authenticated by the peer")
	}
	answer := acceptance{received: c.received, proof: prove(c.key, acceptor, open.turn, c.received)}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if err := link.Send(s, &answer); err != nil {
		return err
	}
	if open.turn > 0 {
		chosen := &begun{Carrier: s, first: make([]byte, 1)}
		if _, err := io.ReadFull(s, chosen.first); err != nil { // Wait for the first byte of the first frame.
			return err
		}
		s = chosen
	}
	limit(s, 0)
	return c.install(s, open.turn, open.received)
}

// peekedCarrier is a carrier that first returns bytes that have already been read from it.
type begun struct {
	Carrier
	first []byte
}

func (s *begun) Read(b []byte) (int, error) {
	if len(s.first) == 0 {
		return s.Carrier.Read(b)
	}
	n := copy(b, s.first)
	s.first = s.first[n:]
	return n, nil
}
