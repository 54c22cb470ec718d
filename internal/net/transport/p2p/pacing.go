package p2p

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport/nat/relay"
)

// A stream may write relay.PacedChunk bytes per burstInterval without pacing, so that short messages never wait.
const burstInterval = 20 * time.Millisecond

// burst counts the bytes that a stream has written recently. It is safe for concurrent use.
type burst struct {
	mu    sync.Mutex // guards the following fields
	start time.Time
	bytes int
}

// add counts n bytes, and reports whether they may be written without pacing.
func (b *burst) add(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); now.Sub(b.start) >= burstInterval {
		b.start, b.bytes = now, 0
	}
	b.bytes += n
	return b.bytes <= relay.PacedChunk
}

// writeRaw writes to the multiplexer. On a relayed connection, it paces a stream that writes much; see [relay.Conn.Pace].
func (s *stream) writeRaw(b []byte) (n int, err error) {
	c := s.conn
	if c.circuit == nil || s.burst.add(len(b)) || c.circuit.Via() == c.peer {
		return s.writeInTurns(b)
	}
	for n < len(b) && err == nil {
		chunk := b[n:min(n+relay.PacedChunk, len(b))]
		c.circuit.Pace(len(chunk))
		var written int
		written, err = s.writeInTurns(chunk)
		n += written
	}
	return n, err
}

// turn is a stream's position in the [sendQueue]. Only the stream's writer uses it.
type turn struct {
	bytes int   // bytes that the stream has queued in this turn
	start int64 // value of sendQueue.queued at the start of the turn
}

// writeInTurns writes about one quantum per turn. A turn starts when the turn before the previous one has left the
// queue, so the queue does not run empty. QUIC needs no turns, because it fills each packet from its streams round-robin.
func (s *stream) writeInTurns(b []byte) (n int, err error) {
	if s.conn.activity == nil {
		return s.raw.Write(b)
	}
	q := &s.conn.activity.queue
	for n < len(b) && err == nil {
		quantum := q.quantum()
		if s.turn.bytes >= quantum {
			if err := s.awaitTurn(q); err != nil {
				return n, err
			}
			s.turn = turn{start: q.queued.Load()}
		}
		chunk := b[n:]
		if len(chunk) >= 2*quantum { // a small remainder is not worth a frame
			chunk = chunk[:quantum]
		}
		var written int
		written, err = s.conn.write(s.raw, chunk)
		n += written
		s.turn.bytes += written
	}
	return n, err
}

// awaitTurn waits until the stream's next turn, or until the stream or the connection is closed. It fails at the write
// deadline.
func (s *stream) awaitTurn(q *sendQueue) error {
	for q.written.Load() < s.turn.start {
		changed := q.next()
		if q.written.Load() >= s.turn.start || s.released.Load() {
			return nil
		}
		var expired <-chan time.Time
		if deadline := s.writeDeadline.Load(); deadline != nil && !deadline.IsZero() {
			expired = time.After(time.Until(*deadline))
		}
		select {
		case <-changed:
		case <-s.conn.done:
			return nil
		case <-expired:
			return os.ErrDeadlineExceeded
		}
	}
	return nil
}

// wakeWriter makes awaitTurn notice a change of the stream.
func (s *stream) wakeWriter() {
	if a := s.conn.activity; a != nil {
		a.queue.wake()
	}
}

// write writes to one of the connection's streams without waiting for a turn. All writes must be counted here.
func (c *conn) write(raw io.Writer, b []byte) (int, error) {
	n, err := raw.Write(b)
	if c.activity != nil {
		c.activity.queue.queued.Add(int64(n))
	}
	return n, err
}
