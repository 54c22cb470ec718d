package functions_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// BenchmarkEcho measures concurrent calls with 64-byte requests between two nodes, over loopback with TLS.
func BenchmarkEcho(b *testing.B) {
	for _, callers := range []int{1, 50} {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			net := testnet.Loopback(b, 2)
			net.DiscoverAll(b.Context())
			if _, err := functions.Serve(net.Node(0), "echo", func(_ context.Context, s string) (string, error) { return s, nil }); err != nil {
				b.Fatal(err)
			}
			c, err := functions.NewCaller[string, string](net.Node(1), "echo")
			if err != nil {
				b.Fatal(err)
			}
			text := fmt.Sprintf("%064d", 0)
			if _, err := c.Call(b.Context(), text); err != nil {
				b.Fatal(err)
			}
			times := make([][]time.Duration, callers)
			b.ReportAllocs()
			b.ResetTimer()
			var work sync.WaitGroup
			for i := range callers {
				work.Go(func() {
					for range (b.N + callers - 1) / callers {
						started := time.Now()
						if _, err := c.Call(b.Context(), text); err != nil {
							b.Error(err)
							return
						}
						times[i] = append(times[i], time.Since(started))
					}
				})
			}
			work.Wait()
			b.StopTimer()
			all := slices.Concat(times...)
			slices.Sort(all)
			b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/1e3, "p50-us")
			b.ReportMetric(float64(all[len(all)*99/100].Nanoseconds())/1e3, "p99-us")
			b.ReportMetric(float64(len(all))/b.Elapsed().Seconds(), "calls/s")
		})
	}
}
