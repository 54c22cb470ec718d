package p2p

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// The layout of a yamux frame.
const (
	muxerHeaderSize = 12
	muxerTypeOffset = 1
	muxerTypeData   = 0
)

// sendQueue tracks the stream data in the queue of yamux, which all streams of a TCP connection share. That queue takes
// 4 MiB, or half a minute at 1 Mbit/s, unless the streams wait for their turns. It is safe for concurrent use.
type sendQueue struct {
	// queued and written count the bytes that have entered and left the queue. A stream counts its bytes after it has
	// queued them, so written reaches every value of queued unless the connection fails.
	queued, written atomic.Int64
	lastQuantum     atomic.Int32
	meter           link.Meter // owned by the send loop of yamux

	mu      sync.Mutex
	changed chan struct{} // closed by wake; nil if no stream waits
}

// quantum returns the number of bytes that a stream may queue in one turn.
func (q *sendQueue) quantum() int { return max(int(q.lastQuantum.Load()), link.MinQuantum) }

// onWritten records that the socket has accepted a yamux frame.
func (q *sendQueue) onWritten(frame []byte) {
	if n := len(frame) - muxerHeaderSize; n > 0 && frame[muxerTypeOffset] == muxerTypeData {
		q.lastQuantum.Store(int32(q.meter.Add(time.Duration(monoNow()), n)))
		q.written.Add(int64(n))
		q.wake()
	}
}

// next returns a channel that the next call of wake closes.
func (q *sendQueue) next() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.changed == nil {
		q.changed = make(chan struct{})
	}
	return q.changed
}

// wake makes the waiting streams check their conditions.
func (q *sendQueue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}
