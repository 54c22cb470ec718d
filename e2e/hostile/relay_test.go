package hostile

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/libp2p/go-yamux/v5"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// relay is a man in the middle that honest nodes dial. It forwards their handshake to a second node and keeps a copy.
type relay struct {
	*stranger
	to       string // address of the second node
	listener net.Listener
	captures chan capture
	stop     context.CancelFunc
	wg       sync.WaitGroup
}

// capture is a handshake that a node sent to the relay.
type capture struct {
	hello, proof []byte
	code         link.Code // result of the handshake with the second node
	err          error
}

func newRelay(to string) (*relay, error) {
	s, err := newStranger()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	r := &relay{stranger: s, to: to, listener: l, captures: make(chan capture, 1), stop: stop}
	r.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.wg.Go(func() {
				defer c.Close()
				defer context.AfterFunc(ctx, func() { c.Close() })()
				select {
				case r.captures <- r.forward(ctx, c):
				default:
				}
			})
		}
	})
	return r, nil
}

func (r *relay) close() {
	r.stop()
	r.listener.Close()
	r.wg.Wait()
}

// addr returns the relay's address.
func (r *relay) addr() id.PeerAddr {
	return id.PeerAddr{ID: r.id, Addrs: []string{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", r.listener.Addr().(*net.TCPAddr).Port)}}
}

// forward relays one handshake.
func (r *relay) forward(ctx context.Context, c net.Conn) (h capture) {
	c.SetDeadline(time.Now().Add(handshakeTimeout))
	var x controlStream
	secured, err := r.secure(ctx, c, tls.Server)
	if err == nil {
		x.session, err = yamux.Server(secured, yamuxConfig(), nil)
	}
	if err == nil {
		x.stream, err = x.session.AcceptStream()
	}
	if err != nil {
		return capture{err: err}
	}
	defer x.session.Close()
	if _, h.err = io.ReadFull(x.stream, make([]byte, len(control))); h.err != nil {
		return h
	}
	x.in = link.NewReader(x.stream, maxControlFrame)
	other, err := r.dial(ctx, r.to)
	if err != nil {
		return capture{err: err}
	}
	defer other.close()
	for _, frame := range []*[]byte{&h.hello, &h.proof} {
		if *frame, h.err = x.readFrame(); h.err != nil {
			return h
		}
		if h.err = other.writeFrame(*frame); h.err != nil {
			return h
		}
		resp, err := other.readFrame()
		rejection, rejected := errors.AsType[*link.CloseError](err)
		if rejected {
			h.code = rejection.Code
		} else if err != nil {
			h.err = err
			return h
		}
		if h.err = x.writeFrame(resp); h.err != nil {
			return h
		}
		if rejected {
			io.Copy(io.Discard, x.stream) // The node closes the connection after it has read the rejection.
			return h
		}
	}
	h.code = link.CodeSuccess
	return h
}
