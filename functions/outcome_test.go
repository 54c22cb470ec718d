package functions_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// If one handler has run a hedged call and the other has never received it, the outcome is unknown, regardless of which
// attempt fails first.
func TestOutcomeOfHedgedCalls(t *testing.T) {
	const runs, receives = 0, 1 // one node runs the call, and the other is still receiving it
	for _, killed := range []int{runs, receives} {
		t.Run(fmt.Sprint("node ", killed, " is killed"), func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				h := serve(t, net.Node(runs), "f", blocked)
				serve(t, net.Node(receives), "f", blocked)
				c := caller[string, string](t, net.Node(2), "f", functions.Idempotent(), functions.Hedge(time.Millisecond))
				available(t, c, 2)
				net.SetLink(2, receives, testnet.Link{Bandwidth: 100 << 10})
				done := make(chan error, 1)
				go func() { _, err := call(t, 5*time.Second, c, strings.Repeat("x", 1<<20)); done <- err }()
				net.WaitFor("one handler runs", func() bool { return h.Stats().Running == 1 })
				time.Sleep(time.Second)
				net.Kill(killed)
				if err := <-done; !errors.Is(err, functions.ErrOutcomeUnknown) || errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

// The first response to a hedged call wins, even if it is an error from the function, and the other attempt is
// canceled.
func TestFirstResponseToHedgedCallWins(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		var begun atomic.Int32
		second := func(ctx context.Context, s string) (string, error) {
			if begun.Add(1) == 1 {
				return blocked(ctx, s)
			}
			if s == "error" {
				return "", functions.Errorf(functions.NotFound, "no such thing")
			}
			return s, nil
		}
		hs := []*functions.Handler{serve(t, net.Node(0), "f", second), serve(t, net.Node(1), "f", second)}
		c := caller[string, string](t, net.Node(2), "f", functions.Idempotent(), functions.Hedge(time.Second))
		available(t, c, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // outlives the calls
		defer cancel()
		for _, request := range []string{"x", "error"} {
			begun.Store(0)
			started := time.Now()
			_, err := c.Call(ctx, request)
			if own, failed := errors.AsType[*functions.Error](err); failed != (request == "error") || failed && own.Code != functions.NotFound || err != nil && !failed {
				t.Errorf("%s: got %v", request, err)
			}
			net.WaitFor("the other call has returned", func() bool { return hs[0].Stats().Running+hs[1].Stats().Running == 0 })
			if took := time.Since(started); took > 1100*time.Millisecond {
				t.Errorf("%s: both calls returned after %v", request, took)
			}
		}
	})
}

// A node that has announced its shutdown gets no further calls, even though its link is open and its peer entry lists
// the function.
func TestClosingHandlerGetsNoCalls(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		closes := make(chan struct{}, 10)
		node.Of(net.Node(0)).Host.Handle(wire.Protocol, func(s transport.Stream) {
			defer s.Abort(link.CodeCancelled)
			r := link.NewReader(s, wire.MaxFrame)
			for f := nextFrame(t, r); f.Kind != wire.KindCall; {
				f = nextFrame(t, r)
			}
			s.Write(framed(wire.Frame{Kind: wire.KindClosed}))
			closes <- struct{}{}
			for {
				body, err := r.Next()
				if err != nil {
					return
				}
				var f wire.Frame
				f.Decode(body)
				if f.Kind == wire.KindCall {
					t.Error("the closing node received another call")
				}
			}
		})
		c := caller[string, string](t, net.Node(2), "f")
		available(t, c, 1)
		done := make(chan error, 1)
		go func() { _, err := c.Call(t.Context(), "x"); done <- err }()
		<-closes
		serve(t, net.Node(1), "f", echo)
		if err := <-done; err != nil {
			t.Errorf("the call that the closing node received: %v", err)
		}
		for range 20 {
			if _, err := call(t, 5*time.Second, c, "x"); err != nil {
				t.Error(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}
