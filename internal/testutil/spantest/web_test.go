package spantest_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A write through the HTTP interface continues the trace of its request, also with an Idempotency-Key.
func TestTraceOfHTTPWrite(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		node := net.Add(mosaik.WithTracing(spans))
		visits := must(collections.NewMap[string, int](node, "visits"))
		check(t, visits.When().Online(t.Context()))
		handler := web.Handler(node, web.Authorize(func(*http.Request) error { return nil }))
		for _, key := range []string{"", "a"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			ctx, end := spans.Start(ctx, "request")
			r, w := httptest.NewRequestWithContext(ctx, "PUT", "/api/maps/visits?key=home", strings.NewReader("1")), httptest.NewRecorder()
			r.Header.Set("Idempotency-Key", key)
			handler.ServeHTTP(w, r)
			end()
			if got := spans.Await(t, ctx, 3, node); w.Code != 200 || !strings.Contains(got, "\n  put visits") {
				t.Errorf("Idempotency-Key %q: got status %d and the trace\n%s", key, w.Code, got)
			}
			cancel()
		}
	})
}
