package main

import (
	"context"
	"testing"
)

// BenchmarkOrders measures only mosaik with single orders, for profiles and comparisons of commits.
func BenchmarkOrders(b *testing.B) {
	err := withSystem(systems[0], func(ctx context.Context, r *run) error {
		b.ResetTimer()
		defer b.StopTimer()
		return r.submitWhile(ctx, maxGateways, 1, func() bool { return r.sent.Load() < int64(b.N) })
	})
	if err != nil {
		b.Fatal(err)
	}
}
