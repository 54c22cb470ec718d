package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// response is the result of one request.
type answer struct {
	peer  id.PeerID
	what  snap.Request
	reply snap.Reply
	bytes []byte
	err   error
}

// requestTimeout is the stream deadline for one request. The plan times out sooner.
const answerMost = 15 * time.Second

// dispatch passes a request to the goroutine for its peer.
func (f *fetch) ask(a snap.Ask) {
	requests := f.asks[a.Peer]
	if requests == nil {
		requests = make(chan snap.Request, 1)
		f.asks[a.Peer] = requests
		f.wg.Go(func() { f.converse(a.Peer, requests) })
	}
	select {
	case requests <- a.Request:
	default:
		// The peer is still processing a request that the plan has abandoned.
		f.wg.Go(func() {
			f.tell(answer{peer: a.Peer, what: a.Request, err: errors.New("is busy with an earlier request")})
		})
	}
}

func (f *fetch) tell(a answer) {
	select {
	case f.done <- a:
	case <-f.ctx.Done():
	}
}

// runSource sends the requests for one peer sequentially. It reuses a stream until that stream fails.
func (f *fetch) converse(peer id.PeerID, requests <-chan snap.Request) {
	var s transport.Stream
	var stop func() bool
	end := func(code link.Code) {
		if s != nil {
			stop()
			s.Abort(code)
			s = nil
		}
	}
	defer end(link.CodeCancelled)
	for {
		var r snap.Request
		select {
		case r = <-requests:
		case <-f.ctx.Done():
			return
		}
		a := answer{peer: peer, what: r}
		if s == nil {
			if s, a.err = f.driver.Open(f.ctx, peer); a.err == nil {
				open := s
				stop = context.AfterFunc(f.ctx, func() { open.Abort(link.CodeCancelled) })
			} else {
				s = nil
			}
		}
		if a.err == nil {
			a.reply, a.bytes, a.err = f.question(s, r)
		}
		if a.err != nil {
			end(link.CodeOf(a.err))
		}
		f.tell(a)
	}
}

// roundTrip sends one request and returns the response.
func (f *fetch) question(s transport.Stream, r snap.Request) (snap.Reply, []byte, error) {
	q := wirefmt.Append(make([]byte, link.HeaderSize, questionFrame), &snap.Question{Group: f.group, Root: f.order.Root, Request: r})
	binary.BigEndian.PutUint32(q, uint32(len(q)-link.HeaderSize))
	deadline := time.Now().Add(answerMost)
	s.SetWriteDeadline(deadline)
	s.SetReadDeadline(deadline)
	if _, err := s.Write(q); err != nil {
		return 0, nil, err
	}
	return f.readAnswer(s)
}

// readResponse reads a response frame, into a pooled buffer if possible.
func (f *fetch) readAnswer(s io.Reader) (snap.Reply, []byte, error) {
	var head [link.HeaderSize + 1]byte
	if _, err := io.ReadFull(s, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > snap.FrameMost {
		return 0, nil, &link.CloseError{Code: link.CodeFrameTooLarge}
	}
	reply := snap.Reply(head[link.HeaderSize])
	if n == 0 || reply > snap.Refused || reply != snap.Here && n > 1 {
		return 0, nil, violated(errAnswer)
	}
	n--
	var buf []byte
	if b, ok := f.free.Get().(*[]byte); ok && cap(*b) >= int(n) {
		buf = (*b)[:n]
	} else {
		buf = make([]byte, n)
	}
	if _, err := io.ReadFull(s, buf); err != nil {
		return 0, nil, err
	}
	return reply, buf, nil
}

var errAnswer = errors.New("malformed response")
