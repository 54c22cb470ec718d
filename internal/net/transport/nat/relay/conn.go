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
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Limits of a [Conn].
const (
	// window is the number of unacknowledged bytes that one side may send. It also bounds the data that a relay buffers
	// for a slow peer.
	window        = 256 << 10
	maxFrameData  = 32 << 10              // data bytes per frame
	ackDelay      = 20 * time.Millisecond // maximum delay of an acknowledgment that is not deferred
	lingerTimeout = time.Second           // how long pending data may take to be delivered after Close
	maxIdleBuffer = 16 << 10              // buffer capacity in bytes that an idle connection keeps

	// maxDeferredBytes is the amount of data whose acknowledgment may wait for the next frame; see [Conn.DeferAcks].
	maxDeferredBytes = 1 << 10
)

var errPathLost = errors.New("lost the path to the peer")

// Conn is a reliable byte stream between two peers that can migrate between carriers. It implements net.Conn, except
// for LocalAddr and RemoteAddr, and is safe for concurrent use. Its goroutines exit soon after Close.
type Conn struct {
	session [16]byte          // random ID that the dialer chooses
	dialed  bool              // this side is the dialer
	spawn   func(func()) bool // see Dial
	onClose func([16]byte)    // called with the session ID when the connection terminates; may be nil
	lost    chan struct{}     // has capacity one; signaled when the carrier fails

	mu      sync.Mutex // guards the following fields
	changed *sync.Cond // broadcast when any of them changes

	key     []byte      // see SetKey
	carrier link.Stream // nil after a failure, until the next migration
	via     id.PeerID   // remote end of the latest carrier, even after it has failed
	nextSeq uint64      // sequence number of the next candidate carrier; used only by the dialer
	minSeq  uint64      // lowest sequence number that may still replace the carrier

	out         bytes.Buffer // written but not acknowledged
	acked       uint64       // offset of the first byte in out
	sent        uint64       // offset of the next byte to send on the carrier
	progressAt  time.Time    // when out last became non-empty or was partly acknowledged
	probeOffset uint64       // offset whose acknowledgment measures the path's latency; unset if <= acked
	probeSentAt time.Time    // when the data up to probeOffset was sent
	pacer       pacer

	in       bytes.Buffer // received but not read
	received uint64       // offset after the last received byte
	lastAck  uint64       // offset in the last acknowledgment that was sent
	ackDue   bool         // an acknowledgment must be sent
	ackTimer *time.Timer  // sets ackDue after ackDelay; nil if not running
	ackSlack uint64       // bytes that may be read without scheduling an acknowledgment

	eof     bool  // the peer has closed
	closed  bool  // Close has been called
	finSent bool  // all data and the final frame have been written to the carrier
	err     error // terminal error; nil while the connection is open

	readDeadline, writeDeadline deadline

	deferred []func() // functions that unlock runs in new goroutines
}

func newConn(spawn func(func()) bool, dialed bool) *Conn {
	c := &Conn{dialed: dialed, spawn: spawn, lost: make(chan struct{}, 1), pacer: pacer{limit: initialPacingLimit}}
	c.changed = sync.NewCond(&c.mu)
	if dialed {
		rand.Read(c.session[:])
	}
	return c
}

// unlock releases the mutex and then spawns the deferred functions. They must not be spawned or run under the mutex.
// The host locks its own mutex in spawn, and calls [Conn.Via] while it holds that mutex. Also, aborting a stream can
// block for as long as a write.
func (c *Conn) unlock() {
	deferred := c.deferred
	c.deferred = nil
	c.mu.Unlock()
	for _, fn := range deferred {
		if !c.spawn(fn) {
			c.fail(errPathLost, link.CodeShutdown) // The host is closed, and so are all streams.
		}
	}
}

// SetKey sets the key that authenticates new carriers. Only the two peers may know it. A connection without a key
// cannot migrate.
func (c *Conn) SetKey(key []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.key = key
}

// DeferAcks lets the dialer acknowledge small amounts of data with its next frame instead of a separate frame. It has no
// effect on the acceptor, because the dialer detects a failed path by the lack of acknowledgments.
func (c *Conn) DeferAcks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dialed {
		c.ackSlack = maxDeferredBytes
	}
}

// Lost returns a channel that receives a value when the carrier fails or the connection terminates. It buffers one
// value.
func (c *Conn) Lost() <-chan struct{} { return c.lost }

// PathStatus reports whether the connection has a carrier, and how well the carrier works. stall is how long pending
// data has waited without any acknowledgment. lag is how long a sampled byte has been unacknowledged, even if earlier
// bytes are being acknowledged. Both are zero if no data is pending, and are meaningful only for the dialer.
func (c *Conn) PathStatus() (ok bool, stall, lag time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out.Len() > 0 {
		stall = time.Since(c.progressAt)
	}
	if c.probeOffset > c.acked {
		lag = time.Since(c.probeSentAt)
	}
	return c.carrier != nil, stall, lag
}

