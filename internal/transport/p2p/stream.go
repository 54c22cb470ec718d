package p2p

import (
	"context"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// A stream starts with a header that names its protocol: a length byte followed by the name. The header is normally
// sent with the first write. If there are duplicate connections to the peer, it is sent immediately, so that the peer
// does not close the connection as unused.
const (
	headerMax     = 255
	headerTimeout = 5 * time.Second
	maxEarly      = 32 // inbound streams per connection that may wait for the hello

	// scopeProtocol is the only protocol name that the resource manager sees. Setting it moves a stream out of the
	// transient scope.
	scopeProtocol = "mosaik"
)

// stream implements [transport.Stream].
type stream struct {
	conn     *conn
	raw      network.Stream
	protocol string

	opening sync.Mutex  // held while the header is sent
	header  atomic.Bool // this side opened the stream and has not sent the header
	over    atomic.Bool // Close or Abort has been called
}

// open opens a stream on this specific connection.
func (c *conn) open(ctx context.Context, protocol string) (*stream, error) {
	c.enter()
	raw, err := c.raw.NewStream(ctx)
	if err != nil {
		c.leave()
		return nil, err
	}
	s := &stream{conn: c, raw: raw, protocol: protocol}
	s.header.Store(true)
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		s.Abort(link.CodeOverloaded)
		return nil, err
	}
	if c.addSilent(s) {
		s.begin(nil) // An error here also fails the first write.
	}
	return s, nil
}

// addUnannounced records a stream whose header has not been sent. It reports whether to send the header immediately.
func (c *conn) addSilent(s *stream) (doubled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.silent == nil {
		c.silent = make(map[*stream]struct{})
	}
	c.silent[s] = struct{}{}
	return c.doubled
}

func (c *conn) removeSilent(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.silent, s)
}

// setHasDuplicate records whether there is another connection to the peer. If so, it returns the streams whose headers
// must be sent.
func (c *conn) setDoubled(doubled bool) []*stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.doubled = doubled
	if !doubled {
		return nil
	}
	return slices.Collect(maps.Keys(c.silent))
}

func (s *stream) Peer() id.PeerID   { return s.conn.peer }
func (s *stream) Protocol() string  { return s.protocol }
func (s *stream) Transport() string { return s.conn.transport }

func (s *stream) Incarnation() transport.Incarnation { return s.conn.incarnation }
func (s *stream) Speaks() transport.Versions         { return s.conn.speaks }

// Read returns either data or an error. libp2p may return both, for example if it fails to send a window update, and
// the caller must not lose the data in that case.
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.raw.Read(b)
	if n > 0 {
		s.conn.host.meter.ingress.Add(float64(n))
		return n, nil
	}
	return 0, s.translate(err)
}

func (s *stream) Write(b []byte) (int, error) {
	n, begun, err := s.begin(b)
	if !begun {
		n, err = s.raw.Write(b)
	}
	s.conn.host.meter.egress.Add(float64(n))
	return n, s.translate(err)
}

// sendHeader writes the header followed by b, if the header is pending. It reports whether it wrote anything.
func (s *stream) begin(b []byte) (n int, begun bool, err error) {
	if !s.header.Load() {
		return 0, false, nil
	}
	s.opening.Lock()
	defer s.opening.Unlock()
	if !s.header.Load() {
		return 0, false, nil
	}
	h := append([]byte{byte(len(s.protocol))}, s.protocol...)
	n, err = s.raw.Write(append(h, b...))
	s.header.Store(false)
	s.conn.removeSilent(s)
	return max(0, n-len(h)), true, err
}

func (s *stream) SetReadDeadline(t time.Time) error  { return s.raw.SetReadDeadline(t) }
func (s *stream) SetWriteDeadline(t time.Time) error { return s.raw.SetWriteDeadline(t) }

func (s *stream) CloseWrite() error {
	if _, _, err := s.begin(nil); err != nil {
		return s.translate(err)
	}
	return s.translate(s.raw.CloseWrite())
}

func (s *stream) Close() error {
	if !s.leave() {
		return nil
	}
	if s.header.Load() {
		return s.raw.Reset() // The peer has not seen the stream yet.
	}
	return s.translate(s.raw.Close())
}

func (s *stream) Abort(code link.Code) error {
	s.leave()
	return s.raw.ResetWithError(network.StreamErrorCode(code))
}

// release removes the stream from the connection's count. It returns false if it has been called before.
func (s *stream) leave() bool {
	first := s.over.CompareAndSwap(false, true)
	if first {
		s.conn.removeSilent(s)
		s.conn.leave()
	}
	return first
}

// handleStream handles an inbound stream. The swarm calls it in a new goroutine, and limits the number of streams per
// peer.
func (h *host) incoming(raw network.Stream) {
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
	s, why := c.receive(raw)
	if why != nil {
		h.meter.refuse(why)
		raw.ResetWithError(network.StreamErrorCode(why.Code))
		return
	}
	if s == nil {
		return // It was the control stream.
	}
	h.mu.Lock()
	handler := h.handlers[s.protocol]
	h.mu.Unlock()
	if handler == nil {
		h.meter.refuse(&link.CloseError{Code: link.CodeUnknownProtocol})
		raw.ResetWithError(network.StreamErrorCode(link.CodeUnknownProtocol))
		return
	}
	c.enter()
	handler(s)
}

// acceptStream reads the header of an inbound stream and waits for the hello. It returns the stream, or a reason to
// reject it. It serves a control stream itself, and then returns nil, nil.
func (c *conn) receive(raw network.Stream) (*stream, *link.CloseError) {
	select {
	case <-c.ready:
	default:
		defer c.early.Add(-1)
		if c.early.Add(1) > maxEarly {
			return nil, &link.CloseError{Code: link.CodeOverloaded}
		}
	}
	protocol, err := readHeader(raw)
	switch {
	case isTimeout(err):
		return nil, &link.CloseError{Code: link.CodeTimeout}
	case err != nil:
		return nil, &link.CloseError{Code: link.CodeProtocolViolation}
	case protocol == controlProtocol:
		c.accept(raw)
		return nil, nil
	}
	<-c.ready
	if why := c.why(); why != nil {
		return nil, &link.CloseError{Code: why.Code}
	}
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		return nil, &link.CloseError{Code: link.CodeOverloaded}
	}
	return &stream{conn: c, raw: raw, protocol: protocol}, nil
}

func readHeader(raw network.Stream) (string, error) {
	raw.SetReadDeadline(time.Now().Add(headerTimeout))
	defer raw.SetReadDeadline(time.Time{})
	var size [1]byte
	if _, err := io.ReadFull(raw, size[:]); err != nil {
		return "", err
	}
	name := make([]byte, size[0])
	if _, err := io.ReadFull(raw, name); err != nil {
		return "", err
	}
	return string(name), nil
}
