package main

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The benchmarks of TestMeasureReportsCPUTimeWithoutSetup have the same expensive setup. The operations of one of them
// compute, and those of the other sleep.
func BenchmarkSample(b *testing.B) {
	compute := func(n int) {
		for i := range n {
			_ = strconv.Itoa(i)
		}
	}
	for name, operation := range map[string]func(){
		"compute(1)": func() { compute(200_000) },
		"sleep-2":    func() { time.Sleep(5 * time.Millisecond) },
	} {
		b.Run(name, func(b *testing.B) {
			compute(10_000_000)
			for b.Loop() {
				operation()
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
	cpu := func(name string) float64 {
		line, err := s.measure(t.Context(), result{name: "BenchmarkSample/" + name, operations: 100})
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Fields(line)
		value, err := strconv.ParseFloat(fields[len(fields)-2], 64)
		if err != nil || fields[len(fields)-1] != "cpu-ns/op" {
			t.Fatalf("the line %q has no CPU time", line)
		}
		return value
	}
	// If the setup counted, the ratio would be a third.
	if computing, sleeping := cpu("compute(1)"), cpu("sleep-2"); computing == 0 || sleeping > computing/4 {
		t.Errorf("an operation takes %g ns of CPU time if it computes, and %g ns if it sleeps", computing, sleeping)
	}
	if _, err := s.measure(t.Context(), result{name: "BenchmarkMissing", operations: 1}); err == nil {
		t.Error("a missing benchmark was measured")
	}
}

func TestParse(t *testing.T) {
	const out = "goos: linux\nBenchmarkPut/writers-4-4 \t 1200\t 80 ns/op\t 3 allocs/op\nBenchmarkGet is slow on this host\nPASS\n"
	got := parse(out, 4)
	if len(got) != 1 || got[0].name != "BenchmarkPut/writers-4" || got[0].operations != 1200 {
		t.Errorf("got %+v", got)
	}
}
