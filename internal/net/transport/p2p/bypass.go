package p2p

import (
	"context"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// A bypass is a second TLS connection that carries the bytes of one stream without yamux. It saves two goroutine handoffs
// for each message, which matters only if a caller waits for each response on a fast link.
//
// The stream keeps its yamux stream, and its user sees one sequence of bytes. A writer switches to the bypass at an offset
// that it announces, and keeps the bytes until the peer has acknowledged them. When the bypass ends for any reason, each
// side reports how much it has read, and the other sends the rest through yamux.
const (
	bypassedProtocol = "groups/1"

	// A stream gets a bypass after busyWrites within busyTime, which is several times the heartbeats of an idle group.
	busyWrites = 32
	busyTime   = 500 * time.Millisecond

	maxBypassRTT = time.Millisecond // above it, the handoffs hardly matter; a ping at 1 Mbit/s takes longer
	maxUnacked   = 1 << 20          // bytes; a larger transfer needs the flow control and the fairness of yamux

	// bypassCloseTimeout limits how long Close waits for the end of a bypass, before it aborts the stream.
	bypassCloseTimeout = time.Second
)

// mayBypass reports whether both sides number a stream of the protocol, so that a bypass can refer to it.
func (c *conn) mayBypass(protocol string) bool {
	if protocol != bypassedProtocol || c.activity == nil || c.circuit != nil {
		return false
	}
	return min(c.versions.Max, c.host.cfg.Versions.Max) >= transport.VersionBypass
}

// nextStreamNumber returns a number that no other stream of the connection has. The dialer uses the odd numbers.
func (c *conn) nextStreamNumber() uint64 {
	n := 2 * c.numberedStreams.Add(1)
	if c.dialed {
		n--
	}
	return n
}

// headerName returns the name in the header of a stream, and parseHeaderName reverses it.
func (s *stream) headerName() string {
	if s.number == 0 {
		return s.protocol
	}
	return s.protocol + "#" + strconv.FormatUint(s.number, 10)
}

func parseHeaderName(name string) (protocol string, number uint64) {
	text, ok := strings.CutPrefix(name, bypassedProtocol+"#")
	if !ok {
		return name, 0
	}
	number, _ = strconv.ParseUint(text, 10, 64) // Without a number, the stream never gets a bypass.
	return bypassedProtocol, number
}

// forUser returns the stream that a service gets.
func (s *stream) forUser() transport.Stream {
	if s.number == 0 {
		return s
	}
	b := &bypassStream{stream: s}
	s.conn.bypassable.Store(s.number, b)
	return b
}

// bypassStream is a stream that can have a bypass. Offsets count all bytes of one direction, on both paths.
type bypassStream struct {
	*stream

	mu       sync.Mutex         // guards the following fields
	end      context.CancelFunc // ends the bypass or the attempt to open one; nil if there is neither
	control  *stream            // of the bypass; nil until that is open
	closed   bool               // no further bypass may start
	retryAt  int64              // monoNow value before which no bypass is opened
	failures int                // consecutive bypasses that have failed

	writes    int   // calls of Write
	busySince int64 // monoNow value at the latest multiple of busyWrites

	read         uint64
	in           net.Conn // the bypass, from the peer's announcement until it ends
	inFrom       uint64   // offset of the first byte of in
	readDeadline time.Time
	interrupted  bool // the yamux stream has an expired read deadline in place of readDeadline

	written  uint64
	out      net.Conn      // the bypass, while Write may use it
	switched chan uint64   // has capacity one; gets the offset of the first byte of out
	unacked  []byte        // the latest bytes that were written to out
	resent   chan struct{} // exists from the first write to out, and is closed when Write may use yamux again
}

func (b *bypassStream) Read(p []byte) (int, error) {
	for {
		b.mu.Lock()
		socket, bypassed := b.in, b.in != nil && b.read >= b.inFrom
		if b.interrupted {
			b.interrupted = false
			b.stream.SetReadDeadline(b.readDeadline)
		}
		b.mu.Unlock()

		var n int
		var err error
		if bypassed {
			n, err = socket.Read(p)
		} else {
			n, err = b.stream.Read(p)
		}

		b.mu.Lock()
		again := false
		switch {
		case !bypassed:
			again = b.interrupted && isTimeout(err)
		case b.in != socket: // The bypass has ended, so the peer sends these bytes again.
			n, again = 0, true
		case n > 0:
			err = nil
			b.conn.host.metrics.ingress.Add(float64(n))
			b.conn.streamBytes.Add(int64(n))
		case isTimeout(err):
			err = os.ErrDeadlineExceeded
		case err != nil:
			b.in, again = nil, true
			b.end()
		}
		b.read += uint64(n)
		b.mu.Unlock()
		if !again {
			return n, err
		}
	}
}

func (b *bypassStream) SetReadDeadline(t time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.readDeadline = t
	if b.in != nil {
		b.in.SetReadDeadline(t)
	}
	if b.interrupted {
		return nil
	}
	return b.stream.SetReadDeadline(t)
}

// readFrom makes Read continue at the bypass after an offset. It interrupts a Read that waits for yamux.
func (b *bypassStream) readFrom(socket net.Conn, offset uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.in, b.inFrom, b.interrupted = socket, offset, true
	socket.SetReadDeadline(b.readDeadline)
	b.stream.SetReadDeadline(epoch)
}

// Write ignores the write deadline while it writes to a bypass, because a bypass that blocks ends soon.
func (b *bypassStream) Write(p []byte) (int, error) {
	socket, resent := b.route(p)
	if socket != nil {
		if _, err := socket.Write(p); err != nil {
			b.endBypass() // That delivers p.
		}
		b.conn.host.metrics.egress.Add(float64(len(p)))
		b.conn.streamBytes.Add(int64(len(p)))
		return len(p), nil
	}
	if resent != nil {
		var expired <-chan time.Time
		if deadline := b.writeDeadline.Load(); deadline != nil && !deadline.IsZero() {
			expired = time.After(time.Until(*deadline))
		}
		select {
		case <-resent:
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		}
	}
	n, err := b.stream.Write(p)
	b.mu.Lock()
	b.written += uint64(n)
	b.mu.Unlock()
	return n, err
}

// route returns the bypass if p must be written to it. Otherwise p goes through yamux, after resent is closed unless that is nil.
func (b *bypassStream) route(p []byte) (socket net.Conn, resent <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes++
	if b.conn.dialed && b.writes%busyWrites == 0 { // Only the dialer knows an address that works.
		b.openIfBusyLocked()
	}
	if b.out != nil && len(b.unacked)+len(p) > maxUnacked {
		b.out = nil
		b.end()
	}
	if b.out == nil {
		return nil, b.resent
	}
	if b.resent == nil {
		b.resent = make(chan struct{})
		b.switched <- b.written
	}
	b.unacked = append(b.unacked, p...)
	b.written += uint64(len(p))
	return b.out, nil
}

// endBypass starts to end the bypass, if there is one.
func (b *bypassStream) endBypass() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.end != nil {
		b.out = nil
		b.end()
	}
}

