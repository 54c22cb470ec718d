package collections_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// runCount runs a pool until it has handled n jobs.
func runCount[J any](b *testing.B, n int, run func(context.Context, collections.Pool, func(context.Context, J) error) error, handle func(context.Context, J) error) {
	running, stop := context.WithCancel(b.Context())
	defer stop()
	var handled atomic.Int64
	must(0, run(running, collections.Pool{Workers: 32}, func(ctx context.Context, job J) error {
		if err := handle(ctx, job); err != nil {
			b.Error(err)
		}
		if handled.Add(1) == int64(n) {
			stop()
		}
		return nil
	}))
}

// BenchmarkEmptyJobs enqueues, claims and completes jobs on three replicas. The handler does nothing.
func BenchmarkEmptyJobs(b *testing.B) {
	var queue *jobQueue
	for _, node := range threeNodes(b) {
		queue = must(collections.NewPriorityQueue[int, string, int](node, "q", collections.ExpectMembers(3)))
	}
	must(0, queue.When().Online(b.Context()))
	batch := numberedJobs(1000)
	b.ReportAllocs()
	b.ResetTimer()
	start := proctest.CPUTime(b)
	for left := b.N; left > 0; left -= len(batch) {
		added := must(queue.Enqueue(b.Context(), batch[:min(left, len(batch))]...))
		runCount(b, added.Value, queue.RunPool, func(context.Context, *intJob) error { return nil })
	}
	b.ReportMetric(float64(proctest.CPUTime(b)-start)/float64(b.N), "cpu-ns/op")
}
