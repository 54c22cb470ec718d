package spantest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/baggage"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// describe formats the trace context that a node can observe.
func describe(ctx context.Context) string {
	span := trace.SpanContextFromContext(ctx)
	return fmt.Sprintf("trace %v, sampled %v, baggage %q", span.TraceID(), span.IsSampled(), baggage.FromContext(ctx))
}

func withBaggage(ctx context.Context, header string) context.Context {
	return baggage.ContextWithBaggage(ctx, must(baggage.Parse(header)))
}

// Functions and consumers receive the trace id, the sampling decision and the baggage, on the caller's node and on
// other nodes.
func TestPropagation(t *testing.T) {
	spans, never := spantest.New(), spantest.New(sdk.WithSampler(sdk.NeverSample()))
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithTracing(spans))
		net.Add(mosaik.WithTracing(spans))
		net.DiscoverAll(t.Context())
		for i, receiver := range net.Nodes() {
			name := fmt.Sprint("to ", i)
			serve(receiver, name, func(ctx context.Context, _ string) (string, error) { return describe(ctx), nil })
			caller := must(functions.NewCaller[string, string](net.Node(0), name))
			out, in := must(streams.Produce[int](net.Node(0), streams.Named(name))), must(streams.Consume[int](receiver, streams.Named(name)))
			sampled, _ := spans.Start(t.Context(), "request")
			unsampled, _ := never.Start(t.Context(), "request")
			for _, plain := range []context.Context{sampled, unsampled, t.Context()} {
				for _, ctx := range []context.Context{plain, withBaggage(plain, "tenant=a%20b")} {
					want := describe(ctx)
					before := spans.Len()
					if got := must(caller.Call(ctx, "")); got != want {
						t.Errorf("the function on node %d has %s, want %s", i, got, want)
					}
					check(t, out.Send(ctx, 0))
					if _, work, err := in.RecvContext(t.Context()); err != nil || describe(work) != want {
						t.Errorf("the consumer on node %d has %s, want %s; %v", i, describe(work), want, err)
					}
					if n := spans.Len() - before; plain != sampled && n > 0 {
						t.Errorf("%d spans were recorded for %s", n, want)
					}
				}
			}
		}
	})
}

// Every item keeps its trace context when more items, or more baggage, are queued than one frame can describe.
func TestPropagationInBursts(t *testing.T) {
	never := spantest.New(sdk.WithSampler(sdk.NeverSample()))
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		a, b := net.Add(mosaik.WithTracing(never)), net.Add(mosaik.WithTracing(never))
		net.DiscoverAll(t.Context())
		for _, burst := range []struct{ items, baggage int }{{4000, 0}, {400, 4000}} {
			name := fmt.Sprint(burst)
			ctx, _ := never.Start(t.Context(), "request")
			if burst.baggage > 0 {
				ctx = withBaggage(ctx, "a="+strings.Repeat("x", burst.baggage))
			}
			// The history reaches a new consumer at once.
			out := must(streams.Produce[bool](a, streams.Named(name), streams.History(burst.items)))
			must(streams.Consume[bool](a, streams.Named(name), streams.BufferSize(burst.items)))
			for range burst.items {
				check(t, out.Send(ctx, true))
			}
			in := must(streams.Consume[bool](b, streams.Named(name), streams.BufferSize(burst.items)))
			want := trace.SpanContextFromContext(ctx).TraceID()
			for i := range burst.items {
				_, work, err := in.RecvContext(t.Context())
				if err != nil || trace.SpanContextFromContext(work).TraceID() != want || len(baggage.FromContext(work).Member("a").Value()) != burst.baggage {
					t.Fatalf("item %d of %v has %.80s; %v", i, burst, describe(work), err)
				}
			}
		}
	})
}
