package spantest_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// blobs is a trivial state machine that counts commands.
type blobs struct{ n int64 }

func newBlobs() *blobs                                     { return new(blobs) }
func (*blobs) Signature() id.ID                            { return id.Of("tracing cost") }
func (b *blobs) Apply(groups.ApplyContext, [64]byte) int64 { b.n++; return b.n }
func (b *blobs) Query(struct{}) int64                      { return b.n }

// discard is an exporter that drops all spans.
type discard struct{}

func (discard) ExportSpans(context.Context, []sdk.ReadOnlySpan) error { return nil }
func (discard) Shutdown(context.Context) error                        { return nil }

const (
	costCallers = 256
	costSlot    = 60 * time.Millisecond // short, because the speed of a virtual machine varies within a second
)

// BenchmarkCost measures the overhead of tracing and monitoring. It reports throughput as a percentage of an
// uninstrumented network, both for commands from a follower in a group of three and for function calls. The
// configurations alternate in short time slots, so that all see the same host load. A second uninstrumented network,
// the control, shows the measurement noise:
//
//	go test ./internal/testutil/spantest -run '^$' -bench Cost -benchtime 150x
func BenchmarkCost(b *testing.B) {
	provider := sdk.NewTracerProvider(sdk.WithBatcher(discard{}))
	defer provider.Shutdown(context.Background())
	never := sdk.NewTracerProvider(sdk.WithSampler(sdk.NeverSample()))
	sampled, span := provider.Tracer("program").Start(b.Context(), "request")
	defer span.End()
	unsampled, _ := never.Tracer("program").Start(b.Context(), "request")

	metrics := prometheus.NewRegistry()
	off, _ := costCalls(b)
	control, _ := costCalls(b)
	on, _ := costCalls(b, mosaik.WithTracing(provider))
	watched, nodes := costCalls(b, mosaik.WithMetrics(metrics))
	scrape := func() { // like Prometheus and the web page, but once per slot instead of at most once a second
		if _, err := metrics.Gather(); err != nil {
			b.Error(err)
		}
		for _, n := range nodes {
			if _, err := nodes[0].StatusOf(b.Context(), n.ID()); err != nil {
				b.Error(err)
			}
		}
	}
	configs := []struct {
		name  string
		calls [2]func(context.Context) error
		every uint64 // one call in this many is sampled; zero means none
		ctx   context.Context
		look  func() // if not nil, called once per slot
	}{
		{"off", off, 0, b.Context(), nil},
		{"control", control, 0, b.Context(), nil},
		{"no-span", on, 0, b.Context(), nil},
		{"not-sampled", on, 0, unsampled, nil},
		{"0.1%", on, 1000, unsampled, nil},
		{"1%", on, 100, unsampled, nil},
		{"all", on, 1, unsampled, nil},
		{"metrics", watched, 0, b.Context(), nil},
		{"watched", watched, 0, b.Context(), scrape},
	}
	kinds := [2]string{"execute", "call"}
	rates := make(map[string][]float64)
	for b.Loop() {
		for _, i := range rand.Perm(len(configs)) { // random order spreads the cost of garbage collection evenly
			w := &configs[i]
			for k, kind := range kinds {
				rates[kind+" "+w.name] = append(rates[kind+" "+w.name], costRate(b, w.look, func(n uint64) error {
					if w.every > 0 && n%w.every == 0 {
						return w.calls[k](sampled)
					}
					return w.calls[k](w.ctx)
				}))
			}
		}
	}
	for _, kind := range kinds {
		base := rates[kind+" off"]
		b.ReportMetric(median(base), kind+"/s")
		for _, w := range configs[1:] {
			left := make([]float64, len(base))
			for i, r := range rates[kind+" "+w.name] {
				left[i] = 100 * r / base[i]
			}
			b.ReportMetric(median(left), "%-"+kind+"-"+w.name)
		}
	}
}

// costCalls starts three nodes and returns two operations: a command from a follower and a remote function call.
func costCalls(b *testing.B, opts ...mosaik.Option) (calls [2]func(context.Context) error, nodes []*mosaik.Network) {
	b.Helper()
	net := testnet.Loopback(b, 3, testnet.Nodes(opts...))
	net.DiscoverAll(b.Context())
	var follower *groups.Group[[64]byte, struct{}, int64]
	for _, node := range net.Nodes() {
		g, err := groups.Join(node, groups.OpenKey("cost"), newBlobs)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := g.Execute(b.Context(), [64]byte{}); err != nil {
			b.Fatal(err)
		}
		if !g.IsLeader() {
			follower = g
		}
	}
	if _, err := functions.Serve(net.Node(0), "echo", func(_ context.Context, x [64]byte) ([64]byte, error) { return x, nil }); err != nil {
		b.Fatal(err)
	}
	echo, err := functions.NewCaller[[64]byte, [64]byte](net.Node(1), "echo")
	if err != nil {
		b.Fatal(err)
	}
	calls[0] = func(ctx context.Context) error { _, err := follower.Execute(ctx, [64]byte{}); return err }
	calls[1] = func(ctx context.Context) error { _, err := echo.Call(ctx, [64]byte{}); return err }
	return calls, net.Nodes()
}

// costRate returns the calls per second that concurrent callers achieve in one slot.
func costRate(b *testing.B, background func(), call func(n uint64) error) float64 {
	var count atomic.Uint64
	var work sync.WaitGroup
	start := time.Now()
	if background != nil {
		work.Go(background)
	}
	for range costCallers {
		work.Go(func() {
			for time.Since(start) < costSlot {
				if err := call(count.Add(1)); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	work.Wait()
	return float64(count.Load()) / time.Since(start).Seconds()
}

func median(x []float64) float64 {
	x = slices.Sorted(slices.Values(x))
	return x[len(x)/2]
}
