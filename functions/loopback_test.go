package functions_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/testnet"
)

// These tests use sockets in every tier, to cover functions on the real transport.

func TestCallOverSockets(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 2)
	serve(t, net.Node(0), "echo", echo)
	net.DiscoverAll(t.Context())
	c := caller[string, string](t, net.Node(1), "echo")
	for _, request := range []string{"", "small", strings.Repeat("large", 100_000)} {
		if got, err := call(t, time.Minute, c, request); err != nil || got != request {
			t.Errorf("got %d bytes and %v, want the request of %d bytes", len(got), err, len(request))
		}
	}
}

func TestCancelOverSockets(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // An earlier deadline would also stop the handler.
	defer cancel()
	var returned atomic.Bool
	serve(t, net.Node(0), "blocked", func(ctx context.Context, request string) (string, error) {
		defer returned.Store(true)
		cancel()
		return blocked(ctx, request)
	})
	net.DiscoverAll(t.Context())
	if _, err := caller[string, string](t, net.Node(1), "blocked").Call(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want a cancellation", err)
	}
	net.WaitFor("the handler is canceled", returned.Load)
}