// leaveBypass ends the bypass for good. If the result is not nil, it is closed when all written bytes have been delivered or
// passed to yamux.
func (b *bypassStream) leaveBypass() <-chan struct{} {
	b.conn.bypassable.CompareAndDelete(b.number, b)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed, b.out = true, nil
	if b.end != nil {
		b.end()
	}
	return b.resent
}

// closeAfterBypass calls closeStream when the end of the yamux stream cannot overtake bytes of the bypass.
func (b *bypassStream) closeAfterBypass(closeStream func() error) error {
	if resent := b.leaveBypass(); resent != nil && !chans.WaitFor(bypassCloseTimeout, resent) {
		b.Abort(link.CodeTimeout)
		return &link.CloseError{Code: link.CodeTimeout}
	}
	return closeStream()
}

func (b *bypassStream) CloseWrite() error { return b.closeAfterBypass(b.stream.CloseWrite) }
func (b *bypassStream) Close() error      { return b.closeAfterBypass(b.stream.Close) }

func (b *bypassStream) Abort(code link.Code) error {
	err := b.stream.Abort(code) // first, so that the peer finds the code when it returns to yamux
	b.leaveBypass()
	b.mu.Lock()
	control := b.control
	b.mu.Unlock()
	if control != nil {
		control.Abort(code)
	}
	return err
}
