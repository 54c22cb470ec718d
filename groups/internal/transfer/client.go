package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// response is the result of one request.
type response struct {
	peer    id.PeerID
	request snap.Request
	status  snap.Status
	bytes   []byte
	err     error
}

// requestTimeout is the stream deadline for one request. The plan times out sooner.
const requestTimeout = 15 * time.Second

// dispatch passes a request to the goroutine for its peer.
func (f *fetch) dispatch(a snap.Assignment) {
	requests := f.requests[a.Peer]
	if requests == nil {
		requests = make(chan snap.Request, 1)
		f.requests[a.Peer] = requests
		f.wg.Go(func() { f.runSource(a.Peer, requests) })
	}
	select {
	case requests <- a.Request:
	default:
		// The peer is still processing a request that the plan has abandoned.
		f.wg.Go(func() {
			f.deliver(response{peer: a.Peer, request: a.Request, err: errors.New("is busy with an earlier request")})
		})
	}
}

func (f *fetch) deliver(resp response) {
	select {
	case f.responses <- resp:
	case <-f.ctx.Done():
	}
}

// runSource sends the requests for one peer sequentially. It reuses a stream until that stream fails.
func (f *fetch) runSource(peer id.PeerID, requests <-chan snap.Request) {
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
		case r = <-requests:
		case <-f.ctx.Done():
			return
		}
		resp := response{peer: peer, request: r}
		if s == nil {
			if s, resp.err = f.driver.Open(f.ctx, peer); resp.err == nil {
				open := s
				stop = context.AfterFunc(f.ctx, func() { open.Abort(link.CodeCancelled) })
			} else {
				s = nil
			}
		}
		if resp.err == nil {
			resp.status, resp.bytes, resp.err = roundTrip(s, &snap.RequestFrame{Group: f.group, Root: f.request.Root, Request: r}, &f.buffers)
		}
		if resp.err != nil {
			abort(link.CodeOf(resp.err))
		}
		f.deliver(resp)
	}
}

// roundTrip sends one request and returns the response.
func roundTrip(s transport.Stream, r *snap.RequestFrame, buffers *sync.Pool) (snap.Status, []byte, error) {
	q := wirefmt.Append(make([]byte, link.HeaderSize, maxRequestSize), r)
	binary.BigEndian.PutUint32(q, uint32(len(q)-link.HeaderSize))
	deadline := time.Now().Add(requestTimeout)
	s.SetWriteDeadline(deadline)
	s.SetReadDeadline(deadline)
	if _, err := s.Write(q); err != nil {
		return 0, nil, err
	}
	return readResponse(s, buffers)
}

// readResponse reads a response frame, into a pooled buffer if possible.
func readResponse(s io.Reader, buffers *sync.Pool) (snap.Status, []byte, error) {
	var head [link.HeaderSize + 1]byte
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
	if _, err := io.ReadFull(s, buf); err != nil {
		return 0, nil, err
	}
	return status, buf, nil
}

var errMalformedResponse = errors.New("malformed response")
