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

// frame is what a carrier carries, behind its length as [link.Reader] reads it.
type frame struct {
	end  bool   // nothing follows the data: the sender has closed
	at   uint64 // offset of the data
	read uint64 // up to where the sender has read what it received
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
	Peer() id.PeerID // at the other end: a relay, or the peer itself
}

// Begin makes a connection on a stream that leads to the peer, see [Call]. spawn starts a goroutine, which ends soon after
// the connection is closed, or returns false. When Begin fails it has aborted the stream.
func Begin(ctx context.Context, s Carrier, spawn func(func()) bool) (*Conn, error) {
	c := newConn(spawn, true)
	if err := c.carryOn(ctx, s); err != nil {
		return nil, err
	}
	return c, nil
}

// Move has another stream carry the connection, which must lead to the same peer. The end that dialled calls it, also for
// several streams at a time, and cancels the other calls when one returns. When it fails the stream is aborted, and the
// carrier is as before.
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

// limit bounds what is read from a stream and written to it from now on. Zero: it is not bounded.
func limit(s link.Stream, d time.Duration) {
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	s.SetReadDeadline(t)
	s.SetWriteDeadline(t)
}

// errLate reports a stream whose connection another one carries since.
var errLate = errors.New("a later stream carries the connection")

// install makes a stream the carrier, unless it is the turn of a later one. The other end has received everything before the
// offset.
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

// broke is called when a carrier failed.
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

// send writes frames to a carrier until it is one no more.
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

// finishedOn notes that a carrier has everything, and the end.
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

// receive reads frames from a carrier until it is one no more.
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
			c.broke(s, errMessage) // by the relay, perhaps
			return
		}
	}
}

// take takes a frame. It returns false if the frame cannot be from a correct peer.
func (c *Conn) take(s link.Stream, f *frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier != s {
		return true // what it says comes again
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
		if !c.closed { // after Close nothing is read any more
			c.in.Write(fresh)
		}
		c.received += uint64(len(fresh))
	}
	c.eof = c.eof || f.end
	c.changed.Broadcast()
	return true
}

// sessionsMax bounds the connections that others have dialled to a host through relays.
const sessionsMax = 1024

// Sessions are the connections that others have dialled to a host. It is safe for concurrent use.
type Sessions struct {
	spawn func(func()) bool

	mu  sync.Mutex
	all map[[16]byte]*Conn
}

// NewSessions returns an empty set. spawn is as in [Begin].
func NewSessions(spawn func(func()) bool) *Sessions {
	return &Sessions{spawn: spawn, all: make(map[[16]byte]*Conn)}
}

// Carry takes a stream of the protocol [CarrierProtocol]. It returns a new connection and who is said to have dialled it,
// or no connection if the stream carries one that there was. When it fails it has aborted the stream.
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

// accept answers the other end, and makes the stream the carrier once that has chosen it: it may have asked for several.
func (c *Conn) accept(s Carrier, open *opening) error {
	c.mu.Lock()
	err := c.err
	if err == nil && (open.turn < c.taken || open.turn > 0 && c.key == nil ||
		!sameProof(open.proof, prove(c.key, dialler, open.turn, open.received))) {
		err = errors.New("the stream is not from the other end")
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
		if _, err := io.ReadFull(s, chosen.first); err != nil { // of the frame that a carrier begins with
			return err
		}
		s = chosen
	}
	limit(s, 0)
	return c.install(s, open.turn, open.received)
}

// begun is a stream of which the first bytes were read already.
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
