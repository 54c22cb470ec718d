package relay

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Limits of a [Conn].
const (
	// window is how many bytes an end sends beyond those that the other has read. A relay holds no more for a peer that
	// is slow.
	window   = 256 << 10
	frameMax = 32 << 10              // bytes of data in a frame
	ackDelay = 20 * time.Millisecond // that the other end waits at most to learn what was read
	lastWait = time.Second           // after Close for what was written
	keptSize = 16 << 10              // of the buffers of an idle connection
)

var errLost = errors.New("the path to the peer is lost")

// Conn is a byte stream between two peers on a carrier, which can be exchanged. It implements net.Conn but for the
// addresses. Its goroutines end soon after Close.
type Conn struct {
	session [16]byte
	spawn   func(func()) bool // starts a goroutine, or reports false
	forget  func([16]byte)    // called when the connection is over; nil: nothing is
	lost    chan struct{}     // capacity one: the carrier broke

	mu      sync.Mutex // guards all following fields
	changed *sync.Cond // any of them did

	key     []byte // see Prove
	carrier link.Stream
	via     id.PeerID // at the other end of the carrier, also after it broke
	turns   uint64    // how many streams this end has asked to carry the connection, if it has dialled
	taken   uint64    // one more than the turn of the latest carrier; earlier ones come too late

	out       bytes.Buffer // written and not confirmed
	confirmed uint64       // offset of the first byte in out
	sent      uint64       // offset of the next byte for the carrier
	since     time.Time    // when the oldest byte in out was written, or another one last confirmed
	marked    uint64       // offset whose confirmation shows how long the path takes; not above confirmed: none
	markedAt  time.Time    // when the byte before it was sent

	in       bytes.Buffer // received and not read
	received uint64       // offset behind the last byte in it
	told     uint64       // up to where the other end knows that this one has read
	ackDue   bool         // it is to be told
	ackTimer *time.Timer  // that sets it; nil: none runs

	eof      bool  // the other end has closed
	closed   bool  // Close was called
	finished bool  // the carrier has all of it, and the end
	err      error // of all calls

	readBy, writeBy deadline

	later []func() // what unlock starts
}

func newConn(spawn func(func()) bool, dialled bool) *Conn {
	c := &Conn{spawn: spawn, lost: make(chan struct{}, 1)}
	c.changed = sync.NewCond(&c.mu)
	if dialled {
		rand.Read(c.session[:])
	}
	return c
}

// unlock releases the mutex, and starts goroutines for what must not happen under it: the host takes a mutex of its own to
// start one, under which it asks for the path of connections, and ending a stream can take as long as writing to it.
func (c *Conn) unlock() {
	later := c.later
	c.later = nil
	c.mu.Unlock()
	for _, fn := range later {
		if !c.spawn(fn) {
			c.fail(errLost, link.CodeShutdown) // the host is closed, and with it all streams
		}
	}
}

// Prove gives the connection a key that only its two ends know. Without one it cannot change its carrier.
func (c *Conn) Prove(key []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.key = key
}

// Lost returns a channel of capacity one that holds a token after the carrier broke.
func (c *Conn) Lost() <-chan struct{} { return c.lost }

// Carried reports whether there is a carrier, for how long the other end has confirmed nothing of what was sent, and how
// long ago something was sent that it has not confirmed, though perhaps earlier bytes.
func (c *Conn) Carried() (ok bool, silent, late time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out.Len() > 0 {
		silent = time.Since(c.since)
	}
	if c.marked > c.confirmed {
		late = time.Since(c.markedAt)
	}
	return c.carrier != nil, silent, late
}

// Via returns who is at the other end of the latest carrier: a relay, or the peer itself.
func (c *Conn) Via() id.PeerID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.via
}

// Done reports whether the connection is closed, by either end, or broken.
func (c *Conn) Done() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed || c.eof || c.err != nil
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.in.Len() == 0 {
		switch {
		case c.closed:
			return 0, io.ErrClosedPipe
		case c.err != nil:
			return 0, c.err
		case c.eof:
			return 0, io.EOF
		case c.readBy.passed():
			return 0, os.ErrDeadlineExceeded
		}
		c.changed.Wait()
	}
	n, _ := c.in.Read(b)
	release(&c.in)
	c.acknowledgeLocked()
	return n, nil
}

