// Package report formats numbers and describes the host for the benchmark programs.
package report

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// Thousands formats a number as an integer with thousands separators.
func Thousands(v float64) string {
	digits := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// Median returns the median of values, which must not be empty.
func Median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// MedianOf returns the median of one field of results, which must not be empty.
func MedianOf[R any, T cmp.Ordered](results []R, field func(R) T) T {
	var values []T
	for _, r := range results {
		values = append(values, field(r))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// Host describes the Go version and the CPU.
func Host() string {
	return fmt.Sprintf("%s, %s, %d CPUs", runtime.Version(), processor(), runtime.NumCPU())
}

func processor() string {
	b, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(b)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// Load returns the one-minute load average.
func Load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	return strings.Fields(string(b))[0]
}
