package spantest_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// The trace of a Send continues to all consumers and into their processing of the item. Adjacent items are not traced.
func TestTraceOfStream(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		for range 3 {
			net.Add(mosaik.WithTracing(spans))
		}
		net.DiscoverAll(t.Context())
		named, odd := streams.Named("s"), func(n int) string { return []string{"even", "odd"}[n%2] }
		p := must(streams.Produce[int](net.Node(0), named, streams.WithKey(odd)))
		var all []*streams.Consumer[int]
		for _, node := range net.Nodes() {
			all = append(all, must(streams.Consume[int](node, named, streams.Keys("odd"))))
		}
		check(t, p.When().Subscribed(t.Context(), streams.AtLeast(3)))
		check(t, errors.Join(p.Send(t.Context(), 1), p.Send(t.Context(), 2)))
		ctx, end := spans.Start(t.Context(), "request")
		if err := p.Send(ctx, 3); err != nil {
			t.Fatal(err)
		}
		end()
		check(t, errors.Join(p.Send(t.Context(), 4), p.Send(t.Context(), 5)))
		for _, c := range all {
			for _, want := range []int{1, 3, 5} {
				got, work, err := c.RecvContext(t.Context())
				if err != nil || got != want {
					t.Fatalf("received %d, %v, want %d", got, err, want)
				}
				if traced := trace.SpanContextFromContext(work).IsSampled(); traced != (want == 3) {
					t.Errorf("item %d is traced: %v", got, traced)
				}
				if want == 3 {
					_, end := spans.Start(work, "own")
					end()
				}
			}
		}
		const want = `request
  send s, producer on 0
    receive s, consumer on 0
      own
    receive s, consumer on 1
      own
    receive s, consumer on 2
      own
`
		got := spans.Await(t, ctx, 8, net.Nodes()...)
		parts := strings.SplitAfter(got, "own\n") // the consumers may receive the item in any order
		if len(parts) == 4 {
			head, first, _ := strings.Cut(parts[0], "    receive")
			list := []string{"    receive" + first, parts[1], parts[2]}
			slices.Sort(list)
			got = head + strings.Join(list, "")
		}
		if got != want {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
	})
}

// A consumer that receives within its own span stays in its own trace, with a link to the producer's trace.
func TestTraceOfConsumer(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithTracing(spans))
		p, c := must(streams.Produce[int](net.Node(0), streams.Named("s"))), must(streams.Consume[int](net.Node(0), streams.Named("s")))
		check(t, p.When().Subscribed(t.Context(), streams.AtLeast(1)))
		sending, end := spans.Start(t.Context(), "request")
		if err := p.Send(sending, 1); err != nil {
			t.Fatal(err)
		}
		end()
		receiving, end := spans.Start(t.Context(), "round")
		_, work, err := c.RecvContext(receiving)
		end()
		if err != nil || trace.SpanContextFromContext(work).TraceID() != trace.SpanContextFromContext(receiving).TraceID() {
			t.Errorf("RecvContext returned error %v or a context in another trace", err)
		}
		if got, want := spans.Await(t, receiving, 2, net.Node(0)), "round\n  receive s, consumer on 0\n"; got != want {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
		if got, want := spans.Links("receive s"), trace.SpanContextFromContext(sending).TraceID(); !slices.Equal(got, []trace.TraceID{want}) {
			t.Errorf("links to %v, want %v", got, want)
		}
	})
}

// An item that is sent as JSON is traced like any other.
func TestTraceOfJSON(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithTracing(spans))
		c, p := must(streams.Consume[int](net.Node(0), streams.Named("s"))), must(streams.ProduceJSON(net.Node(0), "s"))
		ctx, end := spans.Start(t.Context(), "request")
		if err := p.Send(ctx, []byte("5")); err != nil {
			t.Fatal(err)
		}
		end()
		if got := must(c.Recv(t.Context())); got != 5 {
			t.Errorf("received %d, want 5", got)
		}
		const want = "request\n  send s, producer on 0\n    receive s, consumer on 0\n"
		if got := spans.Await(t, ctx, 3, net.Node(0)); got != want {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
	})
}
