package main

import (
	"os"
	"testing"
)

func TestChartIsCurrent(t *testing.T) {
	t.Chdir("..")
	page, err := readResults()
	if err != nil {
		t.Fatal(err)
	}
	want, err := draw(page)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(chartPath)
	if err != nil || string(got) != want {
		t.Errorf(`the chart is stale; run "go run ./chart" in bench (%v)`, err)
	}
}

func TestRatio(t *testing.T) {
	const page = "\n| a | **1,500**/s (2 ms) |\n| | 0.5, 87 µs |\n"
	got, err := comparison{numerator: cell{"a", 0, 1}, denominator: cell{"a", 1, 1}}.ratio(page)
	if err != nil || got != 3000 {
		t.Errorf("the ratio is %v, %v; want 3000", got, err)
	}
	for _, missing := range []cell{{"b", 0, 1}, {"a", 9, 1}, {"a", 0, 9}, {"a", 0, 0}} {
		if _, err := missing.value(page); err == nil {
			t.Errorf("%v has a value", missing)
		}
	}
}