// acknowledgeLocked has the other end told of what was read: soon, or at once when it may be waiting for that.
func (c *Conn) acknowledgeLocked() {
	switch unsaid := c.readLocked() - c.told; {
	case unsaid >= window/4:
		c.ackDue = true
		c.changed.Broadcast()
	case unsaid > 0 && c.ackTimer == nil:
		c.ackTimer = time.AfterFunc(ackDelay, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ackTimer = nil
			c.ackDue = true
			c.changed.Broadcast()
		})
	}
}

// readLocked returns the offset up to which this end has read.
func (c *Conn) readLocked() uint64 { return c.received - uint64(c.in.Len()) }

// Write implements net.Conn. It returns when the connection has taken all of b.
func (c *Conn) Write(b []byte) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed:
			return n, io.ErrClosedPipe
		case c.err != nil:
			return n, c.err
		case c.eof:
			return n, io.ErrClosedPipe
		case c.writeBy.passed():
			return n, os.ErrDeadlineExceeded
		case len(b) == 0:
			return n, nil
		}
		room := min(len(b), window-c.out.Len())
		if room == 0 {
			c.changed.Wait()
			continue
		}
		if c.out.Len() == 0 {
			c.since = time.Now()
		}
		c.out.Write(b[:room])
		b, n = b[room:], n+room
		c.changed.Broadcast()
		if len(b) == 0 {
			return n, nil
		}
	}
}

// Close ends the connection. What was written is still delivered if that takes no longer than a moment.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	c.readBy.stop()
	c.writeBy.stop()
	c.changed.Broadcast()
	if c.carrier == nil {
		c.failLocked(io.ErrClosedPipe, link.CodeSuccess)
	} else {
		c.later = append(c.later, c.finish)
	}
	return nil
}

// finish waits until the carrier has everything, and ends it.
func (c *Conn) finish() {
	late := false
	timer := time.AfterFunc(lastWait, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		late = true
		c.changed.Broadcast()
	})
	defer timer.Stop()
	c.mu.Lock()
	defer c.unlock()
	for !late && c.err == nil && !c.eof && (!c.finished || c.out.Len() > 0) {
		c.changed.Wait()
	}
	c.failLocked(io.ErrClosedPipe, link.CodeSuccess)
}

// fail ends the connection because of an error.
func (c *Conn) fail(err error, code link.Code) {
	c.mu.Lock()
	defer c.unlock()
	c.failLocked(err, code)
}

// failLocked is fail for callers that have the mutex, and call unlock.
func (c *Conn) failLocked(err error, code link.Code) {
	if c.err != nil {
		return
	}
	c.err = err
	if c.ackTimer != nil {
		c.ackTimer.Stop()
	}
	if s := c.carrier; s != nil && c.finished {
		c.later = append(c.later, func() { s.Close() }) // the end may still be under way
	} else if s != nil {
		c.later = append(c.later, func() { s.Abort(code) })
	}
	c.carrier = nil
	if c.forget != nil {
		c.forget(c.session)
	}
	c.changed.Broadcast()
	c.tellLost()
}

func (c *Conn) tellLost() {
	select {
	case c.lost <- struct{}{}:
	default:
	}
}

// SetDeadline implements net.Conn, as do the following.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.set(&c.readBy, t) }

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.set(&c.writeBy, t) }

func (c *Conn) set(d *deadline, t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.err != nil {
		return io.ErrClosedPipe
	}
	d.stop()
	d.at = t
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		})
	}
	c.changed.Broadcast()
	return nil
}

// deadline is when calls fail. Calls that wait are woken then.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
}

// release gives the memory of a buffer back that was large and is empty.
func release(b *bytes.Buffer) {
	if b.Len() == 0 && b.Cap() > keptSize {
		*b = bytes.Buffer{}
	}
}

func sameProof(a, b [32]byte) bool { return hmac.Equal(a[:], b[:]) }
