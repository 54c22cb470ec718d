package engine

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// smallMessage is the size in bytes up to which a request or a response is sent whole even on a busy link.
const smallMessage = 512

// firstFrame is a reusable first frame of a message with its bound encode method, which saves an allocation per frame.
type firstFrame struct {
	frame   wire.Frame
	quantum int
	append  func([]byte) []byte
}

var framePool = sync.Pool{New: func() any {
	o := new(firstFrame)
	o.append = o.encode
	return o
}}

// encode appends the frame to the pending frames of a link. These overtake the remainders, so encode removes a body that
// would take them beyond one quantum. Small items are not exempt, because one call can send any number of them.
func (o *firstFrame) encode(pending []byte) []byte {
	f := &o.frame
	if len(pending)+len(f.Body) > o.quantum && (f.Size > smallMessage || f.Kind == wire.KindItem) {
		f.Body = nil
	}
	return f.Append(pending)
}

// unsentMessages tracks the unsent responses and items of a link.
type unsentMessages struct {
	bytes      atomic.Int64
	account    *memory.Account
	remainders sync.Map // *remainder by call number
}

func (u *unsentMessages) add(bytes int) {
	u.bytes.Add(int64(bytes))
	u.account.Add(bytes)
}

// drop stops sending the current message of a call, if there is one.
func (u *unsentMessages) drop(call uint64) {
	if r, ok := u.remainders.Load(call); ok {
		r.(*remainder).drop()
	}
}

// sendMessage sends the first frame of a message, in order with the link's control frames. It blocks while the link's
// buffer is full, until ctx is done.
//
// If the message is large or the link is busy, sendMessage returns a remainder, which takes turns with the other
// remainders on the link. Until the remainder is done, the message must not be modified and no other message of the call
// may be sent. unsent may be nil.
func sendMessage(ctx context.Context, l *peerlink.Link, f *wire.Frame, message []byte, unsent *unsentMessages) (*remainder, error) {
	if unsent != nil {
		unsent.add(len(message))
	}
	o := framePool.Get().(*firstFrame)
	o.frame, o.quantum = *f, l.Quantum()
	o.frame.Size = uint64(len(message))
	o.frame.Body = message[:min(len(message), wire.MaxPart)]
	err := l.Append(ctx, o.append)
	rest := message[len(o.frame.Body):]
	o.frame = wire.Frame{}
	framePool.Put(o)
	if err != nil {
		rest = nil
	}
	if unsent != nil {
		unsent.add(len(rest) - len(message))
	}
	if len(rest) == 0 {
		return nil, err
	}
	m := &remainder{writer: l.Writer, call: f.Call, rest: rest, unsent: unsent, done: make(chan struct{})}
	if unsent != nil {
		unsent.remainders.Store(f.Call, m)
	}
	l.AddSource(m)
	return m, nil
}

// remainder is the part of a message that did not fit into the first frame. It implements link.Source.
type remainder struct {
	writer *link.Writer
	call   uint64
	rest   []byte
	unsent *unsentMessages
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
	n := min(len(r.rest), wire.MaxPart, r.writer.Quantum())
	if r.state.Load() == remainderDropped || n == len(r.rest) && !r.state.CompareAndSwap(remainderPending, remainderWritten) {
		n = len(r.rest)
	} else {
		out.Frame((&wire.Frame{Kind: wire.KindPart, Call: r.call, Body: r.rest[:n]}).Append)
	}
	if r.unsent != nil {
		r.unsent.add(-n)
	}
	r.rest = r.rest[n:]
	if len(r.rest) > 0 {
		return true
	}
	if r.unsent != nil {
		r.unsent.remainders.Delete(r.call)
	}
	close(r.done)
	return false
}

// drop stops sending the message. It reports whether the peer is certain never to receive all of it. It may be called
// at any time, and on a nil remainder.
func (r *remainder) drop() bool {
	return r != nil && (r.state.CompareAndSwap(remainderPending, remainderDropped) || r.state.Load() == remainderDropped)
}
