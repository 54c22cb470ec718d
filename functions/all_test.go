package functions_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/testnet"
)

// callAll calls All and returns the error of each node. It checks that each node responds once.
func callAll(t *testing.T, ctx context.Context, c *functions.Caller[string, string]) map[id.PeerID]error {
	t.Helper()
	out := make(map[id.PeerID]error)
	for p, r := range c.All(ctx, "x") {
		if _, twice := out[p.ID()]; twice {
			t.Errorf("%v responded twice", p)
		}
		out[p.ID()] = r.Err
		if r.Err == nil && r.Value != "x" {
			t.Errorf("%v returned %q", p, r.Value)
		}
	}
	return out
}

// All waits for nodes that are busy or are still checking the caller's ticket.
func TestAllWaitsForBusyNodes(t *testing.T) {
	simulatedWithTags(t, []string{"", "own", ""}, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		i.Give(t, time.Hour, net.Node(2))
		serve(t, net.Node(0), "f", echo, functions.RequireCallerTicket(i))
		busy := serve(t, net.Node(1), "f", func(_ context.Context, s string) (string, error) {
			time.Sleep(time.Second)
			return s, nil
		}, functions.Concurrency(1), functions.Queue(0))
		c := caller[string, string](t, net.Node(2), "f")
		available(t, c, 2)
		first := make(chan error)
		go func() {
			_, err := caller[string, string](t, net.Node(1), "f", functions.Tagged("own")).Call(t.Context(), "x")
			first <- err
		}()
		net.WaitFor("a node is busy", func() bool { return busy.Stats().Running == 1 })
		for p, err := range callAll(t, t.Context(), c) {
			if err != nil {
				t.Errorf("%s: %v", p.Short(), err)
			}
		}
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

// All reports an unknown outcome for nodes that are lost during the call, and returns the responses of the other nodes.
func TestAllWithLostNodes(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		slow := func(_ context.Context, s string) (string, error) { time.Sleep(time.Second); return s, nil }
		var last *functions.Handler
		for i := range 3 {
			last = serve(t, net.Node(i), "f", slow)
		}
		c := caller[string, string](t, net.Node(3), "f")
		available(t, c, 3)
		crashed, silent := net.Node(0).ID(), net.Node(1).ID()
		go func() {
			net.WaitFor("the calls run", func() bool { return last.Stats().Running == 1 })
			net.Kill(0)
			net.PowerOff(1)
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		started := time.Now()
		for p, err := range callAll(t, ctx, c) {
			if lost := p == crashed || p == silent; lost != errors.Is(err, functions.ErrOutcomeUnknown) || !lost && err != nil {
				t.Errorf("%s: %v", p.Short(), err)
			}
		}
		if took := time.Since(started); took > 7*time.Second {
			t.Errorf("All took %v", took)
		}
	})
}
