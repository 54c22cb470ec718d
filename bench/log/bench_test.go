package main

import (
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik/bench/harness"
)

func openForBenchmark(b *testing.B) store {
	var c harness.Cleanup
	st, err := openMosaik(b.Context(), b.TempDir(), &c)
	b.Cleanup(c.Run)
	if err != nil {
		b.Fatal(err)
	}
	return st
}

// appendItems appends at least b.N items, and returns their number.
func appendItems(b *testing.B, st store, w workload) int64 {
	n, err := w.run(b.Context(), st.append, func(n int64) bool { return n < int64(b.N) })
	if err != nil {
		b.Fatal(err)
	}
	return n
}

// BenchmarkAppend measures only mosaik, for profiles and comparisons of commits. An operation is one item.
func BenchmarkAppend(b *testing.B) {
	for _, w := range workloads {
		b.Run(fmt.Sprintf("%dx%dB_%d", w.batch, w.size, w.callers), func(b *testing.B) {
			st := openForBenchmark(b)
			b.ResetTimer()
			appendItems(b, st, w)
		})
	}
}

// BenchmarkReplay reads items of 1 KiB from a log of 64 MiB. An operation is one item.
func BenchmarkReplay(b *testing.B) {
	const size, items = 1024, 64 << 10
	st := openForBenchmark(b)
	n, err := workload{size, 256, 1}.run(b.Context(), st.append, func(n int64) bool { return n < items })
	b.ResetTimer()
	for read := int64(0); read < int64(b.N) && err == nil; read += n {
		err = st.replay(b.Context(), n, size)
	}
	if err != nil {
		b.Fatal(err)
	}
}
