package remote

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/flow"
)

const (
	// window is the number of chunks that a member sends before it needs credit.
	window = 4
	// maxWindow limits the chunks in flight. A client enlarges the window with credit for chunks that it has not received yet.
	maxWindow = window * flow.Max / flow.Base
	// chunkSize is the size of a full chunk in bytes. A single element can make a chunk larger.
	chunkSize = flow.Base / window

	// minDistance is the round-trip time from which a request per batch leaves a fast link idle for a noticeable time.
	minDistance = 5 * time.Millisecond
)

// ReadsAhead reports whether the member is so distant that it should send the batches of a loop as chunks.
func (s *Session) ReadsAhead() bool {
	rtt, _ := s.link.rtt()
	return rtt >= minDistance
}

func (l *clientLink) rtt() (time.Duration, bool) { return l.dialer.node.Host.RTT(l.peer) }

// chunkWindow is the client's side of the flow control of one call. It is owned by the caller.
type chunkWindow struct {
	flow  *flow.Window
	extra int // chunks that the member may send in addition to window
}

// newChunkWindow returns the window for a call with chunks. The caller must close its flow.
func (s *Session) newChunkWindow() chunkWindow {
	return chunkWindow{flow: s.link.dialer.node.Windows.NewWindow(s.link.rtt)}
}

// credit sends the credit for a chunk that the caller has taken. It sends more or none if the window has grown or shrunk.
func (w *chunkWindow) credit(c *call, chunk int) {
	perCredit := max(chunk, chunkSize)
	size := w.flow.ConsumedChunk(chunk, perCredit, len(c.replies)*chunk)
	credits := max(1+max(size/perCredit-window, 0)-w.extra, 0)
	w.extra += credits - 1
	c.peakExtra.Store(max(c.peakExtra.Load(), int32(w.extra)))
	for range credits {
		c.session.link.writer.Control(header{kind: frameCredit, call: c.id}.with(nil))
	}
}

// awaitCredit waits until the member may send another chunk.
func (c *serverCall) awaitCredit() bool {
	c.chunks++
	if c.chunks <= window && c.credits != nil {
		return true
	}
	select {
	case <-c.credits:
		return true
	case <-c.ctx.Done():
		return false
	}
}
