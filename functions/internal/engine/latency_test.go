package engine

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

func TestLatencyPercentiles(t *testing.T) {
	t.Parallel()
	var a, b latencyWindow
	var f status.Function
	setPercentiles(&f, &a, &b)
	if f.P50 != 0 || f.P99 != 0 {
		t.Errorf("without calls: %v and %v ms", f.P50, f.P99)
	}
	a.add(3 * time.Millisecond)
	setPercentiles(&f, &a, &b)
	if f.P50 != 3 || f.P99 != 3 {
		t.Errorf("after one call of 3 ms: %v and %v ms", f.P50, f.P99)
	}
	for range latencySamples { // overwrites the first sample
		a.add(time.Millisecond)
	}
	for range 10 {
		b.add(20 * time.Millisecond)
	}
	setPercentiles(&f, &a, &b)
	if f.P50 != 1 || f.P99 != 20 {
		t.Errorf("after %d calls of 1 ms and 10 of 20 ms: %v and %v ms", latencySamples, f.P50, f.P99)
	}
}
