package web

import (
	"context"
	"testing"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// An overloaded server does not report the effect "none" for a write that another server may have applied.
func TestRetryAtOverloadedServer(t *testing.T) {
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	for _, overload := range []func(*server){
		func(s *server) { s.requestSlots = make(chan struct{}) },
		func(s *server) { s.limits.burst = 0 },
	} {
		h := Handler(gateway).(*server)
		overload(h)
		const add = "/api/maps/m/add?key=k"
		wantResponse(t, h, localRequest("POST", add, "", "Mosaik-Server", "another"), 409, `"effect":"unknown"`)
		wantResponse(t, h, localRequest("POST", add, "", "Mosaik-Server", h.id), 429, `"effect":"none"`)
	}
}

// A request with an Idempotency-Key continues when a middleware cancels it, so its effect is unknown.
func TestCanceledRequestContinues(t *testing.T) {
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	proceed := make(chan struct{})
	must[*functions.Handler](t)(functions.Serve(gateway, "pay", func(ctx context.Context, _ int) (string, error) {
		cancel()
		select {
		case <-proceed:
			return "paid", nil
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}))
	h := Handler(gateway)
	wantResponse(t, h, localRequest("POST", "/api/functions/pay", "1", "Idempotency-Key", "k").WithContext(ctx), 499, `"effect":"unknown"`)
	close(proceed)
	wantResponse(t, h, localRequest("POST", "/api/functions/pay", "1", "Idempotency-Key", "k"), 200, "paid")
}
