package remote

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

var testAccess = groupaccess.Access{Group: id.Of("group"), Secrets: [2]id.ID{id.Of("secret")}}

// payload is a message of bytes.
type payload []byte

func (p payload) Fields(c *wirefmt.Coder) { c.Array(p) }

// withNodes runs a test with a member's node and a function that opens a session to it.
func withNodes(t *testing.T, do func(t *testing.T, member *node.Node, open func() (*Session, error))) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		member, client := node.Of(net.Node(0)), node.Of(net.Node(1))
		dialer, guard := NewDialer(client), NewGuard(client.Disc, testAccess, client.Logger)
		defer guard.Close()
		defer dialer.Close()
		do(t, member, func() (*Session, error) {
			return dialer.Open(t.Context(), member.ID(), Config{Guard: guard, Changed: func() {}})
		})
	})
}

// withSession runs a test with a session to an endpoint.
func withSession(t *testing.T, handler Handler, do func(t *testing.T, s *Session, m *Metrics)) {
	withNodes(t, func(t *testing.T, member *node.Node, open func() (*Session, error)) {
		m := new(Metrics)
		e := NewEndpoint(NewGuard(member.Disc, testAccess, member.Logger), handler, func() State { return State{Online: true} }, m)
		defer e.Close(0)
		Serve(member, func(id.ID) *Endpoint { return e })
		s, err := open()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		do(t, s, m)
	})
}

// A node that accepts every client, but does not know the secret, can only send the client's own proof back.
func TestClientRejectsMemberWithoutSecret(t *testing.T) {
	withNodes(t, func(t *testing.T, member *node.Node, open func() (*Session, error)) {
		member.Host.Handle(protocolClients, func(s transport.Stream) {
			w := link.NewWriter(s, link.WriterConfig{MaxFrame: MaxResponse})
			defer w.Abort(link.CodeCancelled)
			w.Control(header{kind: frameHello}.with(&control{nonce: handshake.NewNonce()}))
			for r := link.NewReader(s, MaxRequest); ; {
				frame, err := r.Next()
				if err != nil {
					return
				}
				var m control
				if h, body, _ := splitFrame(frame); h.kind == frameOpen && wirefmt.Decode(body, &m) == nil {
					w.Control(header{kind: frameAccept, session: h.session}.with(&m))
				}
			}
		})
		if _, err := open(); !errors.As(err, new(*DeniedError)) {
			t.Errorf("Open returned %v, want a DeniedError", err)
		}
	})
}

// A member serves no request of a session that it has not accepted.
func TestMemberRejectsRequestWithoutSession(t *testing.T) {
	handler := func(context.Context, []byte, func(wirefmt.Message) error) wirefmt.Message { return payload{} }
	withSession(t, handler, func(t *testing.T, s *Session, m *Metrics) {
		s.id++
		defer func() { s.id-- }()
		if _, err := s.Call(t.Context(), nil, Quorum, payload{}, nil); !errors.As(err, new(*NotStartedError)) || m.Requests.Get() != 0 {
			t.Errorf("Call returned %v after %d requests", err, m.Requests.Get())
		}
	})
}

// Calls beyond the limit are rejected, waiting calls have their own limit, and canceled calls free their share.
func TestMemberLimitsRequestsInProgress(t *testing.T) {
	handler := func(ctx context.Context, request []byte, _ func(wirefmt.Message) error) wirefmt.Message {
		if len(request) > 1 {
			<-ctx.Done()
		}
		return payload{}
	}
	withSession(t, handler, func(t *testing.T, s *Session, m *Metrics) {
		const size = 2 << 20
		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		for range maxLinkBytes / size {
			calls.Go(func() { s.Call(ctx, nil, Waiting, make(payload, size), nil) })
		}
		for m.Requests.Get() < maxLinkBytes/size {
			time.Sleep(time.Millisecond)
		}
		if _, err := s.Call(ctx, nil, Waiting, payload{0}, nil); !errors.As(err, new(*NotStartedError)) || m.Rejected.Get() != 1 {
			t.Errorf("a call beyond the limit returned %v", err)
		}
		if _, err := s.Call(ctx, nil, Quorum, payload{0}, nil); err != nil {
			t.Errorf("a call of another class returned %v", err)
		}
		cancel()
		calls.Wait()
		s.Call(t.Context(), nil, Local, payload{}, nil) // follows the cancellations
		synctest.Wait()
		if _, err := s.Call(t.Context(), nil, Waiting, payload{0}, nil); err != nil {
			t.Errorf("a call after the cancellations returned %v", err)
		}
	})
}

// A member stays at most one window ahead of a slow consumer.
func TestStreamHasFlowControl(t *testing.T) {
	var sent atomic.Int32
	handler := func(_ context.Context, _ []byte, send func(wirefmt.Message) error) wirefmt.Message {
		for i := 0; i < 100 && send(payload{byte(i)}) == nil; i++ {
			sent.Add(1)
		}
		return payload{}
	}
	withSession(t, handler, func(t *testing.T, s *Session, _ *Metrics) {
		received := 0
		_, err := s.Call(t.Context(), nil, Waiting, payload{}, func(chunk []byte) error {
			time.Sleep(time.Second)
			received++
			if int(chunk[0]) != received-1 || int(sent.Load()) > received+window {
				t.Errorf("chunk %d is %v, and %d were sent", received, chunk, sent.Load())
			}
			return nil
		})
		if err != nil || received != 100 {
			t.Errorf("received %d chunks and the error %v", received, err)
		}
	})
}
