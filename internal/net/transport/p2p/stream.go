package p2p

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// A stream starts with a header that names its protocol: a length byte followed by the name. The header is normally
// sent with the first write. If there are duplicate connections to the peer, it is sent immediately, so that the peer
// does not close the connection as unused.
const (
	maxProtocolLen  = 255
	maxEarlyStreams = 32 // inbound streams per connection that may wait for the hello

	// scopeProtocol is the only protocol name that the resource manager sees. Setting it moves a stream out of the
	// transient scope.
	scopeProtocol = "mosaik"
)

// stream implements [transport.Stream].
type stream struct {
	conn     *conn
	raw      network.Stream
	protocol string

	headerMu      sync.Mutex  // held while the header is sent
	headerPending atomic.Bool // this side opened the stream and has not sent the header
	released      atomic.Bool // Close or Abort has been called

	burst         burst // used only if the connection is relayed
	turn          turn
	writeDeadline atomic.Pointer[time.Time]
}

// open opens a stream on this specific connection.
func (c *conn) open(ctx context.Context, protocol string) (*stream, error) {
	c.addStream(protocol)
	raw, err := c.raw.NewStream(ctx)
	if err != nil {
		c.removeStream(protocol)
		return nil, err
	}
	s := &stream{conn: c, raw: raw, protocol: protocol}
	s.headerPending.Store(true)
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		s.Abort(link.CodeOverloaded)
		return nil, err
	}
	if c.addUnannounced(s) {
		s.sendHeader(nil) // An error here also fails the first write.
	}
	return s, nil
}

// addUnannounced records a stream whose header has not been sent. It reports whether to send the header immediately.
func (c *conn) addUnannounced(s *stream) (hasDuplicate bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unannounced == nil {
		c.unannounced = make(map[*stream]struct{})
	}
	c.unannounced[s] = struct{}{}
	return c.hasDuplicate
}

func (c *conn) removeUnannounced(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unannounced, s)
}

// setHasDuplicate records whether there is another connection to the peer. If so, it returns the streams whose headers
// must be sent.
func (c *conn) setHasDuplicate(hasDuplicate bool) []*stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasDuplicate = hasDuplicate
	if !hasDuplicate {
		return nil
	}
	return slices.Collect(maps.Keys(c.unannounced))
}

func (s *stream) Peer() id.PeerID   { return s.conn.peer }
func (s *stream) Protocol() string  { return s.protocol }
func (s *stream) Transport() string { return s.conn.transport }

func (s *stream) Incarnation() transport.Incarnation { return s.conn.incarnation }
func (s *stream) PeerVersions() transport.Versions   { return s.conn.versions }

// Read returns either data or an error. libp2p may return both, for example if it fails to send a window update, and
// the caller must not lose the data in that case.
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.raw.Read(b)
	if n > 0 {
		s.conn.host.metrics.ingress.Add(float64(n))
		s.conn.streamBytes.Add(int64(n))
		s.conn.recordRead(s.protocol)
		return n, nil
	}
	return 0, s.translate(err)
}

func (s *stream) Write(b []byte) (int, error) {
	n, sent, err := s.sendHeader(b)
	if !sent {
		n, err = s.writeRaw(b)
	}
	s.conn.host.metrics.egress.Add(float64(n))
	s.conn.streamBytes.Add(int64(n))
	return n, s.translate(err)
}

// sendHeader writes the header followed by b, if the header is pending. It reports whether it wrote anything.
func (s *stream) sendHeader(b []byte) (n int, sent bool, err error) {
	if !s.headerPending.Load() {
		return 0, false, nil
	}
	s.headerMu.Lock()
	defer s.headerMu.Unlock()
	if !s.headerPending.Load() {
		return 0, false, nil
	}
	h := append([]byte{byte(len(s.protocol))}, s.protocol...)
	n, err = s.writeInTurns(append(h, b...))
	s.headerPending.Store(false)
	s.conn.removeUnannounced(s)
	return max(0, n-len(h)), true, err
}

func (s *stream) SetReadDeadline(t time.Time) error { return s.raw.SetReadDeadline(t) }

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.writeDeadline.Store(&t)
	s.wakeWriter()
	return s.raw.SetWriteDeadline(t)
}

func (s *stream) CloseWrite() error {
	if _, _, err := s.sendHeader(nil); err != nil {
		return s.translate(err)
	}
	return s.translate(s.raw.CloseWrite())
}

func (s *stream) Close() error {
	if !s.release() {
		return nil
	}
	defer s.wakeWriter()
	if s.headerPending.Load() {
		return s.raw.Reset() // The peer has not seen the stream yet.
	}
	return s.translate(s.raw.Close())
}

func (s *stream) Abort(code link.Code) error {
	s.release()
	defer s.wakeWriter()
	return s.raw.ResetWithError(network.StreamErrorCode(code))
}

// release removes the stream from the connection's count. It returns false if it has been called before.
func (s *stream) release() bool {
	first := s.released.CompareAndSwap(false, true)
	if first {
		s.conn.removeUnannounced(s)
		s.conn.removeStream(s.protocol)
	}
	return first
}

// handleStream handles an inbound stream. The swarm calls it in a new goroutine, and limits the number of streams per
// peer.
func (h *host) handleStream(raw network.Stream) {
	h.mu.Lock()
	if h.closing {
		h.mu.Unlock()
		raw.ResetWithError(network.StreamErrorCode(link.CodeShutdown))
		return
	}
	h.wg.Add(1)
	h.mu.Unlock()
	defer h.wg.Done()

	c := h.connOf(raw.Conn())
	s, reason := c.acceptStream(raw)
	if reason != nil {
		h.metrics.countRejection(reason)
		raw.ResetWithError(network.StreamErrorCode(reason.Code))
		return
	}
	if s == nil {
		return // It was the control stream.
	}
	h.mu.Lock()
	handler := h.handlers[s.protocol]
	h.mu.Unlock()
	if handler == nil {
		h.metrics.countRejection(&link.CloseError{Code: link.CodeUnknownProtocol})
		raw.ResetWithError(network.StreamErrorCode(link.CodeUnknownProtocol))
		return
	}
	c.addStream(s.protocol)
	handler(s)
}

// acceptStream reads the header of an inbound stream and waits for the hello. It returns the stream, or a reason to
// reject it. It serves a control stream itself, and then returns nil, nil.
func (c *conn) acceptStream(raw network.Stream) (*stream, *link.CloseError) {
	select {
	case <-c.ready:
	default:
		defer c.earlyStreams.Add(-1)
		if c.earlyStreams.Add(1) > maxEarlyStreams {
			return nil, &link.CloseError{Code: link.CodeOverloaded}
		}
	}
	protocol, err := c.awaitHeader(raw)
	switch {
	case isTimeout(err):
		return nil, &link.CloseError{Code: link.CodeTimeout}
	case err != nil:
		return nil, &link.CloseError{Code: link.CodeProtocolViolation}
	case protocol == controlProtocol:
		c.acceptControl(raw)
		return nil, nil
	}
	<-c.ready
	if reason := c.closeReason(); reason != nil {
		return nil, &link.CloseError{Code: reason.Code}
	}
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		return nil, &link.CloseError{Code: link.CodeOverloaded}
	}
	return &stream{conn: c, raw: raw, protocol: protocol}, nil
}
