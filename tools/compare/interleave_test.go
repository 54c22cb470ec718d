//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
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

func TestInterleavedReportsTheRatioOfCPUTimes(t *testing.T) {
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
	lines, err := interleaved(t.Context(), suites, result{name: "BenchmarkFileSize", operations: 100}, 1)
	if err != nil {
		t.Fatal(err)
	}
	var percent float64
	_, err = fmt.Sscanf(lines[1], "BenchmarkFileSize 100 %g percent-of-old-cpu", &percent)
	if err != nil || percent < 125 || percent > 175 || lines[0] != "" {
		t.Errorf("got the lines %q, want only a second one with 150 percent", lines)
	}
	_, err = interleaved(t.Context(), suites, result{name: "BenchmarkFileSize", operations: 3}, 0)
	if err == nil {
		t.Error("a measurement of a few milliseconds was accepted")
	}
}

func BenchmarkShortSleep(b *testing.B) {
	for b.Loop() {
		time.Sleep(2 * time.Millisecond)
	}
}

// The processes sleep, so that they would run in parallel even on a busy host.
func TestSchedulerRunsOneProcessAtATime(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	running, start := make(scheduler, 1), time.Now()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			err := running.run(exec.CommandContext(t.Context(), binary, "-test.run=^$", "-test.bench=ShortSleep", "-test.benchtime=250x"))
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if took := time.Since(start); took < 800*time.Millisecond {
		t.Errorf("two processes that each sleep for 500 ms took %v", took)
	}
}
