//go:build unix

package main

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// compute uses the given CPU time, regardless of the speed and the load of the host.
func compute(b *testing.B, d time.Duration) {
	used := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	end := used() + d
	for used() < end {
	}
}

// The benchmarks of TestMeasureReportsCPUTimeWithoutSetup have the same expensive setup. The operations of one of them
// compute, and the operations of the other sleep.
func BenchmarkSample(b *testing.B) {
	for name, operation := range map[string]func(*testing.B){
		"compute(1)": func(b *testing.B) { compute(b, 5*time.Millisecond) },
		"sleep-2":    func(*testing.B) { time.Sleep(5 * time.Millisecond) },
		"sleep-2/x":  func(b *testing.B) { compute(b, 5*time.Millisecond) }, // must not count for "sleep-2"
	} {
		b.Run(name, func(b *testing.B) {
			compute(b, 400*time.Millisecond)
			for b.Loop() {
				operation(b)
			}
		})
	}
}

func TestMeasureReportsCPUTimeWithoutSetup(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := suite{binary: binary}
	cpu := func(name string) time.Duration {
		_, value, err := s.measure(t.Context(), output, result{name: "BenchmarkSample/" + name, operations: 100})
		if err != nil {
			t.Fatal(err)
		}
		return time.Duration(value)
	}
	// If the setup counted, it would add 4 ms to both results.
	if got := cpu("compute(1)"); got < 3*time.Millisecond {
		t.Errorf("an operation that computes for 5 ms takes %v of CPU time", got)
	}
	if got := cpu("sleep-2"); got > 2*time.Millisecond {
		t.Errorf("an operation that sleeps takes %v of CPU time", got)
	}
	_, _, err = s.measure(t.Context(), output, result{name: "BenchmarkMissing", operations: 1})
	if err == nil {
		t.Error("a missing benchmark was measured")
	}
}

func TestCollectKeepsCompleteMeasurementsAfterAnError(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	benchmarks := []result{{name: "BenchmarkSample/compute(1)", operations: 1}, {name: "BenchmarkMissing", operations: 1}}
	results, err := collect(t.Context(), consecutive, [2]suite{{binary: binary}, {binary: binary}}, benchmarks, 3)
	if err == nil || !strings.Contains(err.Error(), "BenchmarkMissing") {
		t.Errorf("got the error %v, want one that names the missing benchmark", err)
	}
	for i, lines := range results {
		if strings.Count(lines, "cpu-ns/op\n") != 1 {
			t.Errorf("the %s revision has the results %q, want one measurement", labels[i], lines)
		}
	}
}

func TestBenchmarkOfOneRevisionIsReported(t *testing.T) {
	var out strings.Builder
	shared := common(&out, [2][]result{parse("BenchmarkA 1 2 ns/op\nBenchmarkB 1 3 ns/op", 1), parse("BenchmarkB 9 4 ns/op\nBenchmarkC 9 5 ns/op", 1)})
	if len(shared) != 1 || shared[0].line != "BenchmarkB 9 4 ns/op" {
		t.Errorf("the common benchmarks are %v", shared)
	}
	if want := "only the old revision has BenchmarkA\nonly the new revision has BenchmarkC\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
