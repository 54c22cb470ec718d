package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// response is the result of one request.
type response struct {
	source  *source
	request snap.Request
	status  snap.Status
	bytes   []byte
	err     error
}

// source is the goroutine that sends the requests of a fetch to one peer.
type source struct {
	peer     id.PeerID
	ctx      context.Context
	cancel   context.CancelFunc
	requests chan snap.Request
	received atomic.Int64 // bytes of the current response
	busy     bool         // a request is in flight; owned by fetch.run
}

// dispatch cancels the requests that have timed out, and sends the plan's next requests.
func (f *fetch) dispatch(plan *snap.Plan) {
	next := plan.Next(f.driver.Now())
	for peer, src := range f.sources {
		if src.busy && !plan.Awaits(peer) {
			src.cancel()
		}
	}
	for _, a := range next {
		src := f.sources[a.Peer]
		if src == nil || src.ctx.Err() != nil {
			src = &source{peer: a.Peer, requests: make(chan snap.Request, 1)}
			src.ctx, src.cancel = context.WithCancel(f.ctx)
			f.sources[a.Peer] = src
			f.wg.Go(func() { f.runSource(src) })
		}
		src.busy = true
		src.received.Store(0)
		src.requests <- a.Request
	}
}

// onResponse passes a response to the plan, unless its request was canceled.
func (f *fetch) onResponse(plan *snap.Plan, r response) {
	r.source.busy = false
	switch {
	case r.source.ctx.Err() != nil:
	case r.err != nil:
		plan.Fail(f.driver.Now(), r.source.peer, r.request, r.err.Error())
		queued := f.reportQueued(f.driver, r.err)
		if queued {
			plan.Resume(f.driver.Now())
		}
	default:
		plan.OnResponse(f.driver.Now(), r.source.peer, r.request, r.status, r.bytes)
		f.driver.CountBytes(0, len(r.bytes))
	}
}

// runSource sends the requests for one peer sequentially. It reuses a stream until that stream fails.
func (f *fetch) runSource(src *source) {
	var s transport.Stream
	var stop func() bool
	abort := func(code link.Code) {
		if s != nil {
			stop()
			s.Abort(code)
			s = nil
		}
	}
	defer abort(link.CodeCancelled)
	for {
		var r snap.Request
		select {
		case r = <-src.requests:
		case <-src.ctx.Done():
			return
		}
		resp := response{source: src, request: r}
		if s == nil {
			if s, resp.err = f.driver.Open(src.ctx, src.peer); resp.err == nil {
				open := s
				stop = context.AfterFunc(src.ctx, func() { open.Abort(link.CodeCancelled) })
			} else {
				s = nil
			}
		}
		if resp.err == nil {
			frame := &snap.RequestFrame{Group: f.group, Root: f.request.Root, Request: r}
			resp.status, resp.bytes, resp.err = f.roundTrip(f.driver, s, frame, &src.received)
		}
		if resp.err != nil {
			abort(link.CodeOf(resp.err))
		}
		select {
		case f.responses <- resp:
		case <-src.ctx.Done():
			return
		}
	}
}

// client holds what the streams of one fetch share. It is safe for concurrent use.
type client struct {
	buffers      sync.Pool // as *[]byte
	fastest      fastestSource
	nodeReceived atomic.Int64 // value of Driver.NodeReceived at the last rejection
}

// reportQueued sends a [Queued] event and returns true if err means that the source has no free stream, and this node has
// received snapshot data since the previous rejection. Such a fetch is waiting for its turn and has not stalled.
func (c *client) reportQueued(d Driver, err error) bool {
	if link.CodeOf(err) != link.CodeOverloaded {
		return false
	}
	received := d.NodeReceived().Load()
	previous := c.nodeReceived.Swap(received)
	if received == previous {
		return false
	}
	d.Notify(Event{Kind: Queued})
	return true
}

// roundTrip sends one request and returns the result of readResponse. It counts the data in received as it arrives.
func (c *client) roundTrip(d Driver, s transport.Stream, r *snap.RequestFrame, received *atomic.Int64) (snap.Status, []byte, error) {
	q := wirefmt.Append(make([]byte, link.HeaderSize, maxRequestSize), r)
	binary.BigEndian.PutUint32(q, uint32(len(q)-link.HeaderSize))
	in := &progressReader{stream: s, received: received, node: d.NodeReceived(), fastest: &c.fastest, start: time.Now()}
	deadline := in.start.Add(readTimeout)
	s.SetWriteDeadline(deadline)
	s.SetReadDeadline(deadline)
	if _, err := s.Write(q); err != nil {
		return 0, nil, err
	}
	status, data, err := readResponse(in, &c.buffers)
	if err == nil && status == snap.StatusOK {
		c.fastest.record(s.Peer(), in.rate())
	}
	return status, data, err
}

// responseHeaderSize is the size in bytes of the length and the status of a response.
const responseHeaderSize = link.HeaderSize + 1

// readResponse reads a response frame, into a pooled buffer if possible. If the stream fails, it returns the error
// together with the data that has arrived.
func readResponse(s io.Reader, buffers *sync.Pool) (snap.Status, []byte, error) {
	var head [responseHeaderSize]byte
	if _, err := io.ReadFull(s, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > snap.MaxFrameSize {
		return 0, nil, &link.CloseError{Code: link.CodeFrameTooLarge}
	}
	status := snap.Status(head[link.HeaderSize])
	if n == 0 || status > snap.StatusRejected || status != snap.StatusOK && n > 1 {
		return 0, nil, protocolViolation(errMalformedResponse)
	}
	n--
	var buf []byte
	if b, ok := buffers.Get().(*[]byte); ok && cap(*b) >= int(n) {
		buf = (*b)[:n]
	} else {
		buf = make([]byte, n)
	}
	read, err := io.ReadFull(s, buf)
	return status, buf[:read], err
}

var errMalformedResponse = errors.New("malformed response")
