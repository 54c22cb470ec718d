package engine

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
)

// outgoing is a reusable frame with its encoder, which saves an allocation for each frame.
type outgoing struct {
	frame  wire.Frame
	append func([]byte) []byte
}

var spare = sync.Pool{New: func() any {
	o := new(outgoing)
	o.append = o.frame.Append
	return o
}}

// sendMessage sends a frame with the beginning of a message. It blocks while the link's buffer is full, until
// ctx ends.
//
// If the message is longer than a frame, its parts alternate with other frames of the link. The rest is then
// returned: until it is gone, the message must not change and no other message of the call may be sent.
// waiting counts unsent bytes; it may be nil.
func sendMessage(ctx context.Context, l *peerlink.Link, f *wire.Frame, message []byte, waiting *atomic.Int64) (*remainder, error) {
	if waiting != nil {
		waiting.Add(int64(len(message)))
	}
	o := spare.Get().(*outgoing)
	o.frame = *f
	o.frame.Size = uint64(len(message))
	o.frame.Body = message[:min(len(message), wire.MaxPart)]
	err := l.Append(ctx, o.append)
	o.frame = wire.Frame{}
	spare.Put(o)
	rest := message[min(len(message), wire.MaxPart):]
	if err != nil {
		rest = nil
	}
	if waiting != nil {
		waiting.Add(int64(len(rest) - len(message)))
	}
	if len(rest) == 0 {
		return nil, err
	}
	m := &remainder{call: f.Call, rest: rest, waiting: waiting, gone: make(chan struct{})}
	l.AddSource(m)
	return m, nil
}

// remainder is what did not fit into the first frame of a message. It implements link.Source.
type remainder struct {
	call    uint64
	rest    []byte
	waiting *atomic.Int64
	fate    atomic.Int32  // waits, written or dropped
	gone    chan struct{} // closed when all of it was written, unless the link ends before
}

// The fates of a remainder. The first transition decides.
const (
	waits   = iota // the last part is not written yet
	written        // the last part is written or being written
	dropped        // the other side does not need the rest
)

func (m *remainder) Fill(out *link.Batch) (more bool) {
	n := min(len(m.rest), wire.MaxPart)
	if m.fate.Load() == dropped || n == len(m.rest) && !m.fate.CompareAndSwap(waits, written) {
		n = len(m.rest)
	} else {
		out.Frame((&wire.Frame{Kind: wire.KindPart, Call: m.call, Body: m.rest[:n]}).Append)
	}
	if m.waiting != nil {
		m.waiting.Add(-int64(n))
	}
	if m.rest = m.rest[n:]; len(m.rest) > 0 {
		return true
	}
	close(m.gone)
	return false
}

// drop stops the sending. It reports whether the other side will never receive the whole message. It may be
// called on nil, and at any time.
func (m *remainder) drop() bool {
	return m != nil && (m.fate.CompareAndSwap(waits, dropped) || m.fate.Load() == dropped)
}
