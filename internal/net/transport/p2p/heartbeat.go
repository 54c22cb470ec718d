package p2p

import (
	"encoding/binary"
	"math"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Each side of a connection sends pings and responds with pongs. Any received data counts as a heartbeat, because a
// ping can be queued behind a large transfer. On a quiet connection, only the dialer sends pings; see
// [control.pingIsRedundant]. If it carries relayed connections, their heartbeats replace most pings; see
// [control.postponePing].
const (
	// lateWakeThreshold detects that this process was suspended or starved. Such a process finds its read deadline
	// expired before it has read the data that arrived meanwhile. If the expiry is noticed more than lateWakeThreshold
	// late, the deadline is extended once, by lateWakeThreshold plus one heartbeat interval.
	lateWakeThreshold = time.Second

	// pingJitterDivisor divides the heartbeat interval into the time by which a punctual ping may be late.
	pingJitterDivisor = 16

	// rttNoise is the difference, in addition to an eighth, up to which two round-trip times count as equal.
	rttNoise = 250 * time.Microsecond

	// relayedRTTNoise replaces rttNoise on a connection through or to a relay, while the last measurement is recent. The
	// jitter of such a path would otherwise keep both sides pinging.
	relayedRTTNoise = 50 * time.Millisecond

	// recentRTTIntervals is the number of heartbeat intervals for which a measurement of the round trip is recent.
	recentRTTIntervals = 15

	// maxQuietBytes is the amount of stream data between two pings up to which a connection is quiet. It takes 16 ms at
	// 1 Mbit/s, so it builds no queue.
	maxQuietBytes = 2 << 10

	// maxControlRate limits the frames that a peer may send per second. One ping and one pong every two seconds are
	// normal.
	maxControlRate = 500

	// timedPings is the number of recent pings whose pongs measure the round-trip time.
	timedPings = 2
)

// control is one side of a control stream. A single goroutine uses it during the hello. Afterward, readLoop and
// writeLoop run concurrently.
type control struct {
	conn *conn
	raw  network.Stream
	in   *link.Reader

	pings chan pingFrame // pings to respond to; dropped when full

	// Only writeLoop uses these fields.
	peerPingAt      time.Time // when the peer's previous ping arrived
	bytesAtPeerPing int64     // conn.streamBytes at that time
	bytesAtDue      int64     // conn.streamBytes when this side's previous ping was due
	pingAt          time.Time // when this side's latest ping was sent

	mu      sync.Mutex // guards the following fields
	pingSeq uint16     // sequence number of the latest ping
	// pingSentAt holds the times of the latest pings by sequence number, with zero after a pong. The round trip of a busy
	// link can exceed the interval between pings.
	pingSentAt [timedPings]time.Time
}

func newControl(c *conn, raw network.Stream) *control {
	return &control{
		conn:  c,
		raw:   raw,
		in:    link.NewReader(raw, maxControlFrame),
		pings: make(chan pingFrame, 4),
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
		switch f, ok := decodePingFrame(b); {
		case !ok:
			c.close(link.CodeProtocolViolation)
			return
		case f.kind == framePing:
			c.firstPingAt.CompareAndSwap(0, now)
			select {
			case ctl.pings <- f:
			default:
			}
		default:
			ctl.handlePong(f.seq)
		}
	}
}

// nextFrame returns the next frame. It fails if the connection breaks or the heartbeat times out.
func (ctl *control) nextFrame() ([]byte, error) {
	c := ctl.conn
	extended := false
	timeout := int64(max(c.host.heartbeatTimeout, c.host.pingInterval+timeouts.Response.For(c.roundTrip())))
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
	if ping <= math.MaxUint16 && ctl.pingSeq-uint16(ping) < timedPings {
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

// punctualPingGap returns the longest time between two punctual pings.
func (h *host) punctualPingGap() time.Duration {
	return h.pingInterval + h.pingInterval/pingJitterDivisor
}

// pingIsRedundant records a ping of the peer, and reports whether it replaces this side's next ping. One ping and its
// pong show both sides that the other is alive, so the accepting side needs its own pings only to measure the round trip.
// It omits them while the dialer pings as often as it would, reports the same round-trip time, and no transfer is about
// to change that time.
func (ctl *control) pingIsRedundant(ping pingFrame) bool {
	c := ctl.conn
	now, bytes, rtt := time.Now(), c.streamBytes.Load(), c.roundTrip()
	punctual := now.Sub(ctl.peerPingAt) <= c.host.punctualPingGap()
	quiet := bytes-ctl.bytesAtPeerPing <= maxQuietBytes
	noise := rttNoise
	if (c.circuit != nil || c.lastCarriedAt.Load() != 0) && ctl.measuredRecently() {
		noise = relayedRTTNoise
	}
	sameRTT := ping.rtt > 0 && rtt > 0 && (ping.rtt-rtt).Abs() <= rtt/8+noise
	ctl.peerPingAt, ctl.bytesAtPeerPing = now, bytes
	return !c.dialed && punctual && quiet && sameRTT
}

// measuredRecently reports whether this side's latest ping is recent and has received its pong.
func (ctl *control) measuredRecently() bool {
	ctl.mu.Lock()
	defer ctl.mu.Unlock()
	return ctl.pingSentAt[ctl.pingSeq%timedPings].IsZero() && time.Since(ctl.pingAt)/recentRTTIntervals < ctl.conn.host.pingInterval
}

// recordRead records that a stream of the protocol has returned data. Only a carrier shows that the peer is alive, because
// it is read without delay. Other streams can return data that arrived long ago.
func (c *conn) recordRead(protocol string) {
	if protocol != relay.ServerProtocol && protocol != relay.CarrierProtocol {
		return
	}
	now := monoNow()
	c.lastCarriedAt.Store(now)
	if c.pingPostponed.Load() {
		c.lastFrameAt.Store(now)
	}
}

// postponePing returns the time by which to postpone a ping that is due, or zero. While a quiet connection receives carrier
// data in every interval, it needs pings only to refresh the round-trip time. A peer that does not count carrier data
// sends its own pings.
func (ctl *control) postponePing() time.Duration {
	c := ctl.conn
	bytes, carried := c.streamBytes.Load(), c.lastCarriedAt.Load()
	delay := time.Until(monoTime(carried).Add(c.host.punctualPingGap()))
	postpone := carried != 0 && delay > 0 && bytes-ctl.bytesAtDue <= maxQuietBytes && ctl.measuredRecently()
	ctl.bytesAtDue = bytes
	c.pingPostponed.Store(postpone)
	if !postpone {
		return 0
	}
	if last := c.lastFrameAt.Load(); last < carried {
		c.lastFrameAt.CompareAndSwap(last, carried) // A concurrent update is more recent.
	}
	return delay
}

// writeLoop sends pings and pongs. If this side closes the connection, it sends the close frame.
func (ctl *control) writeLoop() {
	c := ctl.conn
	var remoteAddr remoteAddrTracker
	due := time.NewTimer(0) // Send the first ping immediately.
	defer due.Stop()
	compact := c.activity != nil
	if c.circuit != nil {
		c.circuit.DeferAcks() // The next ping carries them.
	}
	for {
		remoteAddr.check(c)
		var f pingFrame
		select {
		case ping := <-ctl.pings:
			f = pingFrame{kind: framePong, seq: ping.seq}
			redundant := ctl.pingIsRedundant(ping)
			if redundant {
				due.Reset(c.host.punctualPingGap())
			}
		case <-due.C:
			if delay := ctl.postponePing(); delay > 0 {
				due.Reset(delay)
				continue
			}
			due.Reset(c.host.pingInterval)
			ctl.pingAt = time.Now()
			ctl.mu.Lock()
			ctl.pingSeq++
			ctl.pingSentAt[ctl.pingSeq%timedPings] = ctl.pingAt
			f = pingFrame{kind: framePing, seq: uint64(ctl.pingSeq), rtt: c.roundTrip()}
			ctl.mu.Unlock()
		case <-c.done:
			if reason := c.closeReason(); !reason.Remote {
				ctl.raw.SetWriteDeadline(time.Now().Add(closeWait))
				ctl.send(nil, c.closeFrame(reason.Code))
			}
			return
		}
		ctl.raw.SetWriteDeadline(time.Now().Add(c.host.pingInterval))
		if n, err := c.write(ctl.raw, f.encode(compact)); err != nil {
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
