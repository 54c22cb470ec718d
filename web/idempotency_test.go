package web

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// An overloaded server does not report the effect "none" for a write that another server may have applied.
func TestRetryAtOverloadedServer(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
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
	})
}

// A request with an Idempotency-Key continues when a middleware cancels it, so its effect is unknown.
func TestCanceledRequestContinues(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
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
	})
}

// A key in a server's memory applies to one resource, and survives the renewal of the token.
func TestKeysInMemoryArePerResource(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		issue := c.withScopes()
		var calls atomic.Int64
		for _, name := range []string{"a", "b"} {
			must[*functions.Handler](c.t)(functions.Serve(c.Node(outsider), name, func(context.Context, int) (int64, error) { return calls.Add(1), nil }))
		}
		key := func(scopes string) []string { return append(issue(scopes), idempotencyKeyHeader, "order-1") }
		c.want(outsider, 200, "1", "POST functions/a", "0", key("call:a")...)
		c.want(outsider, 200, "2", "POST functions/b", "0", key("call:b")...)
		c.want(outsider, 200, "1", "POST functions/a", "0", key("call:a")...)
		c.want(outsider, 422, "", "POST functions/a", "7", key("call:a")...)
		if r := c.want(outsider, 200, "", "PUT maps/c?key=k", "0", key("write:c")...); r.header.Get(idempotencyHeader) != replicated {
			c.t.Error("the map has not stored the key")
		}
	})
}

// A token that fills the cache neither blocks other tokens nor evicts their responses, and the cache stays bounded.
func TestTokensShareIdempotencyCache(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ic idempotencyCache
		body, keys := make(json.RawMessage, maxIdempotencyBytes/64), uint64(0)
		// fill stores up to limit responses, and returns their number.
		fill := func(tokenID string, limit int) (n int) {
			for ; n < limit; n++ {
				req := &idempotentRequest{response: response{value: body}}
				keys++
				binary.BigEndian.PutUint64(req.key[:], keys)
				if _, full := ic.add(req, tokenID); full {
					break
				}
				ic.store(req)
			}
			return n
		}
		if modest, greedy, later := fill("modest", 4), fill("greedy", 1000), fill("later", 1000); modest != 4 || greedy != 60 || later != 22 {
			t.Errorf("the tokens have stored %d, %d and %d responses", modest, greedy, later)
		}
		time.Sleep(minIdempotencyTTL)
		ic.sweep()
		if kept, added := ic.byToken["modest"].requests, fill("greedy", 1); kept != 4 || added != 1 {
			t.Errorf("after a minute, the modest token has %d responses, and the greedy token has added %d", kept, added)
		}
		for i := range 1000 {
			fill(strconv.Itoa(i), 1)
		}
		if ic.size != 2*maxIdempotencyBytes {
			t.Errorf("many tokens have stored %d bytes", ic.size)
		}
		time.Sleep(idempotencyTTL)
		ic.sweep()
		if ic.size != 0 || len(ic.byKey)+len(ic.byToken) > 0 {
			t.Errorf("%d bytes, %d keys and %d tokens have not expired", ic.size, len(ic.byKey), len(ic.byToken))
		}
	})
}
