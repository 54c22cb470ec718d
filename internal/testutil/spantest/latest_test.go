package spantest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// An item that replaces another keeps its own trace context: on the producer's node and on another node.
func TestPropagationUnderKeepLatest(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithTracing(spans))
		net.Add(mosaik.WithTracing(spans))
		net.DiscoverAll(t.Context())
		for i := range 2 {
			name := streams.Named(fmt.Sprint("to ", i))
			out := must(streams.Produce[string](net.Node(0), name, streams.OnLag(streams.KeepLatest)))
			in := must(streams.Consume[string](net.Node(i), name))
			var last string
			for range 200 {
				ctx, _ := spans.Start(t.Context(), "request")
				last = describe(ctx)
				check(t, out.Send(ctx, last))
				time.Sleep(50 * time.Millisecond)
			}
			for done := false; !done; {
				item, work, err := in.RecvContext(t.Context())
				if err != nil || describe(work) != item {
					t.Fatalf("the consumer on node %d has %s, want %s; %v", i, describe(work), item, err)
				}
				done = item == last
			}
			if got := in.Stats().Items; got != 1 {
				t.Errorf("the consumer on node %d received %d items, want 1", i, got)
			}
		}
	})
}
