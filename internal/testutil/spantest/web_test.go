package spantest_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/streams"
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
			if got := spans.Await(t, ctx, 4, node); w.Code != 200 || !strings.Contains(got, "\n    put visits") {
				t.Errorf("Idempotency-Key %q: got status %d and the trace\n%s", key, w.Code, got)
			}
			cancel()
		}
	})
}

// serveTraced sends a request whose headers, but not its context, carry the trace of ctx. It returns the status.
func serveTraced(ctx context.Context, h http.Handler, method, path string, headers ...string) int {
	lifetime, cancel := context.WithTimeout(context.Background(), time.Minute) // ends an event stream
	defer cancel()
	r, w := httptest.NewRequestWithContext(lifetime, method, "/api/"+path, strings.NewReader("1")), httptest.NewRecorder()
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(r.Header))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	h.ServeHTTP(w, r)
	return w.Code
}

func openHandler(gateway *mosaik.Network) http.Handler {
	return web.Handler(gateway, web.AllCollections(), web.Authorize(func(r *http.Request) error {
		if r.Header.Get("Reject") != "" {
			return errors.New("rejected")
		}
		return nil
	}))
}

// The routes continue a traceparent, also on a node without tracing, which passes it on.
func TestHTTPHeader(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		server, plain, traced := net.Add(mosaik.WithTracing(spans)), net.Add(), net.Add(mosaik.WithTracing(spans))
		net.DiscoverAll(t.Context())
		must(collections.NewMap[string, int](server, "stock"))
		must(functions.Serve(server, "echo", func(_ context.Context, n int) (int, error) { return n, nil }))
		consumer := must(streams.ConsumeJSON(server, "sent"))
		go func() {
			for err := error(nil); err == nil; {
				_, _, err = consumer.RecvContext(t.Context())
			}
		}()
		for _, gateway := range []*mosaik.Network{plain, traced} {
			handler := openHandler(gateway)
			time.Sleep(10 * time.Second)
			for _, r := range []struct{ method, path, onServer, onGateway string }{
				{"PUT", "maps/stock?key=tea", "put stock, client on 0", "map.put stock on 2"},
				{"GET", "maps/stock?key=tea&strong", "client on 0: confirmed by the leader", "map.get stock on 2"},
				{"POST", "functions/echo", "echo, server on 0", "echo, client on 2"},
				{"POST", "streams/sent", "receive sent, consumer on 0", "send sent, producer on 2"},
			} {
				status := 0
				got := request(t, spans, net, func(ctx context.Context) { status = serveTraced(ctx, handler, r.method, r.path) })
				if status >= 300 || !strings.Contains(got, r.onServer) || strings.Contains(got, r.onGateway) != (gateway == traced) {
					t.Errorf("%s %s: got status %d and the trace\n%s", r.method, r.path, status, got)
				}
			}
		}
	})
}

// A traceparent causes no spans if the request is rejected, if it opens an event stream, or if the sampler distrusts it.
// An oversized tracestate is dropped.
func TestLimitsOfHTTPHeader(t *testing.T) {
	caller := spantest.New()
	spans, distrustful := spantest.New(), spantest.New(sdk.WithSampler(sdk.ParentBased(sdk.AlwaysSample(), sdk.WithRemoteParentSampled(sdk.NeverSample()))))
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		server := net.Add(mosaik.WithTracing(spans))
		trusting, strict := openHandler(net.Add(mosaik.WithTracing(spans))), openHandler(net.Add(mosaik.WithTracing(distrustful)))
		plain := openHandler(net.Add())
		net.DiscoverAll(t.Context())
		must(must(collections.NewLog[int](server, "fills")).Append(t.Context(), 1))
		ctx, end := caller.Start(t.Context(), "request")
		defer end()
		for i, ok := range []bool{
			serveTraced(ctx, trusting, "POST", "logs/fills", "Reject", "yes") >= 400,
			serveTraced(ctx, trusting, "GET", "logs/fills/tail") == 200,
			serveTraced(ctx, plain, "GET", "logs/fills/tail") == 200,
			serveTraced(ctx, strict, "POST", "logs/fills") == 200,
		} {
			if !ok {
				t.Errorf("request %d has an unexpected status", i)
			}
		}
		for _, x := range append(spans.Ended(), distrustful.Ended()...) {
			t.Errorf("got the span %q", x.Name)
		}
		large := strings.Repeat("x", 250)
		serveTraced(ctx, trusting, "POST", "logs/fills", "Tracestate", "a="+large+",b="+large+",c="+large)
		if len(spans.Ended()) == 0 {
			t.Error("an accepted request has no spans")
		}
		for _, x := range spans.Ended() {
			if x.SpanContext.TraceState().Len() > 0 {
				t.Errorf("the span %q has the oversized tracestate", x.Name)
			}
		}
	})
}
