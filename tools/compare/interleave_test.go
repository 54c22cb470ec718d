//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// BenchmarkFileSize computes for one millisecond per byte of the file "work", which lets two suites with one binary differ.
func BenchmarkFileSize(b *testing.B) {
	work, err := os.ReadFile("work")
	if err != nil {
		b.Skip(err)
	}
	for b.Loop() {
		compute(b, time.Duration(len(work))*time.Millisecond)
	}
}

func TestInterleavedRunsOneSuiteAtATimeAndReportsTheRatio(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var suites [2]suite
	for i, milliseconds := range [2]int{4, 6} {
		suites[i] = suite{binary: binary, dir: t.TempDir()}
		err := os.WriteFile(filepath.Join(suites[i].dir, "work"), make([]byte, milliseconds), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now()
	lines, err := interleaved(t.Context(), suites, result{name: "BenchmarkFileSize", operations: 100}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if took := time.Since(start); took < 900*time.Millisecond {
		t.Errorf("one second of CPU time took %v, so the suites ran in parallel", took)
	}
	for i, want := range [2]float64{1, 1.5} {
		var ratio float64
		_, err := fmt.Sscanf(lines[i], "BenchmarkFileSize 100 %g cpu-ratio", &ratio)
		if err != nil || ratio < want-0.25 || ratio > want+0.25 {
			t.Errorf("the %s revision has the line %q, want a ratio of %g", labels[i], lines[i], want)
		}
	}
}
