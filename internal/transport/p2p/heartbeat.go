package p2p

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/internal/link"
)

// Each side of a connection sends pings and responds with pongs. Any received data counts as a heartbeat, because a
// ping can be queued behind a large transfer.
const (
	// lateWakeThreshold detects that this process was suspended or starved. Such a process finds its read deadline
	// expired before it has read the data that arrived meanwhile. If the expiry is noticed more than lateWakeThreshold
	// late, the deadline is extended once, by lateWakeThreshold plus one heartbeat interval.
	lateWakeThreshold = time.Second

	// pingSize is the size of a ping or pong: a type, a sequence number and padding. A restarted process responds to a
	// packet of an unknown QUIC connection with a stateless reset only if the packet is larger than that reset.
	pingSize = 1 + 8 + 16

	// maxControlRate limits the frames that a peer may send per second. One ping and one pong every two seconds are
	// normal.
	maxControlRate = 500

	// timedPings is the number of recent pings whose pongs measure the round-trip time.
	timedPings = 2

	// retransmitRoundTrips is the number of round trips for which a connection is silent if a packet and its first
	// retransmission are lost.
	retransmitRoundTrips = 3
)

// control is one side of a control stream. A single goroutine uses it during the hello. Afterward, readLoop and
// writeLoop run concurrently.
type control struct {
	conn *conn
	raw  network.Stream
	in   *link.Reader

	pongs chan uint64 // sequence numbers of pings to respond to; dropped when full

	mu      sync.Mutex // guards the following fields
	pingSeq uint64     // sequence number of the latest ping
	// pingSentAt holds the times of the latest pings by sequence number, with zero after a pong. The round trip of a busy
	// link can exceed the interval between pings.
	pingSentAt [timedPings]time.Time
}

func newControl(c *conn, raw network.Stream) *control {
	return &control{
		conn:  c,
		raw:   raw,
		in:    link.NewReader(raw, maxControlFrame),
		pongs: make(chan uint64, 4),
	}
}

// send writes an unframed prefix followed by one frame.
func (ctl *control) send(prefix, body []byte) error {
	b := binary.BigEndian.AppendUint32(prefix, uint32(len(body)))
	_, err := ctl.conn.write(ctl.raw, append(b, body...))
	return err
}

// readLoop starts writeLoop, and handles pings and pongs until the connection closes.
func (ctl *control) readLoop() {
	c := ctl.conn
	ctl.raw.SetDeadline(time.Time{})
	c.host.wg.Go(ctl.writeLoop) // The counter is not zero, because it includes this goroutine.

	var second int64
	var frames int
	for {
		b, err := ctl.nextFrame()
		if err != nil {
			c.fail(err)
			return
		}
		now := monoNow()
		c.lastFrameAt.Store(now)
		if s := now / int64(time.Second); s != second {
			second, frames = s, 0
		}
		frames++
		if frames > maxControlRate {
			c.close(link.CodeOverloaded)
			return
		}
		switch {
		case len(b) == pingSize && b[0] == framePing:
			c.firstPingAt.CompareAndSwap(0, now)
			select {
			case ctl.pongs <- binary.BigEndian.Uint64(b[1:9]):
			default:
			}
		case len(b) == pingSize && b[0] == framePong:
			ctl.handlePong(binary.BigEndian.Uint64(b[1:9]))
		default:
			c.close(link.CodeProtocolViolation)
			return
		}
	}
}

// nextFrame returns the next frame. It fails if the connection breaks or the heartbeat times out.
func (ctl *control) nextFrame() ([]byte, error) {
	c := ctl.conn
	extended := false
	timeout := int64(max(c.host.heartbeatTimeout, c.host.pingInterval+(1+retransmitRoundTrips)*c.roundTrip()))
	for {
		dead := c.lastActivity() + timeout
		if extended {
			dead = monoNow() + int64(c.host.pingInterval+lateWakeThreshold)
		}
		ctl.raw.SetReadDeadline(monoTime(dead))
		b, err := ctl.read()
		if err == nil || !isTimeout(err) {
			return b, err
		}
		if c.lastActivity()+timeout > monoNow() {
			extended = false
			continue
		}
		if late := monoNow() - dead; !extended && late > int64(lateWakeThreshold) {
			extended = true
			continue
		}
		return nil, &link.CloseError{Code: link.CodeTimeout}
	}
}

// handlePong measures the round-trip time of a recent ping. The peer supplies only the sequence number; both
// timestamps are local.
func (ctl *control) handlePong(ping uint64) {
	ctl.mu.Lock()
	var sent time.Time
	if ctl.pingSeq-ping < timedPings {
		sent, ctl.pingSentAt[ping%timedPings] = ctl.pingSentAt[ping%timedPings], time.Time{}
	}
	ctl.mu.Unlock()
	if sent.IsZero() {
		return
	}
	rtt := time.Since(sent)
	h := ctl.conn.host
	h.metrics.rtt.Observe(rtt.Seconds())
	rtt = nextRoundTrip(ctl.conn.roundTrip(), rtt)
	ctl.conn.rtt.Store(int64(rtt))
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[ctl.conn.peer]; st != nil {
		st.rtt = max(rtt, 1) // Zero means not measured.
	}
}

// nextRoundTrip returns the round-trip time after a sample. It limits the growth, because a pause of either process
// delays one or two pongs, and timeouts that allow for those would delay the next failover on a fast link.
func nextRoundTrip(previous, sample time.Duration) time.Duration {
	if previous == 0 {
		return sample
	}
	return min(sample, 4*previous+10*time.Millisecond)
}

// writeLoop sends pings and pongs. If this side closes the connection, it sends the close frame.
func (ctl *control) writeLoop() {
	c := ctl.conn
	due := time.NewTimer(0) // Send the first ping immediately.
	defer due.Stop()
	for {
		body := make([]byte, pingSize)
		select {
		case n := <-ctl.pongs:
			body[0] = framePong
			binary.BigEndian.PutUint64(body[1:], n)
		case <-due.C:
			due.Reset(c.host.pingInterval)
			ctl.mu.Lock()
			ctl.pingSeq++
			ctl.pingSentAt[ctl.pingSeq%timedPings] = time.Now()
			binary.BigEndian.PutUint64(body[1:], ctl.pingSeq)
			ctl.mu.Unlock()
			body[0] = framePing
		case <-c.done:
			if reason := c.closeReason(); !reason.Remote {
				ctl.raw.SetWriteDeadline(time.Now().Add(closeWait))
				ctl.send(nil, c.closeFrame(reason.Code))
			}
			return
		}
		ctl.raw.SetWriteDeadline(time.Now().Add(c.host.pingInterval))
		if n, err := c.write(ctl.raw, append([]byte{0, 0, 0, pingSize}, body...)); err != nil {
			// Skip a frame that is blocked behind a large transfer. readLoop decides whether the peer is alive, and
			// determines why a connection broke.
			if n == 0 && isTimeout(err) {
				continue
			}
			if isTimeout(err) {
				c.close(link.CodeTimeout)
			}
			return
		}
	}
}
