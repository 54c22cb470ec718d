package simnet

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// errStreamClosed is returned for a read or write in a direction that this side has closed.
var errStreamClosed = errors.New("simnet: stream closed on this side")

// stream is one side of a stream.
type stream struct {
	endpoint *endpoint
	number   uint64
	protocol string
	inbound  bool // the peer opened the stream

	announced bool // the peer has been notified of the stream
	aborted   bool

	readable     sync.Cond
	readErr      *link.CloseError
	readDeadline time.Time
	in           []byte // received but unread data
	remoteClosed bool   // the peer has closed its write direction
	readClosed   bool   // this side has closed its read direction
	consumed     int    // bytes read since the last window update
	growth       int    // bytes by which this side has enlarged the peer's window

	writable      sync.Cond
	writeErr      *link.CloseError
	writeDeadline time.Time
	window        int // bytes that may be written
	writeClosed   bool
	nextTurn      time.Time // when the stream may queue its next segment
}

func newStream(e *endpoint, number uint64, protocol string) *stream {
	s := &stream{endpoint: e, number: number, protocol: protocol, window: e.f.opts.Window}
	s.readable.L = &e.f.mu
	s.writable.L = &e.f.mu
	return s
}

func (s *stream) Peer() id.PeerID   { return s.endpoint.peer }
func (s *stream) Protocol() string  { return s.protocol }
func (s *stream) Transport() string { return "sim" }

func (s *stream) Incarnation() transport.Incarnation {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	return s.endpoint.incarnation
}

func (s *stream) PeerVersions() transport.Versions {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	return s.endpoint.versions
}

// Read blocks until there is data, EOF or an error, or until the read deadline. It returns buffered data even after the
// deadline.
func (s *stream) Read(p []byte) (int, error) {
	f := s.endpoint.f
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		switch {
		case f.paused[s.endpoint.self] && s.readErr == nil:
			s.readable.Wait()
			continue
		case s.readErr != nil:
			return 0, s.readErr
		case s.readClosed:
			return 0, errStreamClosed
		case len(p) == 0:
			return 0, nil
		case len(s.in) > 0:
			n := copy(p, s.in)
			s.in = s.in[n:]
			s.credit(n)
			return n, nil
		case s.remoteClosed:
			return 0, io.EOF
		case expired(s.readDeadline):
			return 0, os.ErrDeadlineExceeded
		}
		f.wait(&s.readable, s.readDeadline)
	}
}

// Write blocks until all of p fits into the window, which grows as the peer reads. If the bandwidth is limited, streams
// take turns, as on a real connection.
func (s *stream) Write(p []byte) (int, error) {
	f := s.endpoint.f
	f.mu.Lock()
	defer f.mu.Unlock()
	written := 0
	for {
		switch {
		case f.paused[s.endpoint.self] && s.writeErr == nil:
			s.writable.Wait()
			continue
		case s.writeErr != nil:
			return written, s.writeErr
		case s.writeClosed:
			return written, errStreamClosed
		case expired(s.writeDeadline):
			return written, os.ErrDeadlineExceeded
		}
		s.announce()
		l := f.linkOf(s.endpoint.out.dir)
		for s.window > 0 && written < len(p) && !time.Now().Before(s.nextTurn) {
			n := min(len(p)-written, s.window, l.segmentSize())
			data := append([]byte(nil), p[written:written+n]...)
			s.window -= n
			written += n
			s.sendToRemote(n, func(t *stream) { t.receive(data) })
			s.nextTurn = l.busyUntil.Add(-segmentTime)
		}
		if written == len(p) {
			return written, nil
		}
		until := s.writeDeadline
		if s.window > 0 && (until.IsZero() || s.nextTurn.Before(until)) {
			until = s.nextTurn
		}
		f.wait(&s.writable, until)
	}
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// announce notifies the peer of the stream. It must precede all other messages of the stream.
func (s *stream) announce() {
	if !s.announced {
		s.announced = true
		number, protocol, o := s.number, s.protocol, s.endpoint.other
		s.endpoint.send(controlSize+len(protocol), func() { o.handleOpen(number, protocol) })
	}
}

// sendToRemote runs fn on the peer's side of the stream when a message of the given size arrives there.
func (s *stream) sendToRemote(size int, fn func(*stream)) {
	number, o := s.number, s.endpoint.other
	s.endpoint.send(controlSize+size, func() {
		if t := o.streams[number]; t != nil {
			fn(t)
		}
	})
}

// receive buffers data from the peer.
func (s *stream) receive(data []byte) {
	if s.readClosed {
		s.credit(len(data))
		return
	}
	s.in = append(s.in, data...)
	s.readable.Broadcast()
}

// credit records that n bytes were consumed, and sends a window update once a quarter of the window is free.
func (s *stream) credit(n int) {
	s.consumed += n
	if increment := s.consumed; increment*4 >= s.endpoint.f.opts.Window && !s.remoteClosed {
		s.consumed = 0
		increment += s.growWindow()
		s.sendToRemote(0, func(t *stream) {
			t.window += increment
			t.writable.Broadcast()
		})
	}
}

// maxWindow limits the growth of a stream's window, in bytes.
const maxWindow = 16 << 20

// growWindow enlarges the window of a stream that is being read to twice the data that its link holds, as the real transports do.
// It returns the additional bytes.
func (s *stream) growWindow() int {
	f, out := s.endpoint.f, s.endpoint.out.dir
	in := f.linkOf(direction{from: out.to, to: out.from}).link
	size := min(int(2*float64(in.Bandwidth)*(in.Delay+f.linkOf(out).link.Delay).Seconds()), maxWindow)
	growth := max(size-f.opts.Window-s.growth, 0)
	s.growth += growth
	return growth
}

func (s *stream) SetReadDeadline(t time.Time) error {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	s.readDeadline = t
	s.readable.Broadcast()
	return nil
}

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	s.writeDeadline = t
	s.writable.Broadcast()
	return nil
}

