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
	"github.com/mosaik-go/mosaik/internal/link"
)

// relay is a stranger that honest nodes dial. It passes on to another node all that they say to prove that they know the
// secret of the network, and keeps a copy.
type relay struct {
	*stranger
	to     string // the other node
	listen net.Listener
	heard  chan heard
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

// heard is what a node said to a relay.
type heard struct {
	hello, proof []byte
	code         link.Code // with which the other node refused the relay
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
	r := &relay{stranger: s, to: to, listen: l, heard: make(chan heard, 1), stop: stop}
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
				case r.heard <- r.pass(ctx, c):
				default:
				}
			})
		}
	})
	return r, nil
}

func (r *relay) close() {
	r.stop()
	r.listen.Close()
	r.wg.Wait()
}

// addr is where nodes find the relay.
func (r *relay) addr() id.PeerAddr {
	return id.PeerAddr{ID: r.id, Addrs: []string{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", r.listen.Addr().(*net.TCPAddr).Port)}}
}

// pass relays one exchange.
func (r *relay) pass(ctx context.Context, c net.Conn) (h heard) {
	c.SetDeadline(time.Now().Add(helloTime))
	var x exchange
	secured, err := r.secure(ctx, c, tls.Server)
	if err == nil {
		x.session, err = yamux.Server(secured, quiet(), nil)
	}
	if err == nil {
		x.stream, err = x.session.AcceptStream()
	}
	if err != nil {
		return heard{err: err}
	}
	defer x.session.Close()
	if _, h.err = io.ReadFull(x.stream, make([]byte, len(control))); h.err != nil {
		return h
	}
	x.in = link.NewReader(x.stream, maxControl)
	other, err := r.dial(ctx, r.to)
	if err != nil {
		return heard{err: err}
	}
	defer other.close()
	for _, frame := range []*[]byte{&h.hello, &h.proof} {
		if *frame, h.err = x.hear(); h.err != nil {
			return h
		}
		if h.err = other.say(*frame); h.err != nil {
			return h
		}
		answer, err := other.hear()
		refusal, refused := errors.AsType[*link.CloseError](err)
		if refused {
			h.code = refusal.Code
		} else if err != nil {
			h.err = err
			return h
		}
		if h.err = x.say(answer); h.err != nil {
			return h
		}
		if refused {
			io.Copy(io.Discard, x.stream) // The node closes the connection when it has read the refusal.
			return h
		}
	}
	h.code = link.CodeSuccess
	return h
}
