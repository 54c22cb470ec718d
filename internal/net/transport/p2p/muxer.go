package p2p

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	yamuxlib "github.com/libp2p/go-yamux/v5"
)

// writeTimeout bounds the write of one yamux frame. It is long, because a slow, congested link can block writes for
// seconds. The heartbeat detects a dead peer and closes the connection much earlier.
const writeTimeout = time.Minute

// maxMuxerFrame is the size of the largest yamux frame, including its header. With the default of 64 KiB, a 64 KiB
// payload and its headers would need a second frame for the last few bytes.
const maxMuxerFrame = 66 << 10

// muxerPingInterval is the time between yamux's own pings. It sends the first immediately, and uses the round-trip time
// only to decide when to enlarge the window of a stream.
const muxerPingInterval = 5 * time.Minute

// muxer is the stream multiplexer for TCP: yamux on top of an [activityConn].
type muxer struct {
	yamux       network.Multiplexer
	maxPriority uint8 // of the reservations with which windows grow
}

func newMuxer() muxer {
	c := *yamux.DefaultTransport.Config()
	c.MaxMessageSize = maxMuxerFrame
	c.InitialStreamWindowSize = initialMuxerWindow
	c.EnableKeepAlive = false // The control stream has its own heartbeat.
	c.MeasureRTTInterval = muxerPingInterval
	c.ConnectionWriteTimeout = writeTimeout
	t := yamux.Transport(yamuxlib.Config(c))
	return muxer{&t, network.ReservationPriorityAlways}
}

func (m muxer) NewConn(c net.Conn, isServer bool, scope network.PeerScope) (network.MuxedConn, error) {
	e := &activityConn{Conn: c}
	e.lastReadAt.Store(monoNow())
	muxed, err := m.yamux.NewConn(e, isServer, initialWindowScope{scope, m.maxPriority})
	if err != nil {
		return nil, err
	}
	return muxedConn{muxed, e}, nil
}

// initialWindowScope is the resource scope that yamux uses for a peer. It always grants the initial window of a stream,
// because the stream limits already bound that memory. If the initial window is denied, yamux closes the whole
// connection for an inbound stream, and leaks one of its 256 pending-stream slots for an outbound stream. Window growth
// is counted, and can be denied safely.
type initialWindowScope struct {
	network.PeerScope
	maxPriority uint8
}

func (s initialWindowScope) BeginSpan() (network.ResourceScopeSpan, error) {
	span, err := s.PeerScope.BeginSpan()
	return initialWindowSpan{span, s.maxPriority}, err
}

type initialWindowSpan struct {
	network.ResourceScopeSpan
	maxPriority uint8
}

// ReserveMemory grants reservations of the highest priority, which yamux uses only for the initial window.
func (w initialWindowSpan) ReserveMemory(size int, priority uint8) error {
	if priority == network.ReservationPriorityAlways {
		return nil
	}
	return w.ResourceScopeSpan.ReserveMemory(size, min(priority, w.maxPriority))
}

type muxedConn struct {
	network.MuxedConn
	activity *activityConn
}

// As exposes the activityConn to [host.connOf].
func (c muxedConn) As(target any) bool {
	if t, ok := target.(**activityConn); ok {
		*t = c.activity
		return true
	}
	return c.MuxedConn.As(target)
}

// activityConn records the reads and writes of a TCP connection. It sits below the multiplexer, because a stream's
// Read can block while it sends a window update, and then does not show that the peer is alive.
type activityConn struct {
	net.Conn
	lastReadAt atomic.Int64 // a monoNow value
	bytesRead  atomic.Int64
	queue      sendQueue
	credit     creditRepair
}

// Write writes one yamux frame.
func (c *activityConn) Write(frame []byte) (int, error) {
	c.credit.repair(frame)
	n, err := c.Conn.Write(frame)
	c.queue.onWritten(frame)
	return n, err
}

func (c *activityConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastReadAt.Store(monoNow())
		c.bytesRead.Add(int64(n))
	}
	return n, err
}

// epoch is the origin of monoNow.
var epoch = time.Now()

// monoNow returns the nanoseconds since epoch on the monotonic clock. Unlike a time.Time, the value fits in an atomic.
func monoNow() int64 { return int64(time.Since(epoch)) }

// monoTime converts a monoNow value to a time.
func monoTime(t int64) time.Time { return epoch.Add(time.Duration(t)) }
