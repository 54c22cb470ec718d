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
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// response is the result of one request.
type response struct {
	source  *source
	request snap.Request
	status  snap.Status
	bytes   []byte
	err     error
}

// source is the stream of a fetch to one peer. It is canceled when the stream fails.
type source struct {
	peer     id.PeerID
	ctx      context.Context
	cancel   context.CancelFunc
	unsent   chan snap.Request // requests for the goroutine that writes
	unread   chan snap.Request // the same requests, for the goroutine that reads the responses
	received atomic.Int64      // bytes of the current response
	inFlight int               // number of requests without a response; owned by fetch.run
}

// dispatch cancels the requests that the plan has given up, and sends the plan's next requests.
func (f *fetch) dispatch(plan *snap.Plan) {
	next := plan.Next(f.driver.Now())
	for peer, src := range f.sources {
		if src.inFlight > 0 && !plan.Awaits(peer) {
			src.cancel()
		}
	}
	for _, a := range next {
		src := f.sources[a.Peer]
		if src == nil || src.ctx.Err() != nil {
			src = &source{peer: a.Peer, unsent: make(chan snap.Request, snap.DefaultWindow), unread: make(chan snap.Request, snap.DefaultWindow)}
			src.ctx, src.cancel = context.WithCancel(f.ctx)
			f.sources[a.Peer] = src
			f.wg.Go(func() { f.runSource(src) })
		}
		src.inFlight++
		for _, queue := range []chan snap.Request{src.unsent, src.unread} {
			select {
			case queue <- a.Request:
			default: // only a peer that responds to unsent requests can fill a queue; its requests then time out
				src.cancel()
			}
		}
	}
}

// onResponse passes a response to the plan, unless its request was canceled.
func (f *fetch) onResponse(plan *snap.Plan, r response) {
	r.source.inFlight--
	switch {
	case r.source.ctx.Err() != nil:
	case r.err != nil:
		r.source.cancel()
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

// runSource opens a stream to a peer, and reads its responses until the stream fails or the source is canceled.
func (f *fetch) runSource(src *source) {
	s, err := f.driver.Open(src.ctx, src.peer)
	if err == nil {
		f.wg.Go(func() { f.sendRequests(src, s) })
		defer s.Abort(link.CodeCancelled)
		defer context.AfterFunc(src.ctx, func() { s.Abort(link.CodeCancelled) })()
	}
	for {
		resp := response{source: src, err: err}
		select {
		case resp.request = <-src.unread:
		case <-src.ctx.Done():
			return
		}
		if err == nil {
			resp.status, resp.bytes, resp.err = f.receive(f.driver, s, &src.received)
			src.received.Store(0)
			if resp.err != nil {
				s.Abort(link.CodeOf(resp.err))
			}
		}
		select {
		case f.responses <- resp:
		case <-src.ctx.Done():
			return
		}
		if resp.err != nil {
			return
		}
	}
}

// sendRequests writes the requests of a source. If a write fails, the read of its response fails too.
func (f *fetch) sendRequests(src *source, s transport.Stream) {
	for {
		select {
		case r := <-src.unsent:
			if err := send(s, &snap.RequestFrame{Group: f.group, Root: f.request.Root, Request: r}); err != nil {
				return
			}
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

// send writes a request.
func send(s transport.Stream, r *snap.RequestFrame) error {
	q := wirefmt.Append(make([]byte, link.HeaderSize, maxRequestSize), r)
	binary.BigEndian.PutUint32(q, uint32(len(q)-link.HeaderSize))
	s.SetWriteDeadline(time.Now().Add(readTimeout))
	_, err := s.Write(q)
	return err
}

// receive returns the result of readResponse for the next response. It counts the data in received as it arrives.
func (c *client) receive(d Driver, s transport.Stream, received *atomic.Int64) (snap.Status, []byte, error) {
	in := &progressReader{stream: s, received: received, node: d.NodeReceived(), fastest: &c.fastest, start: time.Now()}
	s.SetReadDeadline(in.start.Add(readTimeout))
	status, data, err := readResponse(in, &c.buffers)
	if err == nil && status == snap.StatusOK {
		// A response that has arrived together with the previous one says nothing about the rate.
		c.fastest.record(s.Peer(), min(in.rate(), float64(in.bytes)/max(d.RTT(s.Peer()), time.Microsecond).Seconds()))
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
