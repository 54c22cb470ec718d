package engine

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
)

// pooledFrame is a reusable frame with its bound Append method, which saves an allocation per frame.
type pooledFrame struct {
	frame  wire.Frame
	append func([]byte) []byte
}

var framePool = sync.Pool{New: func() any {
	o := new(pooledFrame)
	o.append = o.frame.Append
	return o
}}

// sendMessage sends a frame with the first part of a message. It blocks while the link's buffer is full, until ctx is
// done.
//
// If the message is larger than a frame, sendMessage returns a remainder, whose parts are interleaved with other frames
// on the link. Until the remainder is done, the message must not be modified and no other message of the call may be
// sent. unsent counts the unsent bytes, and may be nil.
func sendMessage(ctx context.Context, l *peerlink.Link, f *wire.Frame, message []byte, unsent *atomic.Int64) (*remainder, error) {
	if unsent != nil {
		unsent.Add(int64(len(message)))
	}
	o := framePool.Get().(*pooledFrame)
	o.frame = *f
	o.frame.Size = uint64(len(message))
	o.frame.Body = message[:min(len(message), wire.MaxPart)]
	err := l.Append(ctx, o.append)
	o.frame = wire.Frame{}
	framePool.Put(o)
	rest := message[min(len(message), wire.MaxPart):]
	if err != nil {
		rest = nil
	}
	if unsent != nil {
		unsent.Add(int64(len(rest) - len(message)))
	}
	if len(rest) == 0 {
		return nil, err
	}
	m := &remainder{call: f.Call, rest: rest, unsent: unsent, done: make(chan struct{})}
	l.AddSource(m)
	return m, nil
}

// remainder is the part of a message that did not fit into the first frame. It implements link.Source.
type remainder struct {
	call   uint64
	rest   []byte
	unsent *atomic.Int64
	state  atomic.Int32  // remainderPending, remainderWritten or remainderDropped
	done   chan struct{} // closed when no part is left to write; stays open if the link is closed first
}

// States of a remainder. The first transition from remainderPending is final.
const (
	remainderPending = iota // the last part has not been written
	remainderWritten        // the last part has been or is being written
	remainderDropped        // the peer does not need the rest
)

func (r *remainder) Fill(out *link.Batch) (more bool) {
	n := min(len(r.rest), wire.MaxPart)
	if r.state.Load() == remainderDropped || n == len(r.rest) && !r.state.CompareAndSwap(remainderPending, remainderWritten) {
		n = len(r.rest)
	} else {
		out.Frame((&wire.Frame{Kind: wire.KindPart, Call: r.call, Body: r.rest[:n]}).Append)
	}
	if r.unsent != nil {
		r.unsent.Add(-int64(n))
	}
	r.rest = r.rest[n:]
	if len(r.rest) > 0 {
		return true
	}
	close(r.done)
	return false
}

// drop stops sending the message. It reports whether the peer is certain never to receive all of it. It may be called
// at any time, and on a nil remainder.
func (r *remainder) drop() bool {
	return r != nil && (r.state.CompareAndSwap(remainderPending, remainderDropped) || r.state.Load() == remainderDropped)
}
