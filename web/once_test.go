package web

import (
	"context"
	"testing"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// A server that is at a limit does not report the effect "none" for a write that another server may have applied.
func TestRetryAtOverloadedServer(t *testing.T) {
	t.Parallel()
	own := testnet.Loopback(t, 1).Node(0)
	for _, overload := range []func(*site){
		func(s *site) { s.busy = make(chan struct{}) },
		func(s *site) { s.limits.burst = 0 },
	} {
		h := Handler(own).(*site)
		overload(h)
		const add = "/api/maps/m/add?key=k"
		wantResponse(t, h, localRequest("POST", add, "", "Mosaik-Server", "another"), 409, `"effect":"unknown"`)
		wantResponse(t, h, localRequest("POST", add, "", "Mosaik-Server", h.run), 429, `"effect":"none"`)
	}
}

// A request with an Idempotency-Key continues when a middleware cancels it, so its effect is unknown.
func TestCanceledRequestContinues(t *testing.T) {
	t.Parallel()
	own := testnet.Loopback(t, 1).Node(0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	proceed := make(chan struct{})
	must[*functions.Handler](t)(functions.Serve(own, "pay", func(ctx context.Context, _ int) (string, error) {
		cancel()
		select {
		case <-proceed:
			return "paid", nil
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}))
	h := Handler(own)
	wantResponse(t, h, localRequest("POST", "/api/functions/pay", "1", "Idempotency-Key", "k").WithContext(ctx), 499, `"effect":"unknown"`)
	close(proceed)
	wantResponse(t, h, localRequest("POST", "/api/functions/pay", "1", "Idempotency-Key", "k"), 200, "paid")
}
