package p2p

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/transport/nat/relay"
)

const (
	// pacingVersion is the first protocol version whose nodes acknowledge each paced chunk immediately.
	pacingVersion = 7
	// A stream may write relay.PacedChunk bytes per burstInterval without pacing, so that short messages never wait.
	burstInterval = 20 * time.Millisecond
)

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
	if c.circuit == nil || c.versions.Max < pacingVersion || s.burst.add(len(b)) || c.circuit.Via() == c.peer {
		return s.raw.Write(b)
	}
	for n < len(b) && err == nil {
		chunk := b[n:min(n+relay.PacedChunk, len(b))]
		c.circuit.Pace(len(chunk))
		var written int
		written, err = s.raw.Write(chunk)
		n += written
	}
	return n, err
}
