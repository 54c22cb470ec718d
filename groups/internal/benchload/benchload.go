// Package benchload generates the load for the benchmarks of groups, in memory and on disk.
package benchload

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latencies is a latency histogram. Record is safe for concurrent use.
type Latencies struct {
	mu sync.Mutex
	h  *hdrhistogram.Histogram
}

// NewLatencies returns an empty histogram.
func NewLatencies() *Latencies {
	return &Latencies{h: hdrhistogram.New(1, int64(time.Minute), 3)}
}

// Record adds a duration.
func (l *Latencies) Record(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.h.RecordValue(int64(d)) // fails only for durations above one minute
}

func (l *Latencies) merge(o *hdrhistogram.Histogram) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.h.Merge(o)
}

// Report adds the median and the 99th percentile to the results of the benchmark.
func (l *Latencies) Report(b *testing.B) {
	b.ReportMetric(float64(l.h.ValueAtQuantile(50))/1e3, "p50-us")
	b.ReportMetric(float64(l.h.ValueAtQuantile(99))/1e3, "p99-us")
}

// Run executes b.N commands on the given number of goroutines and reports throughput and latency. Each call of op
// counts as the given number of commands.
func Run(b *testing.B, workers, commands int, op func() error) {
	b.Helper()
	lat := NewLatencies()
	var next atomic.Int64
	var wg sync.WaitGroup
	b.ResetTimer()
	start := time.Now()
	for range workers {
		wg.Go(func() {
			h := hdrhistogram.New(1, int64(time.Minute), 3)
			defer func() { lat.merge(h) }()
			for next.Add(int64(commands)) <= int64(b.N)+int64(commands)-1 {
				t := time.Now()
				if err := op(); err != nil {
					b.Error(err)
					return
				}
				h.RecordValue(int64(time.Since(t)))
			}
		})
	}
	wg.Wait()
	elapsed := time.Since(start)
	b.StopTimer()
	b.ReportMetric(float64(b.N)/elapsed.Seconds(), "commands/s")
	lat.Report(b)
}