func (s *stream) CloseWrite() error {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}
	s.closeWrite()
	return nil
}

// closeWrite closes the write direction gracefully.
func (s *stream) closeWrite() {
	if s.writeClosed {
		return
	}
	s.writeClosed = true
	s.writable.Broadcast()
	s.announce()
	s.sendToRemote(0, func(t *stream) {
		t.remoteClosed = true
		t.readable.Broadcast()
		t.removeIfDone()
	})
	s.removeIfDone()
}

func (s *stream) Close() error {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	if s.readClosed {
		return nil
	}
	s.readClosed = true
	s.readable.Broadcast()
	unread := len(s.in)
	s.in = nil
	switch {
	case s.writeErr != nil:
	case !s.announced: // the peer has not seen the stream
		s.writeClosed = true
		s.remove()
	default:
		s.credit(unread)
		s.closeWrite()
	}
	return nil
}

func (s *stream) Abort(code link.Code) error {
	s.endpoint.f.mu.Lock()
	defer s.endpoint.f.mu.Unlock()
	if s.aborted {
		return nil
	}
	if s.announced {
		number, o := s.number, s.endpoint.other
		s.endpoint.send(controlSize, func() { o.handleAbort(number, code) })
	}
	s.fail(&link.CloseError{Code: code})
	return nil
}

// fail makes all calls on this side return the error of an abort, and discards unread data.
func (s *stream) fail(cause *link.CloseError) {
	s.aborted = true
	s.in = nil
	if s.readErr == nil {
		s.readErr = cause
	}
	if s.writeErr == nil {
		s.writeErr = cause
	}
	s.wake()
	s.remove()
}

// connectionLost makes all calls on this side fail. Unread data remains readable only if the peer had closed its write
// direction.
func (s *stream) connectionLost(cause *link.CloseError) {
	if s.writeErr == nil {
		s.writeErr = cause
	}
	if s.readErr == nil && !s.remoteClosed {
		s.readErr = cause
		s.in = nil
	}
	s.wake()
}

func (s *stream) wake() {
	s.readable.Broadcast()
	s.writable.Broadcast()
}

// removeIfDone removes the stream from its connection once both write directions are closed. Unread data remains
// readable.
func (s *stream) removeIfDone() {
	if s.writeClosed && s.remoteClosed {
		s.remove()
	}
}

func (s *stream) remove() {
	if s.endpoint.streams[s.number] == s {
		delete(s.endpoint.streams, s.number)
		if s.inbound {
			s.endpoint.accepted--
		}
	}
}