// Via returns the remote end of the latest carrier: a relay, or the peer itself.
func (c *Conn) Via() id.PeerID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.via
}

// Done reports whether the connection has failed or either side has closed it.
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
		case c.readDeadline.expired():
			return 0, os.ErrDeadlineExceeded
		}
		c.changed.Wait()
	}
	n, _ := c.in.Read(b)
	releaseBuffer(&c.in)
	c.acknowledgeLocked()
	return n, nil
}

// acknowledgeLocked schedules an acknowledgment. It is sent immediately if the peer's pacer may be waiting for it, and
// otherwise after ackDelay, unless a data frame has carried it by then.
func (c *Conn) acknowledgeLocked() {
	switch unacked := c.readOffsetLocked() - c.lastAck; {
	case unacked >= PacedChunk:
		c.ackDue = true
		c.changed.Broadcast()
	case unacked > c.ackSlack && c.ackTimer == nil:
		c.ackTimer = time.AfterFunc(ackDelay, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ackTimer = nil
			if c.readOffsetLocked() > c.lastAck {
				c.ackDue = true
				c.changed.Broadcast()
			}
		})
	}
}

// readOffsetLocked returns the offset up to which the application has read.
func (c *Conn) readOffsetLocked() uint64 { return c.received - uint64(c.in.Len()) }

// Write implements net.Conn. It returns when all of b is buffered.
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
		case c.writeDeadline.expired():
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
			c.progressAt = time.Now()
		}
		c.out.Write(b[:room])
		c.pacer.admitted = max(c.pacer.admitted-room, 0)
		b, n = b[room:], n+room
		c.changed.Broadcast()
		if len(b) == 0 {
			return n, nil
		}
	}
}

// Close closes the connection without blocking. Pending data is still delivered if that takes at most one second.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	c.readDeadline.stop()
	c.writeDeadline.stop()
	c.changed.Broadcast()
	if c.carrier == nil {
		c.failLocked(io.ErrClosedPipe, link.CodeSuccess)
	} else {
		c.deferred = append(c.deferred, c.linger)
	}
	return nil
}

// linger waits up to lingerTimeout for pending data to be acknowledged, and then terminates the connection.
func (c *Conn) linger() {
	timedOut := false
	timer := time.AfterFunc(lingerTimeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		timedOut = true
		c.changed.Broadcast()
	})
	defer timer.Stop()
	c.mu.Lock()
	defer c.unlock()
	for !timedOut && c.err == nil && !c.eof && (!c.finSent || c.out.Len() > 0) {
		c.changed.Wait()
	}
	c.failLocked(io.ErrClosedPipe, link.CodeSuccess)
}

// fail terminates the connection with an error.
func (c *Conn) fail(err error, code link.Code) {
	c.mu.Lock()
	defer c.unlock()
	c.failLocked(err, code)
}

// failLocked is like fail. The caller must hold the mutex and release it with unlock.
func (c *Conn) failLocked(err error, code link.Code) {
	if c.err != nil {
		return
	}
	c.err = err
	if c.ackTimer != nil {
		c.ackTimer.Stop()
	}
	if s := c.carrier; s != nil && c.finSent {
		c.deferred = append(c.deferred, func() { s.Close() }) // The final frame may still be in flight.
	} else if s != nil {
		c.deferred = append(c.deferred, func() { s.Abort(code) })
	}
	c.carrier = nil
	if c.onClose != nil {
		c.onClose(c.session)
	}
	c.changed.Broadcast()
	c.notifyLost()
}

func (c *Conn) notifyLost() { chans.Signal(c.lost) }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadline(&c.readDeadline, t) }

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(&c.writeDeadline, t) }

func (c *Conn) setDeadline(d *deadline, t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.err != nil {
		return io.ErrClosedPipe
	}
	c.armLocked(d, t)
	c.changed.Broadcast()
	return nil
}

// armLocked moves a deadline to t. The zero time clears it.
func (c *Conn) armLocked(d *deadline, t time.Time) {
	d.stop()
	d.at = t
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		})
	}
}

// deadline is a read or write deadline. Its timer wakes the blocked calls.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) expired() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
}

// releaseBuffer frees the memory of a large buffer that is empty.
func releaseBuffer(b *bytes.Buffer) {
	if b.Len() == 0 && b.Cap() > maxIdleBuffer {
		*b = bytes.Buffer{}
	}
}

func sameProof(a, b [32]byte) bool { return hmac.Equal(a[:], b[:]) }
